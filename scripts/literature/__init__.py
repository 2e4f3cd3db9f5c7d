"""Simulations of published results: Raft `elections`, partial `partitions` and production `incidents`.

Start with scripts/published.py and scripts/incidents.py, which tabulate them.
"""
