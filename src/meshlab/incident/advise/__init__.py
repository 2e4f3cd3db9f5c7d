"""Recommend what to check and what to do."""
