"""Capacity-planning commands: availability, latency, capacity, cost, explore and report.

`cost` is the shortest example. `inputs` and `search` define the shared options.
"""
