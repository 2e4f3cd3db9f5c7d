"""Raft models of specific products.

The simulation layers use `etcd` and `hashicorp`. `failovers` and `commit_latency` sample timing distributions.
"""
