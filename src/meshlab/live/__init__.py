"""Clients for AWS, Talos, Omni, Kubernetes and Vault, used for both real and emulated clusters.

Each system has its own package or modules. Start with `target`, which specifies where the systems are.
"""
