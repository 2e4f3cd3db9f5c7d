# The first worker loses power for twenty minutes.
# Expect: its pods are evicted after about six minutes and start elsewhere if there is room. StatefulSets and pods with a
# local or zonal volume wait for the node.
meshlab: v1
name: lose-worker
horizon: 4h
faults:
  - {at: 5m, fail: $worker, for: 20m}
