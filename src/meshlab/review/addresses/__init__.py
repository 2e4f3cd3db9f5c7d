"""Rules about address ranges and the names that clients use."""
