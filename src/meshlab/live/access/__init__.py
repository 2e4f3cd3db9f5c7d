"""Access methods for a target's machines: private address, public address, SSH jump host or Talos endpoint.

Start with `router`, which selects a method for each machine from the registry in `table`.
"""
