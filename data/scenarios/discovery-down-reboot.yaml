# The discovery service is down for twenty minutes, and a node reboots during the outage.
# Expect: established KubeSpan tunnels are unaffected, but the rebooted node knows no peers and stays out of the mesh until
# discovery is back. If it reaches the API through the mesh, its pods wait too: after a boot, the kubelet must fetch them.
meshlab: v1
name: discovery-down-reboot
horizon: 1h
faults:
  - {at: 5m, fail: $discovery, for: 20m}
  - {at: 10m, restart: $worker.middle or $control-plane.last}
