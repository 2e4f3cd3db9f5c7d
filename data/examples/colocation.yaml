# Three colocated servers, each with a bond, a VLAN and static addresses. The control plane shares a virtual IP.
# There is no `overlay`, so KubeSpan is off.
meshlab: v1
name: colocation
versions: {talos: v1.14.9, kubernetes: v1.35.12}
networks: {endpoint: "https://10.40.1.10:6443"}
control-plane: {allow-scheduling: true}
sites: [{name: rack, network: 10.40.1.0/24}]

patches:
  - machine:
      install:
        diskSelector: {size: "< 500GB", type: ssd}
  - {apiVersion: v1alpha1, kind: ResolverConfig, nameservers: [{address: 10.40.1.1}]}
  - apiVersion: v1alpha1
    kind: BondConfig
    name: bond0
    links: [eno1, eno2]
    bondMode: 802.3ad
    xmitHashPolicy: layer3+4
    miimon: 100
    routes: [{gateway: 10.40.1.1}]
  - {apiVersion: v1alpha1, kind: VLANConfig, name: bond0.20, parent: bond0, vlanID: 20}

machines:
  - name: node-1
    role: control-plane
    site: rack
    address: 10.40.1.11
    disks: &disks
      - {name: sda, size: 480GB, medium: ssd, system: true}
      - {name: nvme0n1, size: 2TB}
    patches:
      - {apiVersion: v1alpha1, kind: BondConfig, name: bond0, addresses: [{address: 10.40.1.11/24}]}
      - {apiVersion: v1alpha1, kind: VLANConfig, name: bond0.20, addresses: [{address: 10.41.0.11/24}]}
  - name: node-2
    role: control-plane
    site: rack
    address: 10.40.1.12
    disks: *disks
    patches:
      - {apiVersion: v1alpha1, kind: BondConfig, name: bond0, addresses: [{address: 10.40.1.12/24}]}
      - {apiVersion: v1alpha1, kind: VLANConfig, name: bond0.20, addresses: [{address: 10.41.0.12/24}]}
  - name: node-3
    role: control-plane
    site: rack
    address: 10.40.1.13
    disks: *disks
    patches:
      - {apiVersion: v1alpha1, kind: BondConfig, name: bond0, addresses: [{address: 10.40.1.13/24}]}
      - {apiVersion: v1alpha1, kind: VLANConfig, name: bond0.20, addresses: [{address: 10.41.0.13/24}]}

groups:
  - name: api-nodes
    machines: [node-1, node-2, node-3]
    patches:
      - {apiVersion: v1alpha1, kind: Layer2VIPConfig, name: 10.40.1.10, link: bond0}

links: [{between: [rack, rack], latency: 0.1ms, bandwidth: 20Gbps}]
raft-groups: [{name: etcd, engine: etcd, voters: [node-1, node-2, node-3]}]
services: [{name: kubernetes-api, members: [node-1, node-2, node-3], needs: [etcd]}]
load-balancers: [{name: vip, technology: vip, address: 10.40.1.10, targets: [node-1, node-2, node-3]}]
