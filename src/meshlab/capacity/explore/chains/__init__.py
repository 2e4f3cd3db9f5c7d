"""The designs of a cluster's chains: where their replicas run, on which servers, and with which clients.

`explore.chain_layouts.ChainOptions` generates every candidate. `search.search_chains` finds the frontier of those.
"""
