"""What changed in a cluster: `history` reads it from one snapshot, and `comparison` from two."""
