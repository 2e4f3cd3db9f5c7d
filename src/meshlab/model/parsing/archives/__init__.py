"""Archives and packed files: the members of each kind, from streams that come once."""
