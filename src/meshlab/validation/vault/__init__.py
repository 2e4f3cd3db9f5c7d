"""Compare Vault failover on real OpenBao or Vault processes (`trials`) and in the simulator (`model`)."""
