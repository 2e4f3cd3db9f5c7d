"""Detectors for blockchain nodes: stalls, rewinds, rejected blocks and resource limits.

Start with `nodes`, which assigns rows to chain nodes.
"""
