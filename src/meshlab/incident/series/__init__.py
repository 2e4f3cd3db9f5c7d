"""Compare logs with their own past, and trace the shifts of all series along the dependency graph."""
