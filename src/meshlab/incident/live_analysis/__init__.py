"""Analyse an incident while it is being recorded. Start with `analysis`."""
