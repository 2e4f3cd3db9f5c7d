"""The result of an analysis, as records. Times are in RFC 3339, and a ``proof`` holds the ``file:line`` of evidence."""
