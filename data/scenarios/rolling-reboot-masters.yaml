# All control-plane nodes reboot in turn, five minutes apart.
# Expect: with three or more members, etcd is leaderless for milliseconds, because a clean shutdown transfers leadership.
# Vault with a Shamir seal comes back sealed on each node and loses quorum until an operator unseals it. With awskms it
# only holds elections.
meshlab: v1
name: rolling-reboot-masters
horizon: 3h
leaders: {$etcd: $etcd.first, $vault: $vault.first}
faults:
  - {at: 5m, restart: $control-plane.all, stagger: 5m}
