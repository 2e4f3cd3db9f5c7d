asg-around-etcd:
  - {groups: {masters: null}}
  - {groups: {masters: {provision: true}}, accepted-risks: [{rule: asg-around-etcd, reason: We are paged.}]}
shared-fate-vault-etcd:
  - machines:
      vault-1: &node {role: worker, zone: zone-a, address: 10.20.1.21, public-address: true, cores: 4, memory: 16GiB}
      vault-2: {<<: *node, zone: zone-b, address: 10.20.2.21}
      vault-3: {<<: *node, zone: zone-c, address: 10.20.3.21}
    raft-groups: {vault: {voters: [vault-1, vault-2, vault-3]}}
etcd-edge-to-workers: [{drawn: [{source: region, target: hall, label: "Kubernetes API, kubelet"}]}]
single-voter: [&three {raft-groups: {etcd: {voters: &masters [master-1, master-2, master-3]}}}]
even-voters: [*three]
too-many-voters:
  - raft-groups: {etcd: {voters: [master-1, master-2, master-3, master-4, master-5]}}
    machines: {master-6: &worker {role: worker}, master-7: *worker, master-8: *worker, master-9: *worker}
quorum-in-one-zone: [{machines: {master-2: {zone: zone-b, address: 10.20.2.11}}}]
etcd-voter-on-worker:
  - machines: &voters-only {worker-1: {role: control-plane}, master-3: *worker} # the example's master-3 has no vote
  - *three
etcd-over-slow-link:
  - *three
  - {raft-groups: {etcd: {heartbeat: 160ms, election: 1600ms}}, machines: *voters-only}
quorum-in-one-site:
  - {<<: *three, machines: {worker-1: *worker, worker-2: *worker}}
  - sites: {barn: {network: 10.41.0.0/24}}
    machines: {master-3: {zone: null, site: barn, address: 10.41.0.11, disks: {xvda: {medium: ssd}}}}
    links: {to-barn: {between: [region, barn], latency: 4ms}, hall-to-barn: {between: [hall, barn], latency: 4ms}}
control-plane-without-vote:
  - {raft-groups: {etcd: {voters: [master-1, master-2, master-3, master-4]}}}
  - {machines: {master-4: *worker}}
quorum-on-one-host: [{hosts: {pve-2: {}}, machines: {master-2: {host: pve-2}}}]
etcd-quota: [{raft-groups: {etcd: {quota: 8GiB}}}]
raft-without-pre-vote: [{raft-groups: {etcd: {prevote: true}}}]
shamir-seal-needs-people: [{workloads: {vault-server: {seal: awskms}}}]
kms-seal-outside-ec2: [{workloads: {vault-server: {seal: shamir}}}]
vault-pods-unprotected: Probes and the update strategy are not in the spec; bring-up sets them.
vault-voters-elsewhere: [{raft-groups: {vault: {voters: *masters}}}]
vault-audit-device-alone: [{workloads: {vault-server: {audit-devices: [file, file], audit-storage: 2GiB}}}]
vault-without-snapshots:
  - {workloads: {vault-server: {snapshot-every: 6h, snapshot-storage: 4GiB}}}
  - {accepted-risks: [{rule: vault-without-snapshots, reason: A CronJob takes them.}]}
autopilot-removes-too-soon: [{raft-groups: {vault: {dead-server-after: 24h}}}]
etcd-without-backups: [{raft-groups: {etcd: {backup-every: 6h}}}, {orchestrator: {backup-every: 1h}}]
omni-kms-reboot: [{orchestrator: {disk-encryption: false}}]
omni-is-the-only-door: Break-glass credentials are kept outside the spec.
discovery-embedded: [{discovery: {within: null}}]
discovery-down-reboot: [{discovery: {}, overlay: {discovery: discovery}}]
kubernetes-talos-mismatch:
  - {versions: {kubernetes: v1.35.0}}
  - {versions: {talos: v1.13.9}}
untested-version: [{accepted-risks: [{rule: untested-version, reason: We rehearsed it.}]}]
etcd-too-old: [{versions: {etcd: null}}]
talos-lacks-security-fixes: [{versions: {talos: v1.14.8}}]
firewall-blocks-omni-tunnel: [{versions: {talos: v1.14.8}}]
omni-asks-through-masters: [{versions: {omni: v1.7.0}}]
