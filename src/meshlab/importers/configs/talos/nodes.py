"""Convert nodes and their Talos settings to a partial spec, which holds only the values that the files specify."""

import ipaddress
from collections import ChainMap
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from meshlab.base.units import parse_kubernetes_quantity
from meshlab.importers.configs.normalize import (
    normalize_cidr,
    normalize_labels,
    normalize_name,
    without_empty,
)
from meshlab.importers.configs.places import PLATFORMS, place_by_labels
from meshlab.importers.configs.talos.documents import TalosSettings
from meshlab.importers.partial_spec import PartialComponent, PartialSpec, merge_duplicates
from meshlab.model import components as c
from meshlab.model.constraints import EFFECTS
from meshlab.model.scheduling.nodes import CONTROL_PLANE, get_reserved_amount

_DEFAULT_EVICTION_BYTES = 100 * 2.0**20


@dataclass(frozen=True)
class ConfiguredNode:
    """A machine and its Talos settings, with all patches applied.

    Without a `name` or hostname it uses `fallback_name`, and `unnamed_reason` explains why.
    """

    config: TalosSettings
    where: str
    name: str = ""
    fallback_name: str = ""
    unnamed_reason: str = ""
    ids: Mapping[str, str] = field(default_factory=dict)
    gaps: tuple[str, ...] = ()
    """Notes on assumed values, each in the form ``field: reason``."""
    extra_fields: Mapping[str, Any] = field(default_factory=dict)
    """Machine fields from outside the Talos config."""

    @property
    def spec_name(self) -> str:
        """The machine's name in the spec."""
        return normalize_name(self.name or self.config.hostname) or self.fallback_name


def build_partial_spec(
    shared: TalosSettings, nodes: Sequence[ConfiguredNode], extra_components: Sequence[PartialComponent] = ()
) -> PartialSpec:
    """Build a partial spec from the `shared` settings, the nodes and any additional components.

    Cluster-wide settings come from `shared` first, then from each node in order.
    """
    configs = [shared, *(node.config for node in nodes)]
    components = [*extra_components]
    for node in nodes:
        components += _build_machine(node)
    components += [*_build_vips(nodes), *_build_firewalls(nodes)]
    etcd_config = next((config for config in configs if config.etcd), None)
    if etcd_config:
        components.append(PartialComponent(c.RaftGroup, "etcd", etcd_config.etcd, etcd_config.places["etcd"]))
    kubespan_configs = [config for config in configs if config.kubespan]
    kubespan_known = any(config.kubespan is False or config.whole for config in configs)
    if kubespan_configs:
        last = kubespan_configs[-1]
        components.append(PartialComponent(c.Overlay, "kubespan", last.overlay, last.places["overlay"]))
    if endpoint := next((config.discovery for config in configs if config.discovery), ""):
        components.append(PartialComponent(c.Discovery, "discovery", {"endpoint": endpoint}))
    if omni := next((config.omni for config in configs if config.omni), ""):
        components.append(PartialComponent(c.Orchestrator, "omni", {"endpoint": omni}))
    absent = {c.Overlay, c.Discovery} if kubespan_known and not kubespan_configs else set()
    locations = dict(ChainMap(*(config.places for config in configs)))
    if nodes:
        locations.setdefault("overlay", nodes[0].where)
    return PartialSpec(
        tuple(component for component in components if component.kind not in absent),
        _merge_versions(configs),
        dict(ChainMap(*(config.networks for config in configs))),
        dict(ChainMap(*(config.settings for config in configs))),
        frozenset(absent),
        left_out=tuple(dict.fromkeys(line for config in configs for line in config.left_out)),
        field_locations=locations,
        name=normalize_name(next((config.name for config in configs if config.name), "")),
        ranges=tuple(dict.fromkeys(cidr for config in configs for cidr in config.ranges)),
        machine_configs=True,
    )


def _merge_versions(configs: Sequence[TalosSettings]) -> dict[str, Any]:
    """Merge the versions. ``cni: none`` yields to the CNI whose manifests a node's patches have."""
    versions = dict(ChainMap(*(config.versions for config in configs)))
    named = (cni for config in configs if (cni := config.versions.get("cni")) in ("cilium", "calico"))
    if versions.get("cni") in ("none", "other"):
        versions["cni"] = next(named, versions["cni"])
    return versions


def _build_machine(node: ConfiguredNode) -> list[PartialComponent]:
    config = node.config
    fields: dict[str, Any] = {"role": config.role} if config.role else {}
    addresses = _rank_addresses(config)
    if addresses:
        fields["address"] = addresses[0]
    if addresses[1:]:
        fields["other_addresses"] = tuple(addresses[1:])
    if config.reachable:
        fields["nat"] = False
    if config.sysctls:
        fields["sysctls"] = tuple(f"{key}={value}" for key, value in sorted(config.sysctls.items()))
    placement, places = place_by_labels(
        config.labels, node.where, PLATFORMS.get(config.platform, config.platform)
    )
    gaps = list(node.gaps)
    has_name = bool(node.name or config.hostname)
    if not has_name:
        gaps.append(f"name: {node.unnamed_reason}")
    disk, place = config.disk
    if disk:
        gaps.append(f"disks: {place} installs Talos on {disk} but gives no size")
    gaps += [f"disks: {request}" for request in config.volumes.values()]
    if config.role == "worker":
        gaps += [
            f"vip: {place} assigns virtual IP {address} to a worker; Talos allows this only on the control plane"
            for address, place in config.vips.items()
        ]
    fields |= {**build_scheduling_fields(config), **placement, **node.extra_fields}
    machine = PartialComponent(
        c.Machine, node.spec_name, fields, node.where, tuple(gaps), ids=node.ids, has_explicit_name=has_name
    )
    return [*places, machine]


def build_scheduling_fields(config: TalosSettings) -> dict[str, Any]:
    """Return the machine's labels, taints, pod limit and reserved resources, where they are set."""
    taints = []
    for key, taint_text in config.node_taints.items():
        value, _, effect = taint_text.rpartition(":")
        if effect in EFFECTS and key != CONTROL_PLANE and normalize_labels({key: value}):
            taints.append(f"{key}={value}".removesuffix("=") + f":{effect}")
    amounts = {
        key: amount
        for key, text in config.kubelet.items()
        if (amount := parse_kubernetes_quantity(text)) is not None
    }
    fields = {
        "labels": normalize_labels(config.labels),
        "taints": tuple(taints),
        "max_pods": int(amounts.get("max-pods", 0)),
    }
    default_machine = c.Machine(
        name="", site="", role="control-plane" if config.role == "control-plane" else "worker"
    )
    if amounts.keys() & {"system-reserved.cpu", "kube-reserved.cpu"}:
        system_reserved = amounts.get("system-reserved.cpu", get_reserved_amount(default_machine, "cores"))
        fields["reserved_cores"] = round(system_reserved + amounts.get("kube-reserved.cpu", 0.0), 3)
    if any(".memory" in key for key in amounts):
        system_reserved = amounts.get(
            "system-reserved.memory", get_reserved_amount(default_machine, "memory") - _DEFAULT_EVICTION_BYTES
        )
        eviction = amounts.get("eviction-hard.memory.available", _DEFAULT_EVICTION_BYTES)
        fields["reserved_memory"] = system_reserved + amounts.get("kube-reserved.memory", 0.0) + eviction
    return without_empty(fields)


def _rank_addresses(config: TalosSettings) -> list[str]:
    """Sort addresses with the node IP first: those in `validSubnets`, then private ones."""

    def rank(text: str) -> tuple[bool, bool]:
        address = ipaddress.ip_address(text)
        return not _matches_valid_subnets(address, config.node_ranges), address.is_global

    usable = [a for a in config.addresses if not ipaddress.ip_address(a).is_link_local]
    return sorted(usable, key=rank)


def _matches_valid_subnets(address: Any, ranges: Sequence[str]) -> bool:
    """Return whether `validSubnets` selects an address. A ``!`` prefix excludes a range."""
    is_selected = not ranges or all(text.startswith("!") for text in ranges)
    for text in ranges:
        cidr = normalize_cidr(text.removeprefix("!"))
        if cidr and address in ipaddress.ip_network(cidr):
            is_selected = not text.startswith("!")
    return is_selected


def _build_vips(nodes: Sequence[ConfiguredNode]) -> list[PartialComponent]:
    """Return the control plane's virtual IPs. Talos rejects them on workers."""
    components = [
        PartialComponent(
            c.LoadBalancer,
            normalize_name(f"vip-{address}"),
            {"technology": "vip", "address": address, "targets": (node.spec_name,)},
            where,
        )
        for node in nodes
        if node.config.role != "worker"
        for address, where in node.config.vips.items()
    ]
    return list(merge_duplicates(components))


def _build_firewalls(nodes: Sequence[ConfiguredNode]) -> list[PartialComponent]:
    """Return one ingress firewall for each set of machines with identical rules."""
    nodes_by_rules: dict[tuple[c.FirewallRule, ...], list[ConfiguredNode]] = {}
    for node in nodes:
        if node.config.blocks:
            rules = tuple(rule for rules in node.config.rules.values() for rule in rules)
            nodes_by_rules.setdefault(rules, []).append(node)
    return [
        PartialComponent(
            c.Firewall,
            normalize_name(f"ingress-{members[0].spec_name}"),
            {"machines": tuple(node.spec_name for node in members), "rules": rules},
            members[0].where,
        )
        for rules, members in nodes_by_rules.items()
    ]
