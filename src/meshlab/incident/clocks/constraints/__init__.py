"""Ways in which logs tell of time, each in a file of its own."""
