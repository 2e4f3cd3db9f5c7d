"""Connectivity between machines, and each site's routes to the internet."""
