"""Disaster recovery plans for permanent loss of quorum or data.

`etcd` bootstraps etcd from a snapshot, `vault` resets Vault's Raft membership, and `vault_restore` restores a
snapshot.
"""
