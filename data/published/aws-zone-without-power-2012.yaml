# The us-east-1 zone that hosts the etcd leader loses power for 82 minutes.
name: aws-zone-without-power-2012
horizon: 3h
leaders: {etcd: master-1, vault: master-1}
faults:
  - {at: 5m, fail: us-east-1a, for: 82m}
