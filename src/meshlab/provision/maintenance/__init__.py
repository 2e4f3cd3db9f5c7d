"""Maintenance plans for a running cluster: reboots, upgrades, repairs, recovery and secret rotation.

Rolling plans take down one machine at a time, and continue only when etcd, Vault and the workloads have
recovered. Start with `reboot`, the simplest, and `rejoin_waits`, which adds the waits between machines.
"""
