pods-network-too-small: [{networks: {pods: 10.244.0.0/16}}]
ranges-overlap:
  - {networks: {operators: [10.50.0.0/24]}}
  - {networks: {services: 10.97.0.0/16}}
range-taken-elsewhere: [{networks: {operators: [10.50.0.0/24]}}]
etcd-address-open: [{control-plane: {advertised-subnets: [10.20.0.0/16]}}]
endpoint-is-one-machine:
  - &dns-name {networks: {endpoint: "https://k8s.small.example:6443"}}
  - &balancer
    networks: {endpoint: "https://10.20.1.5:6443"}
    load-balancers:
      api: {technology: aws-nlb, address: 10.20.1.5, targets: [master-1, master-2, master-3], keeps-client-address: false}
endpoint-of-nobody: [*balancer]
vip-across-networks:
  - *balancer
  - {<<: *dns-name, load-balancers: {api: null}}
  - {load-balancers: {api: {technology: other}}}
load-balancer-hairpin: [{load-balancers: {api: {keeps-client-address: false}}}]
vip-is-taken: [{load-balancers: {ingress: {address: 10.40.0.5}}}]
api-public:
  - firewalls:
      around-masters:
        rules:
          - &wireguard {protocol: udp, ports: 51820, sources: [0.0.0.0/0]} # these examples also lack this rule
          - {protocol: tcp, ports: 6443, sources: [around-masters, 10.50.0.0/24]}
talos-api-public:
  - {firewalls: {around-masters: {rules: [*wireguard, {protocol: tcp, ports: 50000, sources: [10.50.0.0/24]}]}}}
chain-api-public: [{workloads: {tron: {expose: {type: NodePort, sources: [10.50.0.0/24]}}}}]
firewall-unknown: [{machines: {worker-1: {patches: []}}}]
etcd-ports-public:
  - {firewalls: {around-masters: {rules: [*wireguard, {protocol: tcp, ports: 2379-2380, sources: [around-masters]}]}}}
wireguard-port-closed:
  - {firewalls: {around-masters: {rules: [*wireguard]}}}
no-worker-firewall: [{firewalls: {around-workers: {machines: [worker-1, worker-2], rules: [*wireguard]}}}]
node-ports-closed:
  - &kubespan {overlay: {discovery: discovery}}
  - &routed
    links: {uplink: {routed: true}} # the example's other error
    firewalls:
      around-masters: &open-to-nodes
        rules: [{protocol: tcp, ports: 1-65535, sources: [region, hall]}, {protocol: udp, ports: 4789, sources: [region, hall]}]
      around-workers: *open-to-nodes
node-ports-public:
  - {firewalls: {around-workers: {rules: [*wireguard, {protocol: tcp, ports: 10250, sources: [region, hall]}]}}}
  - {firewalls: {around-workers: {rules: [*wireguard]}}}
overlay-slash-24: [{overlay: {claimed-prefix: null}}]
nat-peers-cannot-meet: [&public {machines: {worker-2: {nat: false, public-address: true}}}]
mtu-pod-overlay: [{versions: {talos: v1.14.9}}, {versions: {cni: calico}}]
underlay-mtu-too-small: [{overlay: {mtu: 1412}}]
clear-text-bypass: [{overlay: {allow-down-peer-bypass: false}}]
doubly-wrapped-pods: [{overlay: {advertise-kubernetes-networks: false}}]
link-loses-much: [{links: {uplink: {loss: 0.01%}}}]
sites-cannot-meet: [*kubespan, *routed]
cilium-past-kubespan: Cilium's Helm values are not in the spec.
pods-reach-all-pods:
  - {versions: {flannel-policies: true}}
  - {versions: {cni: calico}}
  - {versions: {cni: cilium}}
dependency-unreachable:
  - *public
  - {applications: {web: {machines: [], node-selector: topology.kubernetes.io/region=hall}}}
  - {applications: {web: {optional-needs: [db]}}}
