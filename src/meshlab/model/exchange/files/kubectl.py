"""Imports what a running cluster tells: `kubectl get nodes,pods,pv -A -o json`, in one file or in several.

Fields are those of the core/v1 API (Kubernetes v1.36): Node, Pod, PersistentVolume, and the List that kubectl makes of
them. Environment, arguments, annotations and mounted secrets of pods are not read, but for two address ranges that the
static pods of the control plane are started with.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Literal

from meshlab.model import components as c
from meshlab.model.errors import InputError
from meshlab.model.exchange.files.places import place_by_labels
from meshlab.model.exchange.files.pods import cni_of, quantity, ranges_of, workloads
from meshlab.model.exchange.files.shapes import mapping, mappings, texts
from meshlab.model.exchange.files.shapes import text as text_of
from meshlab.model.exchange.files.texts import address_of, name_of, range_of
from meshlab.model.exchange.stated import Part, Stated
from meshlab.model.reading import parse_json_documents
from meshlab.model.units import size

_KINDS = ("Node", "Pod", "PersistentVolume")
_KIND = re.compile(r'"kind":\s*"(?:List|(?:Node|Pod|PersistentVolume)(?:List)?)"')
_HINT = "create the file with `kubectl get nodes,pods,pv -A -o json > cluster.json`"
_CONTROL_PLANE = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master")
_TALOS = re.compile(r"Talos \((v\d+\.\d+\.\d+\S*)\)")
_USUAL = tuple(0.48e12 * 2**i for i in range(8))
"""Sizes that NVMe disks are sold in: 480 GB to 61.44 TB."""
_FULL = 0.8
"""How far a disk is filled that is no trouble yet."""
_VERSION = re.compile(r"v\d+\.\d+\.\d+")


class Kubectl:
    """Nodes with their sizes, and what runs on them."""

    name = "nodes, pods and volumes from `kubectl get -o json`"

    def recognises(self, file: str, text: str) -> bool:
        """By the kinds of the objects, and the API's version beside them."""
        return text.lstrip()[:1] == "{" and '"apiVersion"' in text and bool(_KIND.search(text))

    def read(self, text: str, file: str, said_as: Mapping[str, str]) -> Stated:
        """Gives the machines, versions, and workloads.

        Raises
        ------
        InputError
            No node, pod or volume is in it.
        """
        found: dict[str, list[dict[str, Any]]] = {name: [] for name in _KINDS}
        others: set[str] = set()
        for data in map(mapping, parse_json_documents(text, file, _HINT)):
            kind = str(data.get("kind", "")).removesuffix("List")
            for one in mappings(data.get("items", [data])):
                if name_of(text_of(mapping(one.get("metadata")).get("name"))):
                    own = str(one.get("kind") or kind)
                    found.get(own, []).append(one)
                    others |= {own} - set(_KINDS)
        if not any(found.values()):
            raise InputError.single(file, "no nodes, pods or volumes found", _HINT, 1)
        return _stated(found, Path(file).name, sorted(others))


def _stated(found: Mapping[str, list[dict[str, Any]]], file: str, others: list[str]) -> Stated:
    nodes, pods, volumes = (found[kind] for kind in _KINDS)
    left_out = [f"{file}: objects of kind {name_of(kind)}" for kind in others]
    parts: list[Part] = []
    versions: dict[str, str] = {}
    for node in nodes:
        parts += _node(node, file, volumes, left_out)
        info = mapping(mapping(node.get("status")).get("nodeInfo"))
        if kubelet := _VERSION.match(str(info.get("kubeletVersion"))):
            versions.setdefault("kubernetes", kubelet[0])
        if talos := _TALOS.search(str(info.get("osImage"))):
            versions.setdefault("talos", talos[1])
    if cni := cni_of(pods):
        versions["cni"] = cni
    strange = bool(nodes) and "talos" not in versions and all(_system(node) for node in nodes)
    first = [node for node in nodes if _is_first(node)]
    settings = {"allow_scheduling": not any(_tainted(node) for node in first)} if first else {}
    networks = {key: text for key, value in ranges_of(pods).items() if (text := range_of(value))}
    if pods and not any(mapping(pod.get("metadata")).get("namespace") == "kube-system" for pod in pods):
        left_out.append(f"{file}: kube-system pods are missing; export with `kubectl get pods -A`")
    return Stated(
        (*parts, *workloads(pods, volumes, file)),
        versions,
        networks,
        settings,
        frozenset({c.Overlay, c.Discovery}) if strange else frozenset(),
        left_out=tuple(left_out),
        places=dict.fromkeys((*versions, *networks, *settings, "overlay", "discovery"), file),
    )


def _system(node: dict[str, Any]) -> str:
    """What runs on the machine: "Talos (v1.13.2)", "Ubuntu 24.04.1 LTS". KubeSpan is Talos' own."""
    return str(mapping(mapping(node.get("status")).get("nodeInfo")).get("osImage") or "")


def _node(node: dict[str, Any], file: str, volumes: list[dict[str, Any]], left_out: list[str]) -> list[Part]:
    metadata, spec, status = (mapping(node.get(key)) for key in ("metadata", "spec", "status"))
    name = str(metadata.get("name", ""))
    where = f"{file}: node {name_of(name)}"
    labels = {str(key): str(value) for key, value in mapping(metadata.get("labels")).items()}
    provider, _, instance = str(spec.get("providerID") or "").partition("://")
    at, places = place_by_labels(labels, where, provider)
    addresses: dict[str, list[str]] = {}
    for one in mappings(status.get("addresses")):
        addresses.setdefault(str(one.get("type")), []).append(str(one.get("address")))
    internal, external = (
        [one for one in map(address_of, addresses.get(kind, [])) if one]
        for kind in ("InternalIP", "ExternalIP")
    )
    capacity = mapping(status.get("capacity"))
    said: dict[str, Any] = {"role": "control-plane" if _is_first(node) else "worker", **at}
    if internal:
        said["address"] = internal[0]
    if internal[1:]:
        said["other_addresses"] = tuple(internal[1:])
    if external:
        said["public_address"] = True
    if kind := labels.get("node.kubernetes.io/instance-type", ""):
        said["instance_type"] = kind
    if cores := quantity(capacity.get("cpu")):
        said["cores"] = max(1, int(cores))
    if memory := quantity(capacity.get("memory")):
        said["memory"] = memory
    system_size = quantity(capacity.get("ephemeral-storage"))
    disks, doubts = _disks(name, system_size, volumes, "gp3" if provider == "aws" else "ssd")
    if disks:
        said["disks"] = disks
    system = _system(node)
    if system and not _TALOS.search(system):
        left_out.append(f"{where}: the OS is not Talos; modelled as a Talos node")
    ids = {
        "uuid": str(mapping(status.get("nodeInfo")).get("systemUUID") or ""),
        "instance": instance.rpartition("/")[2] if provider == "aws" else "",
        "hostname": next(iter(addresses.get("InternalDNS", addresses.get("Hostname", []))), ""),
        "address": next(iter(external), ""),
    }
    known = {key: value for key, value in ids.items() if value}
    return [*places, Part(c.Machine, name_of(name), said, where, doubts, known)]


def _disks(
    node: str, system: float, volumes: list[dict[str, Any]], medium: Literal["gp3", "ssd"]
) -> tuple[tuple[c.Disk, ...], tuple[str, ...]]:
    """The disks of a node as far as they show, and what is assumed of them: one holds all its local volumes."""
    local = 0.0
    for volume in volumes:
        spec = mapping(volume.get("spec"))
        if "local" in spec and node in nodes_of(spec):
            local += quantity(mapping(spec.get("capacity")).get("storage"))
    disks: tuple[c.Disk, ...] = (c.Disk("system", system, medium, system=True),) if system else ()
    doubts = ("disks: Kubernetes reports only the system partition's size, not the disk type",)
    if local:
        large = next((one for one in _USUAL if one >= local / _FULL), local / _FULL)
        disks += (c.Disk("local-volumes", large),)
        doubts = (
            f"disks: the node has {size(local)} of local volumes on unknown disks; assuming one disk of "
            f"{size(large)}, the next standard size",
        )
    return disks, doubts if disks else ()


def nodes_of(spec: Mapping[str, Any]) -> set[str]:
    """The nodes that a volume's affinity names."""
    terms = mappings(mapping(mapping(spec.get("nodeAffinity")).get("required")).get("nodeSelectorTerms"))
    wanted = (one for term in terms for one in mappings(term.get("matchExpressions")))
    return {
        value
        for one in wanted
        if one.get("key") == "kubernetes.io/hostname"
        for value in texts(one.get("values"))
    }


def _is_first(node: Mapping[str, Any]) -> bool:
    labels = mapping(mapping(node.get("metadata")).get("labels"))
    return any(label in labels for label in _CONTROL_PLANE)


def _tainted(node: Mapping[str, Any]) -> bool:
    """Whether ordinary pods are kept off a machine of the control plane."""
    taints = mappings(mapping(node.get("spec")).get("taints"))
    return any(t.get("key") in _CONTROL_PLANE and t.get("effect") != "PreferNoSchedule" for t in taints)
