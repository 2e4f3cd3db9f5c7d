"""Helpers shared by tests. Start with `needs` (skips), `clock` (deadlines) and `isolation`."""
