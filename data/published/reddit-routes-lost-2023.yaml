# Pod traffic between nodes fails for 314 minutes.
name: reddit-routes-lost-2023
horizon: 7h
faults:
  - {at: 5m, fail: kubespan, for: 314m}
