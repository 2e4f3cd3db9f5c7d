"""Detectors for Vault and OpenBao: elections, removed servers, unreachable peers and seals.

Start with `pods`, which has the shared helpers.
"""
