overlay-slash-24:
  warning: {overlay: {claimed-prefix: 24}}
nat-peers-cannot-meet:
  error:
    sites: {barn: {network: 10.41.0.0/24}}
    machines: {worker-2: {site: barn, address: 10.41.0.12}}
    links: {to-barn: {between: [region, barn], latency: 4ms}, hall-to-barn: {between: [hall, barn], latency: 4ms}}
mtu-pod-overlay:
  warning: {versions: {talos: v1.13.9}}
underlay-mtu-too-small:
  warning: {links: {uplink: {mtu: 1492}}}
clear-text-bypass:
  warning: {overlay: {allow-down-peer-bypass: true}}
doubly-wrapped-pods:
  warning: {overlay: {advertise-kubernetes-networks: true}}
link-loses-much:
  warning: {links: {uplink: {loss: 50%}}}
sites-cannot-meet:
  error: {overlay: null}
  sound: {overlay: null, links: {uplink: {routed: true}}}
cilium-past-kubespan:
  info: {versions: {cni: cilium}}
  sound: {versions: {cni: cilium}, overlay: null, links: {uplink: {routed: true}}}
pods-reach-all-pods:
  info: {workloads: &node {tron: {role: tron, machines: [worker-1]}}, versions: {flannel-policies: false}}
  sound: {workloads: *node}
