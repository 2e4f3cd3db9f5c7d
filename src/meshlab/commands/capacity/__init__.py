"""Capacity-planning commands: availability, latency, capacity, cost, explore, report and site.

`cost` is the shortest example. `inputs` and `search` define the shared options.
"""
