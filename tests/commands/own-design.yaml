meshlab: v1
name: mine
versions:
  talos: v1.13.9
  kubernetes: v1.36.3
  cni: flannel
  vault: openbao
networks:
  pods: 10.244.0.0/16
  services: 10.96.0.0/12
  operators:
  - 10.50.0.0/24
  endpoint: https://k.mine.internal:6443
sites:
- name: eu-central-1
  place: aws-region
  region: eu-central-1
  network: 10.21.0.0/16
  fails: 0.02/y
  repair:
    median: 4h
    sigma: 0.8
  source: '[E]'
  zones:
  - name: eu-central-1a
    subnet: 10.21.1.0/24
    fails: 0.1/y
    repair:
      median: 4h
      sigma: 1.0
    source: '[E]'
  - name: eu-central-1b
    subnet: 10.21.2.0/24
    fails: 0.1/y
    repair:
      median: 4h
      sigma: 1.0
    source: '[E]'
  - name: eu-central-1c
    subnet: 10.21.3.0/24
    fails: 0.1/y
    repair:
      median: 4h
      sigma: 1.0
    source: '[E]'
- name: eu-west-1
  place: aws-region
  region: eu-west-1
  network: 10.22.0.0/16
  fails: 0.02/y
  repair:
    median: 4h
    sigma: 0.8
  source: '[E]'
  zones:
  - name: eu-west-1a
    subnet: 10.22.1.0/24
    fails: 0.1/y
    repair:
      median: 4h
      sigma: 1.0
    source: '[E]'
  - name: eu-west-1b
    subnet: 10.22.2.0/24
    fails: 0.1/y
    repair:
      median: 4h
      sigma: 1.0
    source: '[E]'
- name: rack-7
  place: datacentre
  network: 10.41.0.0/24
  fails: 0.3/y
  repair:
    median: 2h
    sigma: 1.0
  source: '[E]'
machines:
- name: m1
  role: control-plane
  zone: eu-central-1a
  address: 10.21.1.11
  public-address: true
  instance-type: m6i.xlarge
  cores: 4
  memory: 16GiB
  network-rate: 1.562Gbps
  disks:
  - name: xvda
    size: 150GiB
    medium: gp3
    system: true
  boot:
    median: 90s
    sigma: 0.35
  fails: 0.5/y
  repair:
    median: 10m
    sigma: 0.9
  source: '[E]'
- name: m2
  role: control-plane
  zone: eu-central-1b
  address: 10.21.2.11
  public-address: true
  instance-type: m6i.xlarge
  cores: 4
  memory: 16GiB
  network-rate: 1.562Gbps
  disks:
  - name: xvda
    size: 150GiB
    medium: gp3
    system: true
  boot:
    median: 90s
    sigma: 0.35
  fails: 0.5/y
  repair:
    median: 10m
    sigma: 0.9
  source: '[E]'
- name: m3
  role: control-plane
  zone: eu-central-1c
  address: 10.21.3.11
  public-address: true
  instance-type: m6i.xlarge
  cores: 4
  memory: 16GiB
  network-rate: 1.562Gbps
  disks:
  - name: xvda
    size: 150GiB
    medium: gp3
    system: true
  boot:
    median: 90s
    sigma: 0.35
  fails: 0.5/y
  repair:
    median: 10m
    sigma: 0.9
  source: '[E]'
- name: m4
  role: control-plane
  zone: eu-west-1a
  address: 10.22.1.11
  public-address: true
  instance-type: m6i.xlarge
  cores: 4
  memory: 16GiB
  network-rate: 1.562Gbps
  disks:
  - name: xvda
    size: 150GiB
    medium: gp3
    system: true
  boot:
    median: 90s
    sigma: 0.35
  fails: 0.5/y
  repair:
    median: 10m
    sigma: 0.9
  source: '[E]'
- name: m5
  role: control-plane
  zone: eu-west-1b
  address: 10.22.2.11
  public-address: true
  instance-type: m6i.xlarge
  cores: 4
  memory: 16GiB
  network-rate: 1.562Gbps
  disks:
  - name: xvda
    size: 150GiB
    medium: gp3
    system: true
  boot:
    median: 90s
    sigma: 0.35
  fails: 0.5/y
  repair:
    median: 10m
    sigma: 0.9
  source: '[E]'
- name: w1
  role: worker
  site: rack-7
  address: 10.41.0.11
  nat: true
  cores: 32
  memory: 512GiB
  network-rate: 10Gbps
  disks:
  - name: sda
    size: 240GB
    medium: ssd
    system: true
  - name: nvme0n1
    size: 4TB
    medium: nvme
    endurance: 7PB
  boot:
    median: 4m
    sigma: 0.4
  fails: 0.08/y
  repair:
    median: 8h
    sigma: 1.0
  source: '[E]'
- name: w2
  role: worker
  site: rack-7
  address: 10.41.0.12
  nat: true
  cores: 32
  memory: 512GiB
  network-rate: 10Gbps
  disks:
  - name: sda
    size: 240GB
    medium: ssd
    system: true
  - name: nvme0n1
    size: 4TB
    medium: nvme
    endurance: 7PB
  boot:
    median: 4m
    sigma: 0.4
  fails: 0.08/y
  repair:
    median: 8h
    sigma: 1.0
  source: '[E]'
- name: w3
  role: worker
  site: rack-7
  address: 10.41.0.13
  nat: true
  cores: 16
  memory: 128GiB
  network-rate: 10Gbps
  disks:
  - name: sda
    size: 240GB
    medium: ssd
    system: true
  - name: nvme0n1
    size: 4TB
    medium: nvme
    endurance: 7PB
  boot:
    median: 4m
    sigma: 0.4
  fails: 0.08/y
  repair:
    median: 8h
    sigma: 1.0
  source: '[E]'
- name: w4
  role: worker
  site: rack-7
  address: 10.41.0.14
  nat: true
  cores: 16
  memory: 128GiB
  network-rate: 10Gbps
  disks:
  - name: sda
    size: 240GB
    medium: ssd
    system: true
  - name: nvme0n1
    size: 8TB
    medium: nvme
    endurance: 7PB
  boot:
    median: 4m
    sigma: 0.4
  fails: 0.08/y
  repair:
    median: 8h
    sigma: 1.0
  source: '[E]'
- name: w5
  role: worker
  site: rack-7
  address: 10.41.0.15
  nat: true
  cores: 8
  memory: 64GiB
  network-rate: 10Gbps
  disks:
  - name: sda
    size: 240GB
    medium: ssd
    system: true
  - name: nvme0n1
    size: 1TB
    medium: nvme
    endurance: 7PB
  boot:
    median: 4m
    sigma: 0.4
  fails: 0.08/y
  repair:
    median: 8h
    sigma: 1.0
  source: '[E]'
- name: w6
  role: worker
  site: rack-7
  address: 10.41.0.16
  nat: true
  cores: 8
  memory: 64GiB
  network-rate: 10Gbps
  disks:
  - name: sda
    size: 240GB
    medium: ssd
    system: true
  - name: nvme0n1
    size: 1TB
    medium: nvme
    endurance: 7PB
  boot:
    median: 4m
    sigma: 0.4
  fails: 0.08/y
  repair:
    median: 8h
    sigma: 1.0
  source: '[E]'
links:
- between:
  - eu-central-1a
  - eu-central-1b
  latency:
    median: 0.4ms
    sigma: 0.35
  bandwidth: 5Gbps
  fails: 0.02/y
  repair:
    median: 10m
    sigma: 1.0
  source: '[E]'
- between:
  - eu-central-1a
  - eu-central-1c
  latency:
    median: 0.4ms
    sigma: 0.35
  bandwidth: 5Gbps
  fails: 0.02/y
  repair:
    median: 10m
    sigma: 1.0
  source: '[E]'
- between:
  - eu-central-1b
  - eu-central-1c
  latency:
    median: 0.4ms
    sigma: 0.35
  bandwidth: 5Gbps
  fails: 0.02/y
  repair:
    median: 10m
    sigma: 1.0
  source: '[E]'
- between:
  - eu-west-1a
  - eu-west-1b
  latency:
    median: 0.4ms
    sigma: 0.35
  bandwidth: 5Gbps
  fails: 0.02/y
  repair:
    median: 10m
    sigma: 1.0
  source: '[E]'
- between:
  - eu-central-1
  - eu-west-1
  latency:
    median: 10ms
    sigma: 0.2
  bandwidth: 5Gbps
  fails: 0.2/y
  repair:
    median: 10m
    sigma: 1.0
  source: '[E]'
- between:
  - eu-central-1
  - rack-7
  latency:
    median: 4ms
    sigma: 0.2
  bandwidth: 1Gbps
  fails: 3/y
  repair:
    median: 30m
    sigma: 1.2
  source: '[E]'
- between:
  - eu-west-1
  - rack-7
  latency:
    median: 12ms
    sigma: 0.2
  bandwidth: 1Gbps
  fails: 3/y
  repair:
    median: 30m
    sigma: 1.2
  source: '[E]'
- between:
  - rack-7
  - rack-7
  latency:
    median: 0.05ms
    sigma: 0.3
  bandwidth: 10Gbps
  fails: 0.05/y
  repair:
    median: 20m
    sigma: 1.5
  source: '[E]'
overlay:
  name: kubespan
  mtu: 1420
  discovery: discovery
discovery:
  name: discovery
  endpoint: https://discovery.talos.dev/
  fails: 1/y
  repair:
    median: 30m
    sigma: 1.0
  source: '[E]'
orchestrator:
  name: omni
  endpoint: https://mine.omni.siderolabs.io
  hosted: saas
  fails: 2/y
  repair:
    median: 45m
    sigma: 0.9
  source: '[E]'
raft-groups:
- name: etcd
  engine: etcd
  voters:
  - m1
  - m2
  - m3
  - m4
  - m5
  heartbeat: 100ms
  election: 1s
- name: vault
  engine: hashicorp
  voters:
  - w3
  - w5
  - w6
services:
- name: kubernetes-api
  role: api
  members:
  - m1
  - m2
  - m3
  - m4
  - m5
  needs:
  - etcd
- name: controller-manager
  role: controller
  members:
  - m1
  - m2
  - m3
  - m4
  - m5
  needs:
  - kubernetes-api
- name: scheduler
  role: controller
  members:
  - m1
  - m2
  - m3
  - m4
  - m5
  needs:
  - kubernetes-api
- name: mesh
  role: mesh
  members:
  - kubespan
- name: management
  role: management
  members:
  - omni
workloads:
- name: secrets
  role: vault
  group: vault
  replicas: 3
  machines:
  - w3
  - w5
  - w6
  storage: 10GiB
  seal: shamir
  cores: 0.5
  memory: 1GiB
- name: sol
  role: solana
  replicas: 2
  machines:
  - w1
  - w2
  storage: 2TiB
  cores: 16
  memory: 384GiB
- name: ethereum
  role: ethereum
  machines:
  - w3
  storage: 2TiB
  cores: 6
  memory: 48GiB
- name: tron
  role: tron
  machines:
  - w4
  storage: 4TiB
  cores: 12
  memory: 40GiB
