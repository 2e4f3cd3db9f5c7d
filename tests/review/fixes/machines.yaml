machine-overcommitted: [{machines: {worker-1: {memory: 128GiB}}}]
hardly-ever-up: [{machines: {worker-1: {repair: 3h}}}]
below-talos-minimum: [{machines: {master-1: {memory: 4GiB, cores: 4}}}]
solana-sysctls:
  - machines: {worker-1: {sysctls: [net.core.rmem_max=134217728, net.core.wmem_max=134217728, vm.max_map_count=1000000]}}
time-server-alone:
  - {networks: {time-servers: [0.pool.ntp.org, 1.pool.ntp.org, 2.pool.ntp.org, 3.pool.ntp.org]}}
  - {networks: {time-servers: null}}
instance-smaller-than-stated:
  - {machines: {master-1: {cores: 4, memory: 16GiB}}}
  - {machines: {master-1: &larger {instance-type: m6i.2xlarge}, master-2: *larger, master-3: *larger}}
ec2-outside-aws: [{machines: {worker-1: {instance-type: null}}}]
node-not-ready: [{machines: {master-1: {not-ready: null}}}]
import-incomplete: [{machines: {master-1: {gaps: []}}}]
not-judged: It lists what the review does not cover, and is no fault of the design.
host-overcommitted:
  - {machines: {worker-1: {memory: 40GiB}, worker-2: {memory: 40GiB}}}
  - {hosts: {pve-2: {}}, machines: {worker-2: {host: pve-2}}}
etcd-disk-too-slow: [{machines: {master-1: {disks: {xvda: {medium: io2, iops: 3000, fsync: null}}}}}]
etcd-disk-too-few-iops: [{machines: {master-1: {disks: {xvda: {iops: 3000}}}}}]
etcd-shares-its-disk:
  - {workloads: {tron: {machines: [worker-1]}}}
disk-too-small:
  - {machines: {worker-1: {disks: {nvme0n1: {size: 4TB}}}}}
  - {workloads: {ethereum: {storage: 500GB}}}
disk-endurance-unknown: [{machines: {worker-1: {disks: {nvme1n1: {endurance: 7PB}}}}}]
disk-too-slow:
  - {machines: {worker-1: {disks: {nvme0n1: {medium: nvme}}}}}
  - {machines: {worker-1: {disks: {nvme0n1: {iops: 1000}}}}}
network-too-slow: [{machines: {worker-1: {network-rate: 5Mbps}}}]
requirements-unreadable: [{requirements: []}]
