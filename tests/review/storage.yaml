etcd-disk-too-slow:
  warning: {machines: {master-1: {disks: {xvda: {fsync: {median: 8ms, sigma: 0.5}}}}}}
single-replica-local-disk:
  warning: &chain {workloads: {ethereum: {role: ethereum, machines: [worker-1], storage: 2TB}}}
  sound: {workloads: {ethereum: {role: ethereum, replicas: 2, machines: [worker-1, worker-2], storage: 2TB}}}
disk-too-small:
  error:
    <<: *chain
    machines: {worker-1: {disks: {nvme0n1: {size: 1TB}}}}
  sound: *chain
volume-size-unstated:
  warning: {workloads: {ethereum: {role: ethereum, machines: [worker-1]}}}
  sound: *chain
disk-endurance-unknown:
  warning:
    <<: *chain
    machines: {worker-1: {disks: {nvme0n1: null, nvme1n1: {size: 4TB}}}}
  sound: *chain
etcd-shares-its-disk:
  warning: {workloads: {tron: {role: tron, machines: [master-1], storage: 50GB}}}
  sound: {workloads: {tron: {role: tron, machines: [worker-1], storage: 50GB}}}
etcd-disk-too-few-iops:
  warning: {machines: {master-1: {disks: {xvda: {medium: io2, iops: 100}}}}}
  sound: {machines: {master-1: {disks: {xvda: {medium: io2, iops: 1000}}}}}
etcd-quota:
  warning: {raft-groups: {etcd: {quota: 16GiB}}}
  sound: {raft-groups: {etcd: {quota: 8GiB}}}
grace-too-short:
  warning: {workloads: {ethereum: {role: ethereum, machines: [worker-1], grace-period: 30s}}}
  sound: {workloads: {ethereum: {role: ethereum, machines: [worker-1], grace-period: 5m}}}
