# The path between the control plane's site and the remote site is slow and lossy for half an hour.
# Expect: if no Raft group (etcd, Vault) spans the two sites, only the link is degraded and nothing goes down.
meshlab: v1
name: slow-link
horizon: 1h
faults:
  - {at: 5m, degrade: [$control-plane.site, $remote-site], latency: +50ms, loss: 2%, for: 30m}
