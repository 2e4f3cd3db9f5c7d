"""Detect findings and the state at capture in stored log records."""
