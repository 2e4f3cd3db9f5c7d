"""Maintenance operations on running Talos nodes.

`node_health` covers clocks and full disks, `etcd_space` defragmentation, and `etcd_recovery` snapshots and restores.
"""
