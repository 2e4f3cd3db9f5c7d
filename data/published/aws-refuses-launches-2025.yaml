# A control-plane node fails just as AWS starts rejecting launches, so it is not replaced for 8 h 11 min.
name: aws-refuses-launches-2025
horizon: 10h
leaders: {etcd: master-1, vault: master-1}
faults:
  - {at: 5m, fail: master-2, for: 491m}
