# Two control-plane nodes lose power for half an hour. A group of three loses quorum; a group of five does not.
# Expect: without quorum, etcd and the API are down until seconds after the first node boots. Workers keep running their
# pods. Vault on those nodes comes back sealed (Shamir), and waiting for an operator can take longer than the outage itself.
meshlab: v1
name: lose-two-masters
horizon: 3h
leaders: {$etcd: $etcd.first, $vault: $vault.first}
faults:
  - {at: 5m, fail: $control-plane.1, for: 30m}
  - {at: 5m, fail: $control-plane.2, for: 30m}
