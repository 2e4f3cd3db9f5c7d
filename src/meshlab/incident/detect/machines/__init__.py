"""What happened to machines and their processes."""
