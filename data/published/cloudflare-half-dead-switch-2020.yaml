# One etcd voter cannot reach the leader; the third reaches both.
name: cloudflare-half-dead-switch-2020
horizon: 30m
leaders: {etcd: master-3}
faults:
  - {at: 5m, partition: [[us-east-1a], [us-east-1c]], for: 6m}
