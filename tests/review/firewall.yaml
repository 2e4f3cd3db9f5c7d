api-public:
  error: {firewalls: {around-masters: {rules: [{protocol: tcp, ports: 6443, sources: [0.0.0.0/0]}]}}}
talos-api-public:
  warning: {firewalls: {around-masters: {rules: [{protocol: tcp, ports: 50000, sources: ["::/0"]}]}}}
chain-api-public:
  warning: {workloads: {tron: &tron {role: tron, machines: [worker-1], expose: {type: NodePort, sources: [0.0.0.0/0]}}}}
  sound: {workloads: {tron: {<<: *tron, expose: {type: NodePort, sources: [10.0.0.0/8]}}}}
etcd-ports-public:
  error: {firewalls: {around-masters: {rules: [{protocol: tcp, ports: 2379, sources: [0.0.0.0/0]}]}}}
wireguard-port-closed:
  error: {firewalls: {around-masters: {rules: [{protocol: tcp, ports: 51820, sources: [0.0.0.0/0]}]}}}
no-worker-firewall:
  warning: {firewalls: {around-workers: null}}
node-ports-closed:
  error: {overlay: null, firewalls: {around-workers: null}}
  sound:
    overlay: null
    firewalls:
      around-masters: {rules: [{protocol: tcp, ports: 1-65535, sources: [region, hall]}, {protocol: udp, ports: 4789, sources: [region, hall]}]}
      around-workers: null
node-ports-public:
  warning: {firewalls: {around-workers: {rules: [{protocol: tcp, ports: 10250, sources: [0.0.0.0/0]}]}}}
firewall-unknown:
  warning: {machines: {worker-1: {patches: [missing.yaml]}}}
