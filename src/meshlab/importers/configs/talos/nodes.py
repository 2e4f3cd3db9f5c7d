"""A cluster of machines, each with its Talos configuration, as what is stated of the design."""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from meshlab.importers.configs.normalize import labels_of, name_of
from meshlab.importers.configs.places import PLATFORMS, place_by_labels
from meshlab.importers.configs.talos.documents import Config
from meshlab.importers.partial_spec import Part, Stated
from meshlab.model import components as c
from meshlab.model.constraints import EFFECTS
from meshlab.model.scheduling.nodes import CONTROL_PLANE, reserved
from meshlab.model.units import quantity

_DEFAULT_EVICTION = 100 * 2.0**20


@dataclass(frozen=True)
class Node:
    """A machine: its configuration, all patches applied, and what else its file says of it.

    Without a `name` it is called by its hostname, else by `makeshift`, and `unnamed` says why.
    """

    config: Config
    where: str
    name: str = ""
    makeshift: str = ""
    unnamed: str = ""
    ids: Mapping[str, str] = field(default_factory=dict)
    doubts: tuple[str, ...] = ()
    said: Mapping[str, Any] = field(default_factory=dict)
    """What its file says of the machine beside its configuration."""

    @property
    def called(self) -> str:
        """What the spec calls it."""
        return name_of(self.name or self.config.hostname) or self.makeshift


def stated(shared: Config, nodes: Sequence[Node], parts: Sequence[Part] = ()) -> Stated:
    """Gives what machines and the configuration that they share state.

    Parameters
    ----------
    shared
        What is said of the cluster by the documents for all machines.
    nodes
        Its machines; what their configurations say of the whole cluster counts too, the first one's first.
    parts
        What the file says besides.
    """
    configs = [shared, *(node.config for node in nodes)]
    found = [*parts]
    for node in nodes:
        found += _machine(node)
    found += [*_vips(nodes), *_firewalls(nodes)]
    times = next((config for config in configs if config.etcd), None)
    if times:
        found.append(Part(c.RaftGroup, "etcd", times.etcd, times.places["etcd"]))
    spans = [config for config in configs if config.kubespan]
    settled = any(config.kubespan is False or config.whole for config in configs)
    if spans:
        found.append(Part(c.Overlay, "kubespan", spans[-1].overlay, spans[-1].places["overlay"]))
    if endpoint := next((config.discovery for config in configs if config.discovery), ""):
        found.append(Part(c.Discovery, "discovery", {"endpoint": endpoint}))
    if omni := next((config.omni for config in configs if config.omni), ""):
        found.append(Part(c.Orchestrator, "omni", {"endpoint": omni}))
    off = settled and not spans
    return Stated(
        tuple(part for part in found if not (off and part.kind in (c.Overlay, c.Discovery))),
        _first(config.versions for config in configs),
        _first(config.networks for config in configs),
        _first(config.settings for config in configs),
        frozenset({c.Overlay, c.Discovery}) if off else frozenset(),
        left_out=tuple(dict.fromkeys(line for config in configs for line in config.left_out)),
        places={"overlay": nodes[0].where, **_first(c.places for c in configs)} if nodes else shared.places,
        name=name_of(next((config.name for config in configs if config.name), "")),
        ranges=tuple(dict.fromkeys(one for config in configs for one in config.ranges)),
        machine_configs=True,
    )


def _first(said: Any) -> dict[str, Any]:
    """One map of several; what stands in an earlier one counts."""
    found: dict[str, Any] = {}
    for one in said:
        found = {**one, **found}
    return found


def _machine(node: Node) -> list[Part]:
    config = node.config
    said: dict[str, Any] = {"role": config.role} if config.role else {}
    known = _in_order(config)
    if known:
        said["address"] = known[0]
    if known[1:]:
        said["other_addresses"] = tuple(known[1:])
    if config.reachable:
        said["nat"] = False
    if config.sysctls:
        said["sysctls"] = tuple(f"{key}={value}" for key, value in sorted(config.sysctls.items()))
    at, places = place_by_labels(config.labels, node.where, PLATFORMS.get(config.platform, config.platform))
    doubts = list(node.doubts)
    named = bool(node.name or config.hostname)
    if not named:
        doubts.append(f"name: {node.unnamed}")
    disk, place = config.disk
    if disk:
        doubts.append(f"disks: {place} installs Talos on {disk} but gives no size")
    doubts += [f"disks: {wish}" for wish in config.volumes.values()]
    if config.role == "worker":
        doubts += [
            f"vip: {place} assigns virtual IP {address} to a worker; Talos allows this only on the control plane"
            for address, place in config.vips.items()
        ]
    return [
        *places,
        Part(
            c.Machine,
            node.called,
            {**said, **_scheduling(config), **at, **node.said},
            node.where,
            tuple(doubts),
            node.ids,
            named,
        ),
    ]


def _scheduling(config: Config) -> dict[str, Any]:
    """Return the machine's labels, taints, pod limit and reserved resources, where they are set."""
    taints = []
    for key, written in config.node_taints.items():
        value, _, effect = written.rpartition(":")
        if effect in EFFECTS and key != CONTROL_PLANE and labels_of({key: value}):
            taints.append(f"{key}={value}".removesuffix("=") + f":{effect}")
    amounts = {key: amount for key, text in config.kubelet.items() if (amount := quantity(text)) is not None}
    fields = {
        "labels": labels_of(config.labels),
        "taints": tuple(taints),
        "max_pods": int(amounts.get("max-pods", 0)),
    }
    default = c.Machine(
        name="", site="", role="control-plane" if config.role == "control-plane" else "worker"
    )
    if amounts.keys() & {"system-reserved.cpu", "kube-reserved.cpu"}:
        system = amounts.get("system-reserved.cpu", reserved(default, "cores"))
        fields["reserved_cores"] = round(system + amounts.get("kube-reserved.cpu", 0.0), 3)
    if any(".memory" in key for key in amounts):
        system = amounts.get("system-reserved.memory", reserved(default, "memory") - _DEFAULT_EVICTION)
        eviction = amounts.get("eviction-hard.memory.available", _DEFAULT_EVICTION)
        fields["reserved_memory"] = system + amounts.get("kube-reserved.memory", 0.0) + eviction
    return {key: value for key, value in fields.items() if value}


def _in_order(config: Config) -> list[str]:
    """The machine's addresses, the one that Kubernetes takes first: in the node's ranges, else a private one."""

    def rank(text: str) -> tuple[bool, bool]:
        address = ipaddress.ip_address(text)
        return not _within(address, config.node_ranges), address.is_global

    usable = [a for a in config.addresses if not ipaddress.ip_address(a).is_link_local]
    return sorted(usable, key=rank)


def _within(address: Any, ranges: Sequence[str]) -> bool:
    """As `validSubnets` has it: in one of them, and in none after a ``!``."""
    inside = not ranges or all(text.startswith("!") for text in ranges)
    for text in ranges:
        try:
            if address in ipaddress.ip_network(text.removeprefix("!"), strict=False):
                inside = not text.startswith("!")
        except ValueError:
            continue
    return inside


def _vips(nodes: Sequence[Node]) -> list[Part]:
    """The addresses that several masters share; Talos refuses one on a worker."""
    found: dict[str, Part] = {}
    for node in (node for node in nodes if node.config.role != "worker"):
        for address, where in node.config.vips.items():
            name = name_of(f"vip-{address}")
            targets = (*(found[name].get("targets") if name in found else ()), node.called)
            said = {"technology": "vip", "address": address, "targets": targets}
            found[name] = Part(c.LoadBalancer, name, said, found[name].where if name in found else where)
    return list(found.values())


def _firewalls(nodes: Sequence[Node]) -> list[Part]:
    """The ingress firewalls: one for all machines that have the same rules."""
    alike: dict[tuple[c.FirewallRule, ...], list[Node]] = {}
    for node in nodes:
        if node.config.blocks:
            rules = tuple(rule for rules in node.config.rules.values() for rule in rules)
            alike.setdefault(rules, []).append(node)
    return [
        Part(
            c.Firewall,
            name_of(f"ingress-{some[0].called}"),
            {"machines": tuple(node.called for node in some), "rules": rules},
            some[0].where,
        )
        for rules, some in alike.items()
    ]
