"""The quorum guard, which refuses steps that would endanger an etcd or Vault Raft group.

Start at `guard.Guard`. The safety rule is in `rule`, and `gate` enforces it during a run.
"""
