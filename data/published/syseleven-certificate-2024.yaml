# An expired certificate on the path to the API makes it unreachable for 95 minutes.
name: syseleven-certificate-2024
horizon: 3h
faults:
  - {at: 5m, fail: kubernetes-api, for: 95m}
