# The leader's location is partitioned from the others for 43 seconds.
name: github-partition-2018
horizon: 30m
leaders: {etcd: master-1, vault: master-1}
faults:
  - {at: 5m, partition: [[us-east-1a], [us-east-1b, us-east-1c]], for: 43s}
