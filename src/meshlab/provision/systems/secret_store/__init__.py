"""Generate, rotate and archive a cluster's CAs and credentials in the encrypted secret store.

Start with `steps`. Step ids and operation names call the store ``strongbox``.
"""
