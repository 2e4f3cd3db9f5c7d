"""Provisioning through Sidero Omni: join machines, sync the cluster template, upgrade and rotate CAs.

Start with `steps`, which builds this part of a plan. `joining` and `clusters` contain the main operations.
"""
