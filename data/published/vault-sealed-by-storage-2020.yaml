# Vault seals itself and stays sealed until an operator unseals it.
name: vault-sealed-by-storage-2020
horizon: 6h
leaders: {vault: master-1}
faults:
  - {at: 5m, seal: vault}
