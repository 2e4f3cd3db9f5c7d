# A us-east-1 zone loses power for 64 minutes.
name: aws-zone-without-power-2021
horizon: 3h
leaders: {etcd: master-1, vault: master-1}
faults:
  - {at: 5m, fail: us-east-1a, for: 64m}
