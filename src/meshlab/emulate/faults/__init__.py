"""Faults that the embedded world can be given, and their healing."""
