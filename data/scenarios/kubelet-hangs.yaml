# The kubelets of one control-plane node and one worker hang for ten minutes. Their containers keep running.
# Expect: both nodes become Unknown after 40-55 s. Five minutes later their pods are evicted, which takes effect only when
# the kubelets resume. Pods with local volumes then restart in place; Vault with a Shamir seal comes back sealed.
meshlab: v1
name: kubelet-hangs
horizon: 60m
leaders: {$etcd: $etcd.first, $vault: $vault.first}
faults:
  - {at: 5m, pause: kubelet, machine: $control-plane.middle, for: 10m}
  - {at: 5m, pause: kubelet, machine: $worker.last, for: 10m}
