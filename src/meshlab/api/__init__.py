"""The public Python API: `Cluster`, its edits, and the results of its methods."""
