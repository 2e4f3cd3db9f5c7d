"""Classify the boxes of an imported diagram that are not machines, such as load balancers or people.

`ASSIGNABLE_KINDS` lists the kinds that a user can assign by hand, as in `--as lb=load-balancer`.
"""

import re
from collections.abc import Sequence
from typing import Any

from meshlab.importers.mermaid import Node, Subgraph
from meshlab.model import profiles

ASSIGNABLE_KINDS = {
    "control-plane": "a control-plane node",
    "worker": "a worker",
    "load-balancer": "a load balancer; its arrows point to its targets",
    "omni": "Omni",
    "discovery": "the discovery service",
    "overlay": "KubeSpan",
    "service": "a service that is not modelled",
    "nothing": "left out",
}
OVERLAY = re.compile(r"kubespan|wireguard|\boverlay\b", re.IGNORECASE)
_KINDS: tuple[tuple[str, re.Pattern[str]], ...] = (
    ("omni", re.compile(r"\bomni\b", re.IGNORECASE)),
    (
        "managed",
        re.compile(
            r"\b(?:eks|gke|aks|managed|hosted)\b.{0,30}\b(?:control[- ]?plane|masters?)\b"
            r"|\b(?:control[- ]?plane|masters?)\b.{0,30}\b(?:eks|gke|aks|managed|hosted)\b",
            re.IGNORECASE | re.DOTALL,
        ),
    ),
    (
        "load-balancer",
        re.compile(
            r"load[- ]?balanc\w*|\b[neac]?lb\b|haproxy|\bvip\b|virtual ip|kube-?vip|keepalived|metallb",
            re.IGNORECASE,
        ),
    ),
    ("discovery", re.compile(r"discovery", re.IGNORECASE)),
    ("overlay", OVERLAY),
    (
        "people",
        re.compile(
            r"\b(?:users?|operators?|admins?|administrators?|developers?|devs?|clients?|customers?|people|engineers?|"
            r"teams?|browser|laptop|workstation)\b",
            re.IGNORECASE,
        ),
    ),
    (
        "bastion",
        re.compile(
            r"\bbastion\b|\bjump ?(?:host|box|server)\b|\blighthouse\b|\bvpn (?:gateway|server|hub)\b",
            re.IGNORECASE,
        ),
    ),
    (
        "hypervisor",
        re.compile(r"\bproxmox\b|\bpve\d*\b|\besxi\b|hypervisor|\bhyper-v\b|\bvcenter\b", re.IGNORECASE),
    ),
)
SKIP_REASONS = {
    "managed": "a provider-managed control plane is not modelled",
    "people": "people are not modelled",
    "bastion": "a bastion host is not a cluster node",
    "hypervisor": "hypervisors are not modelled, only their virtual machines",
    "service": "excluded with `--as`",
    "nothing": "excluded with `--as`",
}
NODE_SOFTWARE = re.compile(
    r"(?<![\w-])(?:k3s|microk8s|rke2?|k0s|kubeadm|kubelet|talos)(?![\w-])", re.IGNORECASE
)
"""Software that identifies its enclosing frame as a cluster node."""
_BALANCERS: tuple[tuple[Any, re.Pattern[str]], ...] = (
    ("vip", re.compile(r"\bvip\b|virtual ip|kube-?vip|keepalived|metallb", re.IGNORECASE)),
    ("haproxy", re.compile(r"haproxy", re.IGNORECASE)),
    ("aws-nlb", re.compile(r"\bnlb\b|network load balancer", re.IGNORECASE)),
    ("dns", re.compile(r"\bdns\b|round robin", re.IGNORECASE)),
)
BLOCKCHAIN_PATTERNS = {
    name: re.compile(profiles.PROFILES[name].mentions, re.IGNORECASE) for name in profiles.CHAINS
}
CLUSTER = re.compile(
    r"\b(?:cluster|kubernetes|k8s|k3s|eks|aks|gke|rke2?|microk8s|openshift|okd)\b", re.IGNORECASE
)
"""Titles of boxes that represent a whole cluster."""
VAULT = re.compile(r"\bvault\b|openbao", re.IGNORECASE)
ETCD = re.compile(r"\betcd\b", re.IGNORECASE)
ETCD_HOST = re.compile(r"\s*etcd[-_ ]?(?:node|server|host|vm)?[-_ ]?\d+\b", re.IGNORECASE)
"""Names of dedicated etcd hosts."""
SYSTEM_SOFTWARE = re.compile(
    r"kube-?(?:api-?server|scheduler|controller|proxy|let)|kubelet|api[- ]?server|scheduler|controller[- ]manager|"
    r"kubernetes api|containerd|\bcri-?o\b|docker(?! ?hub)|talos|k3s|microk8s|rke2?\b|"
    r"\bcni\b|cilium|flannel|calico|core-?dns|\bapid\b|trustd|kubeprism",
    re.IGNORECASE,
)
"""Standard cluster software, which needs no entry in the spec."""


def describe_external_etcd(hosts: Sequence[str], where: str) -> str:
    """Return the note that etcd is assumed to run on the control plane, although the design has dedicated hosts."""
    return f"voters: {where} has separate etcd hosts ({', '.join(hosts[:5])}); assuming etcd runs on the control plane"


def classify_box(box: Node | Subgraph) -> str:
    """Return the kind of a non-machine box, or an empty string if it is unrecognised."""
    title = f"{box.label.split(chr(10))[0]} {box.id}"
    texts = {"people": title, "hypervisor": title}
    full_text = f"{box.label} {box.id}"
    return next((kind for kind, pattern in _KINDS if pattern.search(texts.get(kind, full_text))), "")


def classify_load_balancer(label: str) -> Any:
    """Return the `LoadBalancer` technology that a label suggests."""
    return next((technology for technology, pattern in _BALANCERS if pattern.search(label)), "other")


def find_blockchains(text: str) -> tuple[str, ...]:
    """Return the blockchains mentioned in a text."""
    return tuple(chain for chain, pattern in BLOCKCHAIN_PATTERNS.items() if pattern.search(text))
