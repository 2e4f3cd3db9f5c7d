# The reference system without its flaws: no single machine, zone or uplink stops etcd, Vault or a chain.
# Omni manages three EC2 control-plane nodes with HashiCorp Vault, and two bare-metal workers for each chain.
# All workers share one data centre: its loss stops the chains.
#
# Before a bring-up, replace the Omni endpoint, placeholder images, the addresses and the disks with your own.
# Failure rates and latencies are those of `meshlab show reference --format yaml`, which cites their sources.
meshlab: v1
name: hardened

# Talos 1.14 is the first version whose pod MTU fits the KubeSpan tunnel. It needs Omni 1.11.
versions: {talos: v1.14.7, kubernetes: v1.36.3, cni: flannel, flannel-policies: true, vault: vault}

networks:
  endpoint: https://kubernetes.hardened.internal:6443
  operators: [10.50.0.0/24]  # where kubectl and talosctl connect from; the firewalls admit it to both APIs

sites:
  - name: us-east-1
    place: aws-region
    region: us-east-1
    network: 10.22.0.0/16
    fails: 0.02/y
    fails-between: [0.002/y, 0.1/y]
    repair: {median: 4h, sigma: 0.8}
    source: &estimate "meshlab estimate, as in the reference cluster [E]"
    zones:
      - &zone
        name: us-east-1a
        zone-id: use1-az1
        subnet: 10.22.1.0/24
        fails: 0.1/y
        fails-between: [0.05/y, 0.8/y]
        repair: {median: 98m, sigma: 0.92}
        source: *estimate
      - {<<: *zone, name: us-east-1b, zone-id: use1-az2, subnet: 10.22.2.0/24}
      - {<<: *zone, name: us-east-1c, zone-id: use1-az6, subnet: 10.22.3.0/24}
  - name: dc-1
    place: datacentre
    network: 10.42.0.0/24
    fails: 0.3/y
    fails-between: [0.1/y, 1/y]
    repair: {median: 2h, sigma: 1.0}
    source: *estimate
    # Independent providers. Each must carry all traffic, and route the workers' public addresses.
    uplinks:
      - &uplink {name: isp-a, bandwidth: 10Gbps, fails: 3/y, fails-between: [1/y, 6/y], repair: {median: 30m, sigma: 1.2}, source: *estimate}
      - {<<: *uplink, name: isp-b}

machines:
  # Standalone instances: an Auto Scaling group could terminate an etcd member at any time.
  - &master
    name: master-1
    role: control-plane
    zone: us-east-1a
    address: 10.22.1.11
    public-address: true
    elastic-ip: true
    instance-type: m6i.2xlarge  # Talos recommends 4 cores, and Vault 2 more
    cores: 8
    memory: 32GiB
    network-rate: 3.125Gbps
    disks:
      - {name: xvda, size: 100GiB, medium: gp3, iops: 3500, throughput: 175MiB, system: true}
    fails: 0.5/y
    fails-between: [0.1/y, 1.5/y]
    repair: {median: 10m, sigma: 0.9}
    source: *estimate
  - {<<: *master, name: master-2, zone: us-east-1b, address: 10.22.2.11}
  - {<<: *master, name: master-3, zone: us-east-1c, address: 10.22.3.11}
  # Each worker has its own public address: one NAT address cannot forward a peer port to two replicas.
  - &solana-worker
    name: worker-1
    address: 10.42.0.11
    cores: 48  # a Solana RPC node needs 32 threads of its own
    memory: 768GiB
    monthly-cost: 750  # USD, an estimate
    <<: &worker  # the keys that all workers share
      role: worker
      site: dc-1
      public-address: true
      network-rate: 10Gbps
      disks:
        - {name: sda, size: 480GB, medium: ssd, system: true}
        - {name: nvme0n1, size: 7.68TB, medium: nvme, endurance: 14PB}
      boot: {median: 4m, sigma: 0.4, source: *estimate}
      fails: 0.08/y
      fails-between: [0.03/y, 0.1/y]
      repair: {median: 8h, sigma: 1.0}
      source: *estimate
  - &ethereum-worker {<<: *worker, name: worker-2, address: 10.42.0.12, cores: 16, memory: 128GiB}
  - &tron-worker {<<: *worker, name: worker-3, address: 10.42.0.13, cores: 16, memory: 64GiB}
  - {<<: *solana-worker, name: worker-4, address: 10.42.0.14}
  - {<<: *ethereum-worker, name: worker-5, address: 10.42.0.15}
  - {<<: *tron-worker, name: worker-6, address: 10.42.0.16}

# Latency is one way. A link from a site to itself is its internal network.
links:
  - &az {between: [us-east-1a, us-east-1b], latency: {median: 0.4ms, sigma: 0.35}, bandwidth: 5Gbps, fails: 0.02/y, repair: {median: 10m, sigma: 1.0}, source: *estimate}
  - {<<: *az, between: [us-east-1a, us-east-1c]}
  - {<<: *az, between: [us-east-1b, us-east-1c]}
  - {between: [dc-1, dc-1], latency: {median: 0.05ms, sigma: 0.3}, bandwidth: 10Gbps, fails: 0.05/y, repair: {median: 20m, sigma: 1.5}, source: *estimate}
  - between: [us-east-1, dc-1]
    latency: {median: 4ms, sigma: 0.2}
    loss: 0.05%
    bandwidth: 1Gbps
    fails: 0.3/y
    repair: {median: 30m, sigma: 1.2}
    source: "meshlab estimate: routing faults that affect both uplinks [E]"

overlay: {name: kubespan, discovery: discovery}
discovery: {name: discovery, fails: 1/y, fails-between: [0.2/y, 4/y], repair: {median: 30m, sigma: 1.0}, source: *estimate}

orchestrator:
  name: omni
  endpoint: https://omni.example.com
  backup-every: 1h  # etcd backups; Omni needs a store for them
  fails: 2/y
  fails-between: [0.5/y, 6/y]
  repair: {median: 45m, sigma: 0.9}
  source: *estimate

raft-groups:
  - {name: etcd, engine: etcd, voters: &control-plane [master-1, master-2, master-3]}
  - {name: vault, engine: hashicorp, voters: *control-plane}

services:
  - {name: kubernetes-api, role: api, members: *control-plane, needs: [etcd]}
  - {name: controller-manager, role: controller, members: *control-plane, needs: [kubernetes-api]}
  - {name: scheduler, role: controller, members: *control-plane, needs: [kubernetes-api]}
  - {name: mesh, role: mesh, members: [kubespan]}
  - {name: management, role: management, members: [omni]}

workloads:
  - name: vault-server
    role: vault
    group: vault
    replicas: 3
    machines: *control-plane
    image: "hashicorp/vault:2.0.4"
    seal: awskms  # a restarted pod unseals itself
    cores: 2
    memory: 8GiB
    storage: 10GiB
    audit-storage: 2GiB
    snapshot-storage: 4GiB
    snapshot-every: 6h
  - name: solana
    role: solana
    mode: rpc  # meshlab deploys non-voting nodes, each with its own identity
    replicas: 2
    machines: [worker-1, worker-4]
    replica-names: {worker-1: solana-0, worker-4: solana-1}  # so that an export keeps them when `machines` changes
    image: "registry.hardened.internal/agave:VERSION"  # a placeholder: Anza publishes no images after 3.1
    cores: 32
    memory: 512GiB
    storage: 3TiB
  - name: ethereum
    role: ethereum
    mode: full
    replicas: 2
    machines: [worker-2, worker-5]
    replica-names: {worker-2: ethereum-0, worker-5: ethereum-1}
    image: "ethereum/client-go:v1.17.12"
    consensus-image: "sigp/lighthouse:VERSION"  # an open release: none is known to have the fork of 2027-01-26
    cores: 8
    memory: 48GiB
    storage: 4TiB
  - name: tron
    role: tron
    mode: full
    replicas: 2
    machines: [worker-3, worker-6]
    replica-names: {worker-3: tron-0, worker-6: tron-1}
    image: "tronprotocol/java-tron:GreatVoyage-v4.8.2.2"
    cores: 12
    memory: 40GiB
    storage: 5.5TiB

groups:
  - {name: workers, technology: pool, machines: &workers [worker-1, worker-2, worker-3, worker-4, worker-5, worker-6]}

firewalls:
  - name: control-plane-firewall
    machines: *control-plane
    rules:
      - {protocol: udp, ports: 51820, sources: [0.0.0.0/0], reason: KubeSpan}
      - {protocol: tcp, ports: 6443, sources: [control-plane-firewall], reason: Kubernetes API}
      - {protocol: tcp, ports: 50001, sources: [control-plane-firewall, dc-1], reason: trustd}
      - {protocol: tcp, ports: 2379-2380, sources: [control-plane-firewall], reason: etcd}
      - {protocol: tcp, ports: 10250, sources: [control-plane-firewall], reason: kubelet}
      - {protocol: udp, ports: 4789, sources: [control-plane-firewall], reason: VXLAN}
  - name: worker-firewall
    machines: *workers
    rules:
      - {protocol: udp, ports: 51820, sources: [0.0.0.0/0], reason: KubeSpan}

monitoring: {namespace: monitoring}  # where your Prometheus runs

accepted-risks:
  - {rule: shared-fate-vault-etcd, reason: Dedicated nodes for Vault would need three more instances.}
