# yaml-language-server: $schema=../docs/spec.schema.json
#
# The reference cluster: Omni manages six Talos machines, KubeSpan joins three EC2 control-plane nodes in three
# zones with three bare-metal workers. The design deliberately keeps some weaknesses:
# `meshlab review reference` explains each one and how to fix it.
#
# `source` cites each number: [S] stated in the document, [D] derived, [R] recalled but not rechecked, [E] estimate.
# Documents: https://github.com/atlarge-research/cloud-uptime-archive, https://doi.org/10.1145/1807128.1807161 (SoCC),
# https://doi.org/10.1145/2018436.2018477 (SIGCOMM), https://openbao.org/docs/configuration/storage/raft/
meshlab: v1
name: hybrid

versions: {talos: v1.13.9, kubernetes: v1.36.3, cni: flannel, vault: openbao}

networks:
  pods: 10.244.0.0/16
  services: 10.96.0.0/12
  operators: [10.50.0.0/24]            # administrators connect through the VPN only
  endpoint: https://kubernetes.hybrid.internal:6443

sites:
  - name: us-east-1
    place: aws-region
    region: us-east-1
    network: 10.20.0.0/16
    fails: 0.02/y
    fails-between: [0.002/y, 0.1/y]
    repair: {median: 4h, sigma: 0.8}
    source: "meshlab estimate: public lists show no region-wide data-plane outage, and AWS API incidents (0.5 per year) leave instances running [E]"
    zones:
      - {name: us-east-1a, zone-id: use1-az1, subnet: 10.20.1.0/24, fails: 0.1/y, fails-between: [0.05/y, 0.8/y], repair: {median: 98m, sigma: 0.92}, source: "meshlab estimate of the rate [E]; interval and repair time from the Cloud Uptime Archive, EC2 events 2018-2020 [D]"}
      - {name: us-east-1b, zone-id: use1-az2, subnet: 10.20.2.0/24, fails: 0.1/y, fails-between: [0.05/y, 0.8/y], repair: {median: 98m, sigma: 0.92}, source: "meshlab estimate of the rate [E]; interval and repair time from the Cloud Uptime Archive, EC2 events 2018-2020 [D]"}
      - {name: us-east-1c, zone-id: use1-az6, subnet: 10.20.3.0/24, fails: 0.1/y, fails-between: [0.05/y, 0.8/y], repair: {median: 98m, sigma: 0.92}, source: "meshlab estimate of the rate [E]; interval and repair time from the Cloud Uptime Archive, EC2 events 2018-2020 [D]"}
  - name: dc-1
    place: datacentre
    network: 10.40.0.0/24
    fails: 0.3/y
    fails-between: [0.1/y, 1/y]
    repair: {median: 2h, sigma: 1.0}
    source: "meshlab estimate: power and cooling of one data hall [E]"

machines:
  - &master
    name: master-1
    role: control-plane
    zone: us-east-1a
    address: 10.20.1.11
    public-address: true
    elastic-ip: true                   # a stable address for the workers behind NAT
    instance-type: m6i.xlarge
    cores: 4
    memory: 16GiB
    network-rate: 1.562Gbps
    disks:
      - {name: xvda, size: 100GiB, medium: gp3, system: true, fsync: {median: 0.66ms, sigma: 0.33, source: "Besthub, Why upgrading EBS volumes boosted etcd write performance, 2023 [S]"}}
    boot: {median: 90s, sigma: 0.35, source: "meshlab estimate: Talos boot on EC2 [E]"}
    fails: 0.5/y
    fails-between: [0.1/y, 1.5/y]
    repair: {median: 10m, sigma: 0.9}
    source: "meshlab estimate: EC2 instance retirement and host failure (the 99.5 % instance SLA is only a lower bound) [E]"
  - <<: *master
    name: master-2
    zone: us-east-1b
    address: 10.20.2.11
  - <<: *master
    name: master-3
    zone: us-east-1c
    address: 10.20.3.11
  - &worker
    name: worker-1
    role: worker
    site: dc-1
    address: 10.40.0.11
    nat: true
    cores: 32
    memory: 512GiB
    network-rate: 10Gbps
    disks: &disks
      - {name: sda, size: 480GB, medium: ssd, system: true}
      - {name: nvme0n1, size: 7.68TB, medium: nvme, endurance: 14PB}
    boot: {median: 4m, sigma: 0.4, source: "meshlab estimate: server POST and installation [E]"}
    fails: 0.08/y
    fails-between: [0.03/y, 0.1/y]
    repair: {median: 8h, sigma: 1.0}
    source: "Vishwanath and Nagappan, Characterizing cloud computing hardware reliability, SoCC 2010 [R]; meshlab estimate of repair by remote hands [E]"
  - <<: *worker
    name: worker-2
    address: 10.40.0.12
    cores: 16
    memory: 128GiB
  - <<: *worker
    name: worker-3
    address: 10.40.0.13
    cores: 16
    memory: 64GiB

links:
  - {between: [us-east-1a, us-east-1b], latency: {median: 0.4ms, sigma: 0.35, source: "meshlab estimate: half the round trip between zones [E]"}, bandwidth: 5Gbps, fails: 0.02/y, repair: {median: 10m, sigma: 1.0}, source: "meshlab estimate [E]"}
  - {between: [us-east-1a, us-east-1c], latency: {median: 0.45ms, sigma: 0.35, source: "meshlab estimate: half the round trip between zones [E]"}, bandwidth: 5Gbps, fails: 0.02/y, repair: {median: 10m, sigma: 1.0}, source: "meshlab estimate [E]"}
  - {between: [us-east-1b, us-east-1c], latency: {median: 0.35ms, sigma: 0.35, source: "meshlab estimate: half the round trip between zones [E]"}, bandwidth: 5Gbps, fails: 0.02/y, repair: {median: 10m, sigma: 1.0}, source: "meshlab estimate [E]"}
  - {between: [dc-1, dc-1], latency: {median: 0.05ms, sigma: 0.3, source: "meshlab estimate: one top-of-rack switch [E]"}, bandwidth: 10Gbps, fails: 0.05/y, fails-between: [0.04/y, 0.06/y], repair: {median: 20m, sigma: 1.5}, source: "Gill, Jain and Nagappan, Understanding network failures in data centers, SIGCOMM 2011 [S]; meshlab estimate of the repair time [E]"}
  - {between: [us-east-1, dc-1], latency: {median: 4ms, sigma: 0.2, source: "meshlab estimate: Ashburn metro area plus one internet hop [E]"}, loss: 0.05%, bandwidth: 1Gbps, mtu: 1500, fails: 3/y, fails-between: [1/y, 6/y], repair: {median: 30m, sigma: 1.2}, source: "meshlab estimate: ISP outages [E]"}

overlay:
  name: kubespan
  mtu: 1420
  discovery: discovery
  claimed-prefix: 24                   # the design expects a /24 overlay, which KubeSpan does not provide

discovery:
  name: discovery
  endpoint: https://discovery.talos.dev/
  fails: 1/y
  fails-between: [0.2/y, 4/y]
  repair: {median: 30m, sigma: 1.0}
  source: "meshlab estimate: no public incident history found for the discovery service [E]"

orchestrator:
  name: omni
  endpoint: https://hybrid.omni.siderolabs.io
  hosted: saas
  backup-every: 0s  # the diagram has no backups
  fails: 2/y
  fails-between: [0.5/y, 6/y]
  repair: {median: 45m, sigma: 0.9}
  source: "meshlab estimate: no public incident history found for Omni [E]"

raft-groups:
  - {name: etcd, engine: etcd, voters: [master-1, master-2, master-3], heartbeat: 100ms, election: 1s}
  - {name: vault, engine: hashicorp, voters: [master-1, master-2, master-3], source: "OpenBao documentation, integrated storage: performance_multiplier 5 [S]"}

services:
  - {name: kubernetes-api, role: api, members: [master-1, master-2, master-3], needs: [etcd]}
  - {name: controller-manager, role: controller, members: [master-1, master-2, master-3], needs: [kubernetes-api]}
  - {name: scheduler, role: controller, members: [master-1, master-2, master-3], needs: [kubernetes-api]}
  - {name: mesh, role: mesh, members: [kubespan]}
  - {name: management, role: management, members: [omni]}

# Anza publishes no Agave images after 3.1; docs/bring-up.md explains how to build one.
# The Agave registry is a placeholder, which `meshlab doctor` rejects for a real target.
workloads:
  - {name: vault-server, role: vault, group: vault, replicas: 3, machines: [master-1, master-2, master-3], storage: 10GiB, audit-storage: 2GiB, snapshot-storage: 4GiB, snapshot-every: 6h, seal: shamir, image: "openbao/openbao:2.7.4", cores: 0.5, memory: 1GiB}
  - {name: solana, role: solana, machines: [worker-1], storage: 2TiB, image: "registry.hybrid.internal/agave:v4.5.2", cores: 16, memory: 384GiB}
  - {name: ethereum, role: ethereum, machines: [worker-2], storage: 2TiB, image: "ethereum/client-go:v1.17.12", consensus-image: "sigp/lighthouse:v9.0.0", cores: 6, memory: 48GiB}
  - {name: tron, role: tron, machines: [worker-3], storage: 4TiB, image: "tronprotocol/java-tron:GreatVoyage-v4.8.3", cores: 12, memory: 40GiB}

groups:
  - {name: control-plane, technology: autoscaling-group, machines: [master-1, master-2, master-3]}
  - {name: workers, technology: pool, machines: [worker-1, worker-2, worker-3]}

firewalls:
  - name: control-plane-firewall
    machines: [master-1, master-2, master-3]
    rules:
      - {protocol: udp, ports: 51820, sources: [0.0.0.0/0], reason: "KubeSpan (WireGuard); peers behind NAT have no fixed address"}
      - {protocol: tcp, ports: 50000, sources: [10.50.0.0/24], reason: "Talos API, for operators on the VPN"}
      - {protocol: tcp, ports: 6443, sources: [control-plane-firewall, 10.50.0.0/24], reason: "Kubernetes API: own group and operators, never public"}
      - {protocol: tcp, ports: 50001, sources: [control-plane-firewall, dc-1], reason: "trustd: workers get certificates here"}
      - {protocol: tcp, ports: 2379-2380, sources: [control-plane-firewall], reason: etcd}
      - {protocol: tcp, ports: 10250, sources: [control-plane-firewall], reason: kubelet}
      - {protocol: udp, ports: 4789, sources: [control-plane-firewall], reason: "pod overlay (VXLAN)"}

drawn:
  - {source: omni, target: kubespan, label: "Talos API (mTLS)"}
  - {source: control-plane, target: workers, label: "etcd quorum (encrypted via KubeSpan)", both: true}
