# A hypervisor loses power for twenty minutes, with all its machines. Without hypervisors, one control-plane node does.
# Expect: etcd keeps quorum unless the host runs a majority of its members. Without quorum, no pod is rescheduled.
meshlab: v1
name: lose-host
horizon: 1h
faults:
  - {at: 5m, fail: $control-plane.host or $worker.host or $control-plane, for: 20m}
