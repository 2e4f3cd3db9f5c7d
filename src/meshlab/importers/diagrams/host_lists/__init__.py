"""Import machines from a document's `tables`, bullet `lists` and pasted `kubectl_output`."""
