"""The sample cluster "amber" in the formats of Omni, Talos, talhelper, Terraform and kubectl.

It has three control-plane nodes in eu-central-1 and two on-premises workers. The data is synthetic and follows
the documented formats. `CANARY` replaces keys and tokens, so that tests can detect leaks.
"""

from __future__ import annotations

import json
from typing import Any

CANARY = "cAnArY0123456789"
ZONES = ("eu-central-1a", "eu-central-1b", "eu-central-1c")

TEMPLATE = f"""kind: Cluster
name: amber
kubernetes: {{version: v1.36.1}}
talos: {{version: v1.13.2}}
features:
  diskEncryption: true
  enableWorkloadProxy: true
patches:
  - name: mesh
    inline:
      apiVersion: v1alpha1
      kind: KubeSpanConfig
      enabled: true
      mtu: 1380
      filters: {{endpoints: [0.0.0.0/0, "!10.0.0.0/8"]}}
---
kind: ControlPlane
machines:
  - 0e0f52a8-0000-4000-8000-000000000001
  - 0e0f52a8-0000-4000-8000-000000000002
  - 0e0f52a8-0000-4000-8000-000000000003
---
kind: Workers
name: chains
machineClass: {{name: big-iron, size: 2}}
patches:
  - name: registry
    inline: |
      machine:
        registries: {{config: {{mirror.example: {{auth: {{password: {CANARY}}}}}}}}}
        sysctls: {{vm.max_map_count: "1000000"}}
---
kind: Machine
name: 0e0f52a8-0000-4000-8000-000000000001
install: {{disk: /dev/xvda}}
"""

SINGLE_DOCUMENT_CONFIG = f"""version: v1alpha1
machine:
  type: controlplane
  token: {CANARY}
  ca: {{crt: {CANARY}, key: {CANARY}}}
  certSANs: [10.30.1.11]
  kubelet:
    image: ghcr.io/siderolabs/kubelet:v1.35.4
    nodeIP: {{validSubnets: [10.30.0.0/16]}}
  network:
    hostname: amber-1
    kubespan: {{enabled: true, allowDownPeerBypass: true}}
    interfaces:
      - interface: eth0
        addresses: [192.168.9.4/24]
        vip: {{ip: 10.30.1.5, hcloud: {{apiToken: {CANARY}}}}}
      - interface: eth1
        addresses: [10.30.1.11/24]
  install: {{disk: /dev/nvme0n1, image: "factory.talos.dev/installer/376567988ad3:v1.12.4"}}
  time: {{servers: [time.example], bootTimeout: 2m}}
cluster:
  id: {CANARY}
  secret: {CANARY}
  controlPlane: {{endpoint: "https://admin:{CANARY}@10.30.1.5:6443/?token={CANARY}"}}
  clusterName: amber
  allowSchedulingOnControlPlanes: true
  network:
    cni: {{name: custom, urls: [https://example.org/cilium.yaml]}}
    podSubnets: [10.80.0.0/16]
    serviceSubnets: [10.81.0.0/20]
  apiServer: {{certSANs: [k8s.amber.example]}}
  etcd: {{ca: {{key: {CANARY}}}, advertisedSubnets: [10.30.0.0/16]}}
"""

MULTI_DOCUMENT_CONFIG = f"""version: v1alpha1
machine: {{type: controlplane, token: {CANARY}, ca: {{crt: {CANARY}, key: {CANARY}}}}}
cluster:
  token: {CANARY}
  etcd: {{ca: {{key: {CANARY}}}, advertisedSubnets: [10.30.0.0/16]}}
---
{{apiVersion: v1alpha1, kind: HostnameConfig, hostname: amber-1}}
---
{{apiVersion: v1alpha1, kind: DiscoveryIdentityConfig, clusterID: {CANARY}, clusterSecret: {CANARY}}}
---
{{apiVersion: v1alpha1, kind: KubeSpanConfig, enabled: true, allowDownPeerBypass: true}}
---
{{apiVersion: v1alpha1, kind: LinkConfig, name: eth0, addresses: [{{address: 192.168.9.4/24}}]}}
---
{{apiVersion: v1alpha1, kind: LinkConfig, name: eth1, addresses: [{{address: 10.30.1.11/24}}]}}
---
{{apiVersion: v1alpha1, kind: HCloudVIPConfig, name: 10.30.1.5, link: eth0, apiToken: {CANARY}}}
---
{{apiVersion: v1alpha1, kind: KubeClusterConfig, clusterName: amber, endpoint: "https://10.30.1.5:6443"}}
---
{{apiVersion: v1alpha1, kind: KubeNodeConfig, nodeIP: {{validSubnets: [10.30.0.0/16]}}, labels: {{}}}}
---
{{apiVersion: v1alpha1, kind: KubeNetworkConfig, podSubnets: [10.80.0.0/16], serviceSubnets: [10.81.0.0/20]}}
---
{{apiVersion: v1alpha1, kind: KubeletConfig, image: "ghcr.io/siderolabs/kubelet:v1.35.4"}}
---
{{apiVersion: v1alpha1, kind: KubeAPIServerConfig, certExtraSANs: [k8s.amber.example]}}
---
{{apiVersion: v1alpha1, kind: KubeServiceAccountConfig, issuer: {{privateKey: {CANARY}}}}}
---
{{apiVersion: v1alpha1, kind: UserVolumeConfig, name: chain, provisioning: {{minSize: 2TiB, maxSize: 4TiB}}}}
---
{{apiVersion: v1alpha1, kind: WatchdogTimerConfig, device: /dev/watchdog0}}
---
{{apiVersion: v1alpha1, kind: TimeSyncConfig, ntp: {{servers: [time.example]}}}}
"""

TALCONFIG = f"""clusterName: amber
talosVersion: ${{talosVersion}}
kubernetesVersion: v1.36.1
endpoint: https://k8s.amber.example:6443
clusterPodNets: [10.80.0.0/16]
clusterSvcNets: [10.81.0.0/20]
cniConfig: {{name: none}}
patches:
  - |-
    machine:
      network:
        kubespan:
          enabled: true
  - "@./env.yaml"
nodes:
  - hostname: hall-1
    ipAddress: 10.50.0.11
    controlPlane: false
    installDiskSelector: {{size: ">= 1TB"}}
    nodeLabels: {{topology.kubernetes.io/region: hall}}
    networkInterfaces:
      - interface: bond0
        addresses: [10.50.0.11/24]
        wireguard: {{privateKey: {CANARY}}}
  - hostname: hall-2
    ipAddress: "10.50.0.12, 10.51.0.12"
    controlPlane: false
    installDisk: /dev/sda
    nodeLabels: {{topology.kubernetes.io/region: hall}}
worker:
  schematic: {{customization: {{extraKernelArgs: [{CANARY}]}}}}
  ingressFirewall:
    defaultAction: block
    rules:
      - name: kubespan
        portSelector: {{ports: [51820], protocol: udp}}
        ingress: [{{subnet: 0.0.0.0/0}}]
"""


def make_resource(kind: str, name: str, values: dict[str, Any], index: int | None = None) -> dict[str, Any]:
    """A resource as `terraform show -json` prints it."""
    address = f"{kind}.{name}" + ("" if index is None else f"[{index}]")
    sensitive = {key: True for key, value in values.items() if value == CANARY}
    mode = {"address": address, "mode": "managed", "type": kind, "name": name}
    return {**mode, "values": values, "sensitive_values": sensitive}


def make_terraform_resources() -> list[dict[str, Any]]:
    """Return the control plane's AWS resources, including a VPC, a subnet per zone and the API's NLB."""
    rules = [
        {
            "protocol": "udp",
            "from_port": 51820,
            "to_port": 51820,
            "cidr_blocks": ["0.0.0.0/0"],
            "description": "mesh",
        },
        {
            "protocol": "tcp",
            "from_port": 6443,
            "to_port": 6443,
            "cidr_blocks": ["10.30.0.0/16"],
            "self": True,
        },
    ]
    resources = [
        make_resource("aws_vpc", "main", {"id": "vpc-1", "cidr_block": "10.30.0.0/16"}),
        make_resource("aws_security_group", "masters", {"id": "sg-1", "name": "masters", "ingress": rules}),
        make_resource("aws_lb", "api", {"arn": "lb-1", "name": "api", "load_balancer_type": "network"}),
        make_resource("aws_lb_target_group", "api", {"arn": "tg-1", "port": 6443, "target_type": "instance"}),
        make_resource(
            "aws_lb_listener",
            "api",
            {
                "arn": "ln-1",
                "load_balancer_arn": "lb-1",
                "port": 443,
                "default_action": [{"target_group_arn": "tg-1"}],
            },
        ),
        make_resource("aws_db_instance", "shop", {"id": "db-1", "password": CANARY}),
        make_resource("aws_instance", "bastion", {"id": "i-9", "tags": {"Name": "bastion"}}),
    ]
    for i, zone in enumerate(ZONES):
        net = {
            "id": f"subnet-{i}",
            "vpc_id": "vpc-1",
            "cidr_block": f"10.30.{i + 1}.0/24",
            "availability_zone": zone,
        }
        master = {
            "id": f"i-{i}",
            "tags": {"Name": f"master-{i + 1}"},
            "instance_type": "m6i.large",
            "subnet_id": f"subnet-{i}",
            "availability_zone": zone,
            "private_ip": f"10.30.{i + 1}.11",
            "public_ip": f"198.51.100.{i + 1}",
            "private_dns": f"ip-10-30-{i + 1}-11.eu-central-1.compute.internal",
            "vpc_security_group_ids": ["sg-1"],
            "user_data": CANARY,
            "root_block_device": [
                {"device_name": "/dev/xvda", "volume_size": 100, "volume_type": "gp3", "iops": 3000}
            ],
        }
        attachment = {"target_group_arn": "tg-1", "target_id": f"i-{i}", "port": 6443}
        resources += [
            make_resource("aws_subnet", "private", net, i),
            make_resource("aws_instance", "node", master, i),
            make_resource("aws_lb_target_group_attachment", "api", attachment, i),
        ]
    return resources


def render_terraform_state(resources: list[dict[str, Any]]) -> str:
    """A state as `terraform show -json` prints it."""
    module = {"root_module": {"resources": resources}}
    return json.dumps({"format_version": "1.0", "terraform_version": "1.13.0", "values": module})


def make_node(
    name: str, address: str, labels: dict[str, str], uuid: str = "", provider: str = ""
) -> dict[str, Any]:
    """A node as kubectl prints it."""
    size = {"cpu": "2", "memory": "7936Mi"} if provider else {"cpu": "16", "memory": "65536Mi"}
    status = {
        "capacity": {**size, "ephemeral-storage": "450Gi"},
        "addresses": [{"type": "InternalIP", "address": address}, {"type": "Hostname", "address": name}],
        "nodeInfo": {"kubeletVersion": "v1.36.1", "osImage": "Talos (v1.13.2)", "systemUUID": uuid},
    }
    is_control_plane = "node-role.kubernetes.io/control-plane" in labels
    taints = (
        [{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}] if is_control_plane else []
    )
    spec = {"providerID": provider, "taints": taints}
    return {"kind": "Node", "metadata": {"name": name, "labels": labels}, "spec": spec, "status": status}


def make_pod(
    name: str, owner: str, node_name: str, image: str, claim: str = "", **requests: str
) -> dict[str, Any]:
    """A pod as kubectl prints it; `owner` is kind and name of its controller."""
    kind, _, controller = owner.partition("/")
    container = {
        "image": image,
        "resources": {"requests": requests},
        "env": [{"name": "TOKEN", "value": CANARY}],
        "args": [f"--password={CANARY}", "--cluster-cidr=10.80.0.0/16"],
    }
    volumes = [{"persistentVolumeClaim": {"claimName": claim}}] if claim else []
    owners = [{"kind": kind, "name": controller}]
    metadata = {"name": name, "namespace": "kube-system", "ownerReferences": owners}
    spec = {"nodeName": node_name, "containers": [container], "volumes": volumes}
    return {"kind": "Pod", "metadata": metadata, "spec": spec, "status": {"phase": "Running"}}


def make_volume(claim: str, node_name: str, size: str) -> dict[str, Any]:
    """A local volume as kubectl prints it."""
    match = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node_name]}
    affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [match]}]}}
    claimed = {"namespace": "kube-system", "name": claim}
    spec = {
        "capacity": {"storage": size},
        "local": {"path": "/var/mnt"},
        "claimRef": claimed,
        "nodeAffinity": affinity,
    }
    return {"kind": "PersistentVolume", "metadata": {"name": f"pv-{claim}"}, "spec": spec}


def render_object_list(*items: dict[str, Any]) -> str:
    """Objects as `kubectl get -o json` prints them."""
    return json.dumps(
        {"apiVersion": "v1", "items": items, "kind": "List", "metadata": {"resourceVersion": ""}}, indent=4
    )


def render_cluster_objects() -> str:
    """Return all nodes, pods and volumes as kubectl JSON."""
    label_prefix = "topology.kubernetes.io/"
    items = []
    for i, zone in enumerate(ZONES):
        labels = {
            "node-role.kubernetes.io/control-plane": "",
            f"{label_prefix}region": zone[:-1],
            f"{label_prefix}zone": zone,
        }
        name = f"ip-10-30-{i + 1}-11.eu-central-1.compute.internal"
        uuid = f"0E0F52A8-0000-4000-8000-00000000000{i + 1}"
        items.append(make_node(name, f"10.30.{i + 1}.11", labels, uuid, f"aws:///{zone}/i-{i}"))
        items.append(
            make_pod(
                f"vault-{i}", "StatefulSet/vault", name, "openbao/openbao:2.7.2", f"vault-{i}", cpu="500m"
            )
        )
        items.append(make_volume(f"vault-{i}", name, "10Gi"))
    for i in (1, 2):
        items.append(make_node(f"hall-{i}", f"10.50.0.1{i}", {f"{label_prefix}region": "hall"}))
        items.append(
            make_pod(f"cilium-{i}", "DaemonSet/cilium", f"hall-{i}", "quay.io/cilium/cilium:v1.18.1")
        )
        items.append(
            make_pod(
                f"shop-{i}", "StatefulSet/shop", f"hall-{i}", "example.org/shop:1", cpu="2", memory="4Gi"
            )
        )
    items.append(
        make_pod(
            "geth-0",
            "StatefulSet/geth",
            "hall-1",
            "ethereum/client-go:v1.17.0",
            "geth-0",
            cpu="4",
            memory="32Gi",
        )
    )
    items.append(make_volume("geth-0", "hall-1", "3Ti"))
    items.append(
        make_pod("kube-controller-manager-1", "Node/master", "hall-1", "kube-controller-manager:v1.36.1")
    )
    return render_object_list(*items)
