# Solana produces no blocks for 4 h 46 min.
name: solana-halt-2024
horizon: 8h
faults:
  - {at: 1h, halt: solana, for: 286m}
