"""The report of an incident that nobody watched: what saved files prove, and what a simulation adds to it."""
