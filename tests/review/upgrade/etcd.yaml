etcd-members-that-come-back:
  to: talos=1.11
  versions: {kubernetes: v1.33.4}
  concerned: {versions: {talos: v1.10.8}}
  sound: {versions: {talos: v1.10.9}}
etcd-arguments-of-v2-gone:
  to: talos=1.11
  versions: {talos: v1.10.9, kubernetes: v1.33.4}
  concerned: {left-out: ["controlplane.yaml:80: cluster.etcd.extraArgs.enable-v2"]}
etcd-too-old-for-a-rolling-upgrade:
  to: talos=1.14
  concerned: {versions: {talos: v1.13.0}}
  sound: {versions: {talos: v1.13.1}}
etcd-experimental-arguments-gone:
  to: talos=1.14
  concerned: {left-out: ["patch.yaml:7: cluster.etcd.extraArgs.experimental-snapshot-catchup-entries"]}
  sound: {left-out: ["patch.yaml:7: cluster.etcd.extraArgs.snapshot-catchup-entries"]}
etcd-3-6-for-good:
  to: etcd=3.6
  versions: {etcd: 3.5.32}
  concerned: {}
  sound: {raft-groups: {etcd: null}, services: {kubernetes-api: {needs: []}}}
etcd-3-7-for-good:
  to: talos=1.14
  concerned: {}
  sound: {versions: {etcd: 3.6.14}}
