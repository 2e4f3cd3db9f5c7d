# The Vault leader's machine is stopped without a leadership transfer.
name: fly-vault-leader-stopped-2026
horizon: 3h
leaders: {vault: master-1}
faults:
  - {at: 5m, fail: master-1, for: 2m}
