"""The analyses behind the `Cluster` methods and the commands of the same names. None needs a live system.

Each result class computes its answer on construction. `review` is the simplest example.
"""
