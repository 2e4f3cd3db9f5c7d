"""Raft models of specific products.

The simulation layers use `etcd` and `hashicorp`. `failovers` samples election times.
"""
