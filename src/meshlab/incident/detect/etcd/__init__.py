"""Detectors for etcd: elections, slow disks, storage alarms, lost peers and membership.

Start with `configuration` and `leaders`, which reconstruct the history that the other modules use.
"""
