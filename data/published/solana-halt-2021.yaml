# Solana produces no blocks for 17 h 21 min.
name: solana-halt-2021
horizon: 24h
faults:
  - {at: 1h, halt: solana, for: 1041m}
