# For each rule: a patch that triggers an `error`, `warning` or `info`, and one that passes (`sound`).
# Without `sound`, the unpatched small design must pass.
asg-around-etcd:
  error: {groups: {masters: {technology: autoscaling-group, machines: [master-1, master-2, master-3]}}}
  sound: {groups: {workers: {technology: autoscaling-group, machines: [worker-1, worker-2]}}}
shared-fate-vault-etcd:
  warning: {raft-groups: {vault: {engine: hashicorp, voters: [master-1, master-2, master-3]}}}
  sound: {raft-groups: {vault: {engine: hashicorp, voters: [worker-1, worker-2]}}}
etcd-edge-to-workers:
  warning: {drawn: [{source: region, target: hall, label: etcd quorum}]}
  sound: {drawn: [{source: region, target: hall, label: Kubernetes API}]}
single-voter:
  error: {raft-groups: {etcd: {voters: [master-1]}}}
even-voters:
  warning: {raft-groups: {etcd: {voters: [master-1, master-2]}}}
too-many-voters:
  warning:
    machines: &six-more
      master-4: &more {role: control-plane, zone: zone-a, cores: 4, memory: 16GiB}
      master-5: *more
      master-6: *more
      master-7: *more
      master-8: *more
      master-9: *more
    raft-groups: {etcd: {voters: [master-1, master-2, master-3, master-4, master-5, master-6, master-7, master-8, master-9]}}
  sound:
    machines: *six-more
    raft-groups: {etcd: {voters: [master-1, master-2, master-3, master-4, master-5]}}
quorum-in-one-zone:
  warning: {machines: {master-2: {zone: zone-a, address: 10.20.1.12}}}
etcd-voter-on-worker:
  error: {raft-groups: {etcd: {voters: [master-1, master-2, worker-1]}}}
etcd-over-slow-link:
  error:
    links: {uplink: {latency: 80ms}}
    raft-groups: {etcd: {voters: [master-1, master-2, worker-1]}}
  sound:
    links: {uplink: {latency: 80ms}}
quorum-in-one-site:
  warning:
    machines:
      worker-1: &voter {role: control-plane}
      worker-2: *voter
    raft-groups: {etcd: {voters: [master-1, master-2, master-3, worker-1, worker-2]}}
  sound:
    sites: {barn: {network: 10.41.0.0/24}}
    machines: {worker-1: *voter, worker-2: {role: control-plane, site: barn, address: 10.41.0.12}}
    links: {to-barn: {between: [region, barn], latency: 4ms}, hall-to-barn: {between: [hall, barn], latency: 4ms}}
    raft-groups: {etcd: {voters: [master-1, worker-1, worker-2]}}
control-plane-without-vote:
  warning: {machines: {master-4: {role: control-plane, zone: zone-a}}}
  sound:
    machines: {master-4: {role: control-plane, zone: zone-a}}
    raft-groups: {etcd: {voters: [master-1, master-2, master-3, master-4]}}
