# For ten minutes, packets from the control plane's site to the remote site are lost. The reverse direction works.
# Expect: the same as a full partition, delayed in one direction. A WireGuard handshake needs both directions, so traffic
# from the remote site arrives only until the session keys expire, 60-180 s after the cut.
meshlab: v1
name: cut-datacentre-one-way
horizon: 30m
faults:
  - {at: 5m, partition: [[$control-plane.site], [$remote-site]], direction: forward, for: 10m}
