# Three control-plane nodes in three zones and two workers in a data centre. This design passes every review rule.
# The other examples in this directory are patches to it.
meshlab: v1
name: small
versions: {talos: v1.14.9}
networks: {pods: 10.244.0.0/16, services: 10.96.0.0/16, operators: [10.50.0.0/24], endpoint: "https://k8s.small.example:6443", pod-mtu: 1370}
sites:
  - name: region
    place: aws-region
    region: eu-west-1
    network: 10.20.0.0/16
    zones:
      - {name: zone-a, subnet: 10.20.1.0/24}
      - {name: zone-b, subnet: 10.20.2.0/24}
      - {name: zone-c, subnet: 10.20.3.0/24}
  - {name: hall, network: 10.40.0.0/24}
machines:
  - &master
    name: master-1
    role: control-plane
    zone: zone-a
    address: 10.20.1.11
    public-address: true
    cores: 4
    memory: 16GiB
    disks: [{name: xvda, size: 100GiB, medium: gp3, system: true}]
  - {<<: *master, name: master-2, zone: zone-b, address: 10.20.2.11}
  - {<<: *master, name: master-3, zone: zone-c, address: 10.20.3.11}
  - &worker
    name: worker-1
    role: worker
    site: hall
    address: 10.40.0.11
    nat: true
    cores: 16
    memory: 64GiB
    disks: [{name: sda, size: 480GB, medium: ssd, system: true}, {name: nvme0n1, size: 4TB, endurance: 7PB}]
  - {<<: *worker, name: worker-2, address: 10.40.0.12}
links:
  - {name: between-zones, between: [region, region], latency: 0.4ms}
  - {name: in-hall, between: [hall, hall], latency: 0.05ms}
  - {name: uplink, between: [region, hall], latency: 4ms}
overlay: {discovery: discovery}
discovery: {}
raft-groups:
  - {name: etcd, engine: etcd, backup-every: 6h, voters: [master-1, master-2, master-3]}
services:
  - {name: kubernetes-api, members: [master-1, master-2, master-3], needs: [etcd]}
workloads: []
groups: []
load-balancers: []
applications: []
firewalls:
  - name: around-masters
    machines: [master-1, master-2, master-3]
    rules: [{protocol: udp, ports: 51820, sources: [0.0.0.0/0]}, {protocol: tcp, ports: 6443, sources: [around-masters, 10.50.0.0/24]}]
  - name: around-workers
    machines: [worker-1, worker-2]
    rules: [{protocol: udp, ports: 51820, sources: [0.0.0.0/0]}]
