"""The public Python API: `Cluster`, its edits, and the results of its methods.

Start with `cluster`. `Cluster` inherits its edits from `design` and its analyses from `analyses`.
"""
