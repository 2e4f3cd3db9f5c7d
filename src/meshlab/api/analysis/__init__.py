"""The analyses behind the `Cluster` methods and the commands of the same names. None needs a live system.

Each result class computes its answer on construction. `review` is the simplest example.

The base class `Result` displays `_answer` as the title (after any warning of `_describe_caveat`), the table of
`_display_frame` and the notes. It collapses ("folds") the rows for which `_fold_rows` gives a noun to count them by.
``--verbose`` adds `_detail_frames`.
"""
