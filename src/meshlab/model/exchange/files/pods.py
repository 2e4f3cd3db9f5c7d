"""What pods say of a design: chain nodes and Vault as workloads, the rest as applications, each controller once."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from meshlab.model import units
from meshlab.model.components import Application, Workload
from meshlab.model.exchange.files.shapes import mapping, mappings, text, texts
from meshlab.model.exchange.files.texts import name_of
from meshlab.model.exchange.stated import Part

_ROLES = (
    ("vault", re.compile(r"(?:^|/)(?:vault|vault-enterprise|openbao)$")),
    ("solana", re.compile(r"solana|(?:^|/)agave|jito-solana|firedancer")),
    ("ethereum", re.compile(r"(?:^|/)(?:client-go|geth|reth|op-reth|nethermind|besu|erigon)$")),
    ("tron", re.compile(r"(?:^|/)(?:java-tron|tron-node)$")),
)
"""The images of nodes of a chain (for Ethereum its execution clients), and of Vault's and OpenBao's servers."""
_CNIS = {"cilium": "cilium", "calico-node": "calico", "kube-flannel": "flannel", "kube-flannel-ds": "flannel"}
_KEEPER = re.compile(r"/keeper\.sh \w+ 1 \d+ \d+ (\d{1,9}) ")
"""How the Vault pods that meshlab makes say how often they save a snapshot."""
_FLAGS = {"--cluster-cidr": "pods", "--service-cluster-ip-range": "services"}


@dataclass
class _Pods:
    """The pods of one controller."""

    namespace: str
    name: str
    images: tuple[str, ...]
    nodes: list[str] = field(default_factory=list)
    cores: dict[str, float] = field(default_factory=dict)
    memory: dict[str, float] = field(default_factory=dict)
    volumes: dict[str, float] = field(default_factory=dict)
    snapshot_every: float = 0.0
    local: bool = False


def workloads(pods: list[dict[str, Any]], volumes: list[dict[str, Any]], file: str) -> list[Part]:
    """Gives what runs, without what every node runs: daemons, static pods, and what has ended.

    Of an application `cores` and `memory` are the most that its pods ask of one machine.
    """
    claimed = dict(_claims(volumes))
    found: dict[tuple[str, str], _Pods] = {}
    for pod in pods:
        owner = _owner(pod)
        node = mapping(pod.get("spec")).get("nodeName")
        if not owner or not node or mapping(pod.get("status")).get("phase") in ("Succeeded", "Failed"):
            continue
        group = found.setdefault(owner, _Pods(*owner, images=tuple(_images(pod))))
        _add(group, pod, str(node), claimed)
    names = [group.name for group in found.values()]
    return [
        _part(group, group.name if names.count(group.name) == 1 else f"{group.namespace}-{group.name}", file)
        for group in found.values()
    ]


def _add(
    group: _Pods, pod: Mapping[str, Any], node: str, claimed: Mapping[tuple[str, str], tuple[float, bool]]
) -> None:
    group.nodes.append(name_of(node))
    spec = mapping(pod.get("spec"))
    for container in mappings(spec.get("containers")):
        asked = mapping(mapping(container.get("resources")).get("requests"))
        group.cores[node] = group.cores.get(node, 0.0) + quantity(asked.get("cpu"))
        group.memory[node] = group.memory.get(node, 0.0) + quantity(asked.get("memory"))
        if keeper := _KEEPER.search(" ".join(texts(container.get("command")))):
            group.snapshot_every = float(keeper[1])
    for volume in mappings(spec.get("volumes")):
        claim, name = (
            text(mapping(volume.get("persistentVolumeClaim")).get("claimName")),
            text(volume.get("name")),
        )
        if (group.namespace, claim) in claimed:
            size, local = claimed[group.namespace, claim]
            group.volumes[name] = max(group.volumes.get(name, 0.0), size)
            group.local = group.local or local


def _part(group: _Pods, name: str, file: str) -> Part:
    where = f"{file}: pods of {name_of(group.namespace)}/{name_of(group.name)}"
    role, image = next(
        (
            (role, image)
            for role, pattern in _ROLES
            for image in group.images
            if pattern.search(_repository(image))
        ),
        ("", group.images[0] if group.images else ""),
    )
    volumes, kept = dict(group.volumes), {}
    if role == "vault":
        kept["audit_storage"] = volumes.pop("audit", 0.0)  # as the vendors' Helm charts call it, too
        if group.snapshot_every >= 60 and volumes.get("snapshots"):
            kept |= {"snapshot_storage": volumes.pop("snapshots"), "snapshot_every": group.snapshot_every}
    said: dict[str, Any] = {"image": image, "replicas": len(group.nodes)}
    said |= {
        key: value
        for key, value in (
            ("cores", round(max(group.cores.values(), default=0.0), 3)),
            ("memory", max(group.memory.values(), default=0.0)),
            ("storage", sum(volumes.values())),
            *kept.items(),
        )
        if value
    }
    if not role:
        machines = tuple(dict.fromkeys(group.nodes))
        return Part(Application, name_of(name), {**said, "machines": machines}, where)
    said |= {"role": role, "machines": tuple(group.nodes)}
    if any(group.volumes.values()):
        said["volume"] = "local" if group.local else "network"
    return Part(Workload, "vault-server" if role == "vault" else name_of(name), said, where)


def _owner(pod: Mapping[str, Any]) -> tuple[str, str] | None:
    """Namespace and name of what keeps a pod running; None for daemons, static pods and jobs."""
    metadata = mapping(pod.get("metadata"))
    namespace = str(metadata.get("namespace", "default"))
    owner = next(iter(mappings(metadata.get("ownerReferences"))), {})
    kind, name = owner.get("kind"), str(owner.get("name") or metadata.get("name") or "")
    if kind in ("DaemonSet", "Node", "Job") or not name_of(name):
        return None
    if kind == "ReplicaSet":
        name = name.removesuffix(f"-{mapping(metadata.get('labels')).get('pod-template-hash', '')}")
    return namespace, name


def _images(pod: Mapping[str, Any]) -> Iterator[str]:
    """The images of a pod, without that of Vault's agent, which is put into the pods of others."""
    for container in mappings(mapping(pod.get("spec")).get("containers")):
        if not text(container.get("name")).startswith("vault-agent"):
            yield text(container.get("image")).partition("@")[0]


def _repository(image: str) -> str:
    """An image without its tag."""
    path, slash, last = image.rpartition("/")
    return f"{path}{slash}{last.partition(':')[0]}"


def _claims(volumes: list[dict[str, Any]]) -> Iterator[tuple[tuple[str, str], tuple[float, bool]]]:
    """Of each claim the size of its volume, and whether that is a disk of one machine."""
    for volume in volumes:
        spec = mapping(volume.get("spec"))
        claim = mapping(spec.get("claimRef"))
        size = quantity(mapping(spec.get("capacity")).get("storage"))
        yield (
            (str(claim.get("namespace")), str(claim.get("name"))),
            (size, "local" in spec or "hostPath" in spec),
        )


def cni_of(pods: list[dict[str, Any]]) -> str:
    """Gives the CNI by the daemons that it runs on every node; nothing where none is known."""
    owners = (
        text(one.get("name"))
        for pod in pods
        for one in mappings(mapping(pod.get("metadata")).get("ownerReferences"))
    )
    return next((_CNIS[name] for name in owners if name in _CNIS), "")


def ranges_of(pods: list[dict[str, Any]]) -> dict[str, str]:
    """Gives the ranges of pods and services, which the control plane's own pods are started with."""
    found: dict[str, str] = {}
    for pod in pods:
        if not str(mapping(pod.get("metadata")).get("name", "")).startswith(
            ("kube-controller-manager", "kube-apiserver")
        ):
            continue
        for container in mappings(mapping(pod.get("spec")).get("containers")):
            for argument in (*texts(container.get("command")), *texts(container.get("args"))):
                flag, _, value = argument.partition("=")
                if flag in _FLAGS:
                    found.setdefault(_FLAGS[flag], value.partition(",")[0])
    return found


def quantity(value: Any) -> float:
    """Return a resource amount; 0 if it is missing, negative or invalid."""
    return max(units.quantity(value) or 0.0, 0.0)
