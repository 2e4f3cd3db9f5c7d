# A running machine is disconnected from the mesh for 20 minutes.
name: fly-host-without-mesh-2024
horizon: 1h
faults:
  - {at: 5m, partition: [[worker-1], [us-east-1, worker-2, worker-3]], for: 20m}
