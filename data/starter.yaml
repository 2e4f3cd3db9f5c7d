# Your cluster: edit this file, then check it with `meshlab review cluster.yaml`.
# It starts as three control-plane nodes on EC2 and two bare-metal workers, joined by KubeSpan and managed by Omni.
# It runs Vault and four sample applications. All numbers are estimates: replace them with your own.
# For more keys, see `meshlab show reference --format yaml`.
meshlab: v1
name: starter
versions: {talos: v1.14.9, kubernetes: v1.36.8, cni: flannel}

networks:
  endpoint: https://kubernetes.starter.internal:6443
  operators: [10.50.0.0/24]  # where kubectl and talosctl connect from; the firewalls open the APIs to it

# `fails` is a failure rate. `repair` is the time to recover: fixed (2h) or lognormal ({median: 2h, sigma: 1}).
# `<<: *zone` copies the entry marked `&zone`; the keys beside it override the copy.
sites:
  - name: cloud
    place: aws-region
    region: us-east-1
    network: 10.21.0.0/16
    fails: 0.02/y
    repair: {median: 4h, sigma: 0.8}
    source: "meshlab estimate [E]"
    zones:
      - &zone {name: us-east-1a, subnet: 10.21.1.0/24, fails: 0.1/y, repair: {median: 98m, sigma: 0.9}, source: "meshlab estimate [E]"}
      - {<<: *zone, name: us-east-1b, subnet: 10.21.2.0/24}
      - {<<: *zone, name: us-east-1c, subnet: 10.21.3.0/24}
  - {name: on-prem, place: datacentre, network: 10.41.0.0/24, fails: 0.3/y, repair: {median: 2h, sigma: 1}, source: "meshlab estimate [E]"}

machines:
  - &cp
    name: cp-1
    role: control-plane
    zone: us-east-1a
    address: 10.21.1.11
    public-address: true  # workers behind NAT need an endpoint to connect to
    elastic-ip: true
    instance-type: m6i.2xlarge  # Talos recommends 4 cores, and Vault 2 more
    cores: 8
    memory: 32GiB
    disks: [{name: xvda, size: 100GiB, medium: gp3, iops: 3500, throughput: 175MiB, system: true}]
    fails: 0.5/y
    repair: {median: 10m, sigma: 0.9}
    source: "meshlab estimate [E]"
  - {<<: *cp, name: cp-2, zone: us-east-1b, address: 10.21.2.11}
  - {<<: *cp, name: cp-3, zone: us-east-1c, address: 10.21.3.11}
  - &worker
    name: worker-1
    role: worker
    site: on-prem
    address: 10.41.0.11
    nat: true
    cores: 16
    memory: 64GiB
    monthly-cost: 150  # USD; prices the fix when capacity runs out
    disks: [{name: sda, size: 480GB, medium: ssd, system: true}, {name: nvme0n1, size: 2TB}]
    fails: 0.08/y
    repair: {median: 8h, sigma: 1}
    source: "meshlab estimate [E]"
  - {<<: *worker, name: worker-2, address: 10.41.0.12}

# Latency is one way. A link from a site to itself is its internal network.
links:
  - &az {between: [us-east-1a, us-east-1b], latency: 0.4ms, bandwidth: 5Gbps, fails: 0.02/y, repair: 15m, source: "meshlab estimate [E]"}
  - {<<: *az, between: [us-east-1a, us-east-1c]}
  - {<<: *az, between: [us-east-1b, us-east-1c]}
  - {between: [on-prem, on-prem], latency: 0.05ms, bandwidth: 10Gbps, fails: 0.05/y, repair: 1h, source: "meshlab estimate [E]"}
  - {between: [cloud, on-prem], latency: {median: 4ms, sigma: 0.2}, bandwidth: 1Gbps, fails: 3/y, repair: 1h, source: "meshlab estimate [E]"}

overlay: {name: kubespan, discovery: discovery}
discovery: {name: discovery, fails: 1/y, repair: 50m, source: "meshlab estimate [E]"}
# Omni restores etcd only from its own backups. Give it a store for them (Settings > Backups).
orchestrator: {name: omni, endpoint: "https://omni.example.com", backup-every: 1h, fails: 2/y, repair: 1h, source: "meshlab estimate [E]"}

# Availability is reported for these.
raft-groups:
  - {name: etcd, engine: etcd, voters: &control-plane [cp-1, cp-2, cp-3]}
  - {name: vault, engine: hashicorp, voters: *control-plane}
services:
  - {name: kubernetes-api, role: api, members: *control-plane, needs: [etcd]}
  - {name: controller-manager, role: controller, members: *control-plane, needs: [kubernetes-api]}
  - {name: scheduler, role: controller, members: *control-plane, needs: [kubernetes-api]}
  - {name: mesh, role: mesh, members: [kubespan]}
  - {name: management, role: management, members: [omni]}

# A bring-up deploys the workloads that have a `role`.
workloads:
  - name: vault-server
    role: vault
    group: vault
    replicas: 3
    machines: *control-plane
    image: "openbao/openbao:2.7.4"
    seal: awskms  # a restarted pod unseals itself; outside EC2, use shamir, as --only workloads does
    cores: 2
    memory: 8GiB
    storage: 10GiB
    audit-storage: 2GiB
    snapshot-storage: 4GiB
    snapshot-every: 6h

# Sample applications, with their requests per pod. A bring-up does not deploy them, so `status` and
# `drift` report them as missing. To read your own, use `meshlab init DIR --from-cluster`.
applications:
  - {name: web, replicas: 4, cores: 0.5, memory: 2GiB, needs: [api]}
  - {name: api, replicas: 4, cores: 1, memory: 6GiB, needs: [db]}
  - {name: jobs, replicas: 2, cores: 1, memory: 4GiB, needs: [db]}
  - {name: db, controller: statefulset, replicas: 2, machines: [worker-1, worker-2], cores: 2, memory: 12GiB, storage: 500GiB}

# Sample growth of the requests; `low` and `high` give the uncertainty. `workload: "*"` would cover all workloads.
growth:
  - &growth {workload: web, quantity: memory-growth, low: 15, value: 25, high: 35, unit: "%/year"}
  - {<<: *growth, workload: api}
  - {<<: *growth, workload: jobs}
  - {<<: *growth, workload: db}

# Inbound rules: a security group on EC2, and the Talos ingress firewall on bare metal. A plan adds the rules for
# `operators`, pods and the peers of chain nodes. Add a rule for any other port that you expose.
firewalls:
  - name: cp-firewall
    machines: *control-plane
    rules:
      - {protocol: udp, ports: 51820, sources: [0.0.0.0/0], reason: KubeSpan}
      - {protocol: tcp, ports: 6443, sources: [cp-firewall], reason: Kubernetes API}
      - {protocol: tcp, ports: 50001, sources: [cp-firewall, on-prem], reason: trustd}
      - {protocol: tcp, ports: 2379-2380, sources: [cp-firewall], reason: etcd}
      - {protocol: tcp, ports: 10250, sources: [cp-firewall], reason: kubelet}
      - {protocol: udp, ports: 4789, sources: [cp-firewall], reason: VXLAN}
  - name: worker-firewall
    machines: [worker-1, worker-2]
    rules:
      - {protocol: udp, ports: 51820, sources: [0.0.0.0/0], reason: KubeSpan}

# A new real cluster needs your bucket for Vault's backups. Omni has a store of its own for etcd's.
# backups: {url: s3://BUCKET/PREFIX, region: REGION}

# Trade-offs of this design; decide on them before production. Without its entry, each is a warning in `meshlab review`.
accepted-risks:
  - {rule: shared-fate-vault-etcd, reason: Dedicated nodes for Vault would need three more instances.}
