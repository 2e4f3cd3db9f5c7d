# The control plane's site and the remote site are partitioned for ten minutes.
# Expect: etcd, Vault and the API are unaffected if all their members are in one site. The mesh is down between the sites.
# Remote nodes become Unknown after 40-55 s and their pods keep running. Five minutes later the pods are evicted, one node
# every 10 s. The kubelets learn of it once the tunnels are back (within 5.3 s of the repair, or 15-45 s later if KubeSpan
# switched endpoints), and only then do the pods restart and warm up. Tolerating `node.kubernetes.io/unreachable`
# indefinitely avoids that restart.
meshlab: v1
name: cut-datacentre
horizon: 30m
faults:
  - {at: 5m, partition: [[$control-plane.site], [$remote-site]], direction: both, for: 10m}
