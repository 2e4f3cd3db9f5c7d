"""Exact availability: probabilities, importance measures, bounds and model counting.

Start at `services` for the services of a cluster, or at `solve` for a standalone fault tree.
"""
