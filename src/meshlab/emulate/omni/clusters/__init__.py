"""Omni's cluster controllers: configuration, upgrades, CA rotation, machine removal and the etcd audit.

Start with `cluster.OmniCluster`, which runs the others.
"""
