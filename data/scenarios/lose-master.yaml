# The control-plane node that leads etcd loses power for ten minutes, then boots.
# Expect: with three or more members and default timers, etcd and the API are down for 0.8-2.1 s. etcd is degraded until the
# node is back, the API while KubePrism still lists it (15-35 s). If it also led Vault, that election takes 5-20 s, and with
# a Shamir seal its Vault pod stays sealed until an operator unseals it. A single-node control plane is down throughout.
meshlab: v1
name: lose-master
horizon: 30m
leaders: {$etcd: $etcd.first, $vault: $vault.first}
faults:
  - {at: 5m, fail: $etcd.first or $control-plane, for: 10m}
