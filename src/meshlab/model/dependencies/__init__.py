"""What each workload needs, and whether its pods can reach it.

`edges` lists the dependencies of a topology with their sources; start there. `paths` decides which pods reach them, and
`firewalls` which connections between machines are allowed.
"""
