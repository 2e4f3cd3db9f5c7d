"""Rank the possible causes of an episode."""
