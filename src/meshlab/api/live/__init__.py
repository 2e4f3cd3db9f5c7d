"""A cluster bound to live systems: status, drift and the observed state.

Start with `binding`. `capture` takes a snapshot, `inventory` matches it to the spec, and `assessment` derives
each component's state. `cluster_status` and `drift` build the reports of both the Python API and the commands.
"""
