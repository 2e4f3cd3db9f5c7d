"""Provisioning through the Talos API: machine configs, disks, the etcd bootstrap, reboots and upgrades.

Start with `steps`, which builds this part of a plan. `configuration` and `cluster_operations` contain the main
operations.
"""
