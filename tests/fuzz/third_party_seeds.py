"""Fuzzer seeds in other tools' formats, such as talconfig, Terraform and support bundles."""

from __future__ import annotations

import json

_LABELS = {"topology.kubernetes.io/zone": "eu-north-1a", "node-role.kubernetes.io/control-plane": ""}
_NODE = {
    "apiVersion": "v1",
    "kind": "Node",
    "metadata": {"name": "master-1", "labels": _LABELS},
    "spec": {"providerID": "aws:///eu-north-1a/i-0abc", "podCIDR": "10.244.0.0/24"},
    "status": {
        "capacity": {"cpu": "4", "memory": "16384Mi", "ephemeral-storage": "100Gi"},
        "addresses": [{"type": "InternalIP", "address": "10.8.0.11"}],
        "nodeInfo": {"kubeletVersion": "v1.36.1", "osImage": "Talos (v1.13.2)"},
    },
}
_POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {
        "name": "geth-0",
        "namespace": "chains",
        "ownerReferences": [{"kind": "StatefulSet", "name": "geth"}],
    },
    "spec": {
        "nodeName": "master-1",
        "containers": [
            {
                "image": "ethereum/client-go:v1.16",
                "resources": {"requests": {"cpu": "500m", "memory": "8Gi"}},
            }
        ],
    },
}
_INSTANCE = {
    "address": "aws_instance.master[0]",
    "mode": "managed",
    "type": "aws_instance",
    "name": "master",
    "index": 0,
    "values": {
        "id": "i-0",
        "instance_type": "m7i.large",
        "availability_zone": "eu-north-1a",
        "private_ip": "10.8.0.11",
        "subnet_id": "subnet-1",
        "tags": {"Name": "master-1"},
        "root_block_device": [{"volume_size": 100, "volume_type": "gp3", "iops": 3000}],
    },
}
_SUBNET = {
    "address": "aws_subnet.a",
    "mode": "managed",
    "type": "aws_subnet",
    "name": "a",
    "values": {"id": "subnet-1", "cidr_block": "10.8.0.0/24", "availability_zone": "eu-north-1a"},
}
_CHANGE = {
    key: _INSTANCE[key] for key in ("address", "mode", "type", "name", "index")
} | {"change": {"actions": ["create"], "after": _INSTANCE["values"]}}  # fmt: skip
_RESOURCES = {"root_module": {"resources": [_SUBNET, _INSTANCE]}}

THIRD_PARTY_SEEDS: dict[str, tuple[str, str, tuple[str, ...]]] = {
    "talconfig": (
        "talconfig.yaml",
        "block",
        (
            """\
clusterName: reef
talosVersion: v1.13.2
kubernetesVersion: v1.36.1
endpoint: https://10.7.0.5:6443
clusterPodNets: [10.244.0.0/16]
cniConfig: {name: none}
patches:
  - |-
    machine: {network: {kubespan: {enabled: true}}}
nodes:
  - hostname: coral
    ipAddress: 10.7.0.11, 10.9.0.11
    controlPlane: true
    installDisk: /dev/sda
    nodeLabels: {topology.kubernetes.io/region: hall}
    networkInterfaces:
      - interface: eth0
        addresses: [10.7.0.11/24]
        vip: {ip: 10.7.0.5}
        vlans: [{vlanId: 7, addresses: [10.9.0.11/24]}]
    ingressFirewall:
      defaultAction: block
      rules:
        - name: api
          portSelector: {ports: [6443, 50000-50001], protocol: tcp}
          ingress: [{subnet: 10.7.0.0/24}]
  - hostname: kelp
    ipAddress: 10.7.0.12
    userVolumes: [{name: chain, provisioning: {minSize: 100GB, maxSize: 2TB}}]
worker:
  patches: [{machine: {sysctls: {net.core.rmem_max: 7500000}}}]
""",
        ),
    ),
    "topf": (
        "topf.yaml",
        "block",
        (
            """\
clusterName: reef
clusterEndpoint: https://10.7.0.5:6443
talosVersion: 1.12.4
kubernetesVersion: 1.35.2
data: {pods: 10.70.0.0/16}
nodes:
  - {host: coral, ip: 10.7.0.11, role: control-plane}
  - {host: kelp, ip: 10.7.0.12, role: worker, data: {rack: west}}
""",
        ),
    ),
    "cluster-api": (
        "cluster.yaml",
        "block",
        (
            """\
apiVersion: cluster.x-k8s.io/v1beta1
kind: Cluster
metadata: {name: "${NAME:=reef}"}
spec: {clusterNetwork: {pods: {cidrBlocks: ["${PODS:=10.60.0.0/16}"]}}}
---
apiVersion: controlplane.cluster.x-k8s.io/v1alpha3
kind: TalosControlPlane
metadata: {name: first}
spec:
  version: v1.35.2
  replicas: ${MASTERS:=3}
  infrastructureTemplate: {kind: AWSMachineTemplate, name: large}
  controlPlaneConfig:
    controlplane: {strategicPatches: ["machine: {network: {kubespan: {enabled: true}}}"]}
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta2
kind: AWSMachineTemplate
metadata: {name: large}
spec: {template: {spec: {instanceType: m7i.large, rootVolume: {size: 80, type: gp3}}}}
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: MachineDeployment
metadata: {name: pool}
spec: {replicas: 2, template: {spec: {infrastructureRef: {kind: AWSMachineTemplate, name: large}}}}
""",
        ),
    ),
    "terraform": (
        "main.tf",
        "text",
        (
            """\
provider "aws" { region = local.region }
locals {
  region = "eu-north-1"
  pools  = { master = 3, worker = var.workers }   # how many of each
  zones  = [for letter in ["a", "b", "c"] : "${local.region}${letter}"]
}
variable "workers" { default = 2 }
resource "aws_subnet" "one" {
  for_each          = toset(local.zones)
  availability_zone = each.key
  cidr_block        = cidrsubnet("10.8.0.0/16", 8, index(local.zones, each.key))
}
resource "aws_instance" "master" {
  count         = local.pools.master
  instance_type = var.workers > 5 ? "m7i.xlarge" : "m7i.large"
  subnet_id     = aws_subnet.one[local.zones[count.index]].id
  tags          = { Name = format("%s-%02d", "master", count.index + 1) }
  user_data     = <<-EOT
    %{ for zone in local.zones ~}
    ${zone}
    %{ endfor ~}
  EOT
}
""",
        ),
    ),
    "terraform-json": (
        "state.json",
        "json",
        (
            json.dumps(
                {"format_version": "1.0", "terraform_version": "1.13.1", "values": _RESOURCES}, indent=1
            ),
            json.dumps(
                {
                    "format_version": "1.2",
                    "terraform_version": "1.13.1",
                    "planned_values": _RESOURCES,
                    "resource_changes": [_CHANGE],
                },
                indent=1,
            ),
        ),
    ),
    "kubectl": (
        "cluster.json",
        "json",
        (json.dumps({"apiVersion": "v1", "kind": "List", "items": [_NODE, _POD]}, indent=1),),
    ),
    "plantuml": (
        "design.puml",
        "text",
        (
            """\
@startuml
!include <C4/C4_Container>
cloud "AWS eu-west-3" {
  node "master-1\\n10.4.0.11" as m1 #white {
    [etcd]
  }
  Node(m2, "master-2", "m7i.large")
  node m3 [
    master-3
    ----
    m7i.large
  ]
}
frame "Rack in Oslo" as oslo {
  rectangle "worker-1" as w1 <<worker>>
}
note left of m1
  worker-9 { was here
end note
m1 <-[#red]-> w1 : 18 ms
@enduml
""",
        ),
    ),
    "bundle": (
        "support.zip",
        "text",
        (
            """\
{"level":"warn","ts":"2026-11-28T03:12:01.120Z","msg":"apply request took too long","took":"1.5s"}
{"level":"info","ts":"2026-11-28T03:12:04.000Z","logger":"raft","msg":"8e9e became leader at term 4"}
I1128 03:12:05.123456       1 leaderelection.go:250] attempting to acquire leader lease kube-system/kube-scheduler...
E1128 03:12:09.000001    1234 kubelet_node_status.go:540] "Error updating node status" err="i/o timeout"
2026-11-28T03:12:10.512Z [WARN]  core: leadership lost, stopping active operation
10.7.0.11: user: warning: [2026-11-28T03:12:11.2Z]: [talos] service[etcd](Failed): Health check failed
Nov 28 03:12:12 kelp kernel: [ 1234.567890] Out of memory: Killed process 4242 (geth) total-vm:9000000kB
NAME       STATUS     ROLES           AGE   VERSION
coral      NotReady   control-plane   12d   v1.36.1
kelp       Ready      <none>          12d   v1.36.1
""",
        ),
    ),
}
"""The file name, syntax and valid documents of each format."""
