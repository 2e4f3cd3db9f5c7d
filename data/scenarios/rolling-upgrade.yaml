# Talos is upgraded on one node after another, the control plane first. Each node is drained and rebooted.
# A blocked drain waits indefinitely, as in Omni with Talos 1.13 or later.
# Expect: disruption budgets hold. Vault with a Shamir seal blocks each further control-plane node until an operator
# unseals it. Workloads with one replica are interrupted, some of them more than once.
meshlab: v1
name: rolling-upgrade
horizon: 12h
faults:
  - {at: 5m, rolling-upgrade: $node.all}
