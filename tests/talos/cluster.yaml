# Three virtual machines for `make test-talos`. Copy this file and set your addresses, disks and versions.
meshlab: v1
name: rehearsal
versions: {talos: v1.13.9, kubernetes: v1.36.3, cni: flannel}

sites:
  - {name: lab, place: datacentre, network: 10.77.0.0/24}

machines:
  - &cp
    name: cp-1
    role: control-plane
    site: lab
    address: 10.77.0.11
    cores: 2
    memory: 4GiB
    disks: [{name: vda, size: 20GiB, medium: ssd, system: true}, {name: nvme0n1, size: 8GiB}]
  - {<<: *cp, name: cp-2, address: 10.77.0.12}
  # Without a data disk, user volumes share the install disk.
  - {<<: *cp, name: cp-3, address: 10.77.0.13, disks: [{name: vda, size: 20GiB, medium: ssd, system: true}]}

links:
  - {between: [lab, lab], latency: 0.2ms, bandwidth: 1Gbps}

overlay: {name: kubespan, discovery: discovery}
discovery: {name: discovery}

raft-groups:
  - {name: etcd, engine: etcd, voters: &control-plane [cp-1, cp-2, cp-3]}
  - {name: vault, engine: hashicorp, voters: *control-plane}

# Its storage becomes two user volumes on each machine. The pods run only with FULL=1.
workloads:
  - {name: vault-server, role: vault, group: vault, replicas: 3, machines: *control-plane, storage: 1GiB, audit-storage: 512MiB, seal: shamir, image: "openbao/openbao:2.7.2", cores: 0.25, memory: 256MiB}
accepted-risks:
  - {rule: mtu-pod-overlay, reason: The rehearsal is for Talos 1.13.}
  - {rule: no-backups, reason: The cluster is disposable.}
