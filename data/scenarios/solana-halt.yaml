# The Solana network stops producing blocks for seven hours, as it did several times from 2020 to 2024 (4-19 h).
# An hour into the halt, the machine that runs the cluster's Solana node reboots.
# Expect: the node is degraded rather than down, since no peer is ahead of it, and nothing should restart it. The reboot
# costs only the boot and a warm start: there are no blocks to catch up on. Other services are unaffected.
meshlab: v1
name: solana-halt
horizon: 12h
faults:
  - {at: 1h, halt: $solana, for: 7h}
  - {at: 2h, restart: $solana.first}
