# Solana accepts no transactions for 19 h 42 min.
name: solana-halt-2023
horizon: 24h
faults:
  - {at: 1h, halt: solana, for: 1182m}
