shamir-seal-needs-people:
  warning:
    raft-groups: &group {vault: {engine: hashicorp, voters: [master-1, master-2, master-3]}}
    workloads: {vault-server: &pods {role: vault, group: vault, replicas: 3, machines: [master-1, master-2, master-3], seal: shamir}}
  sound: &unsealed
    raft-groups: *group
    workloads: {vault-server: {<<: *pods, seal: awskms}}
kms-seal-outside-ec2:
  warning:
    raft-groups: {vault: {engine: hashicorp, voters: [worker-1]}}
    workloads: {vault-server: {role: vault, group: vault, machines: [worker-1], seal: awskms}}
  sound: *unsealed
vault-pods-unprotected:
  info: *unsealed
vault-voters-elsewhere:
  error:
    raft-groups: {vault: {engine: hashicorp, voters: [worker-1, worker-2]}}
    workloads: {vault-server: *pods}
  sound: *unsealed
vault-audit-device-alone:
  warning:
    raft-groups: *group
    workloads: {vault-server: {<<: *pods, audit-devices: [file]}}
  sound:
    raft-groups: *group
    workloads: {vault-server: {<<: *pods, audit-devices: [file, socket]}}
vault-without-snapshots:
  warning: *unsealed
  sound:
    raft-groups: *group
    workloads: {vault-server: {<<: *pods, snapshot-every: 6h, snapshot-storage: 4GiB}}
autopilot-removes-too-soon:
  warning: {raft-groups: {vault: {engine: hashicorp, voters: [master-1, master-2, master-3], dead-server-after: 1m}}}
  sound: {raft-groups: {vault: {engine: hashicorp, voters: [master-1, master-2, master-3], dead-server-after: 24h}}}
