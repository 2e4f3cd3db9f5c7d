# The link between the sites is down for a minute.
name: talos-tunnel-stays-down-2026
horizon: 30m
faults:
  - {at: 5m, partition: [[us-east-1], [dc-1]], for: 1m}
