# One worker is drained for half an hour, as for a hardware repair, and then uncordoned.
# Expect: Deployments move to other nodes. A single replica is down while its new pod starts, and a pod with a local
# volume until the uncordon. A disruption budget delays evictions, or blocks them if no replacement becomes ready.
meshlab: v1
name: drain-worker
horizon: 3h
faults:
  - {at: 5m, drain: $worker or $control-plane.last, for: 30m}
