# The availability zone of the first control-plane node is down for twenty minutes.
# Expect: with three members in three zones, no leader is in that zone and nothing in the control plane goes down, but one
# more failure loses quorum. The API is degraded while KubePrism still lists the node (15-35 s). When the zone is back, the
# node boots and rejoins etcd; a Vault pod with a Shamir seal stays sealed until an operator unseals it.
meshlab: v1
name: lose-zone
horizon: 1h
leaders: {$etcd: $etcd.middle, $vault: $vault.last}
faults:
  - {at: 5m, fail: $control-plane.zone, for: 20m}
