# Cilium without kube-proxy. Render its manifests to cilium-manifests.yaml in this folder first; see docs/patches.md.
meshlab: v1
name: cilium-lab
versions: {talos: v1.14.9, kubernetes: v1.35.12, cni: cilium}
sites: [{name: rack, network: 10.40.1.0/24}]

machines:
  - name: master-1
    role: control-plane
    site: rack
    address: 10.40.1.11
    disks: &disks [{name: sda, size: 480GB, medium: ssd, system: true}]
  - {name: worker-1, role: worker, site: rack, address: 10.40.1.21, disks: *disks}

groups:
  - name: control-plane-nodes
    machines: [master-1]
    patches:
      - cluster:
          proxy: {disabled: true}
          inlineManifests:
            - {name: cilium, contents: "@cilium-manifests.yaml"}

links: [{between: [rack, rack], latency: 0.1ms, bandwidth: 10Gbps}]
raft-groups: [{name: etcd, engine: etcd, voters: [master-1]}]
services: [{name: kubernetes-api, members: [master-1], needs: [etcd]}]
