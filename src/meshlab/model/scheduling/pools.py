"""Infer the node pools of a cluster: the sets of interchangeable nodes that are scaled together.

A trait is a short text that tells machines apart: a declared pool name, a taint, a device, a label or a size.
Machines with the same traits form a pool, and the traits give the pool its name.
"""

import re
from collections import Counter
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass

from meshlab.model.components import Machine, MachineGroup
from meshlab.model.constraints import TOPOLOGY_KEYS, parse_selector
from meshlab.model.scheduling.nodes import CONTROL_PLANE, TEMPORARY_TAINTS, node_labels, node_taints
from meshlab.model.topology import Topology

_POOL_LABEL_PATTERN = re.compile(
    r"(?i)(.*[/-])?((node|agent)[-_]?(pool|group)|pool|instancegroup)([-_]name)?"
)
"""Matches labels such as karpenter.sh/nodepool, eks.amazonaws.com/nodegroup and cloud.google.com/gke-nodepool."""
_ROLE_LABEL_PATTERN = re.compile(r"node-role\.kubernetes\.io/(?!(?:control-plane|master|worker|etcd)$)(.+)")
"""Matches a custom role such as node-role.kubernetes.io/ingress, and captures its name."""
_LOCATION_LABELS = {"metadata.name", *TOPOLOGY_KEYS.values()}


@dataclass(frozen=True)
class NodePool:
    """A named set of nodes that the same pods may run on."""

    name: str
    machines: tuple[str, ...]


@dataclass(frozen=True)
class _Candidate:
    """A set of machines, with the traits that distinguish it from the others."""

    traits: tuple[str, ...]
    machines: list[Machine]


def infer_pools(topology: Topology) -> tuple[NodePool, ...]:
    """Partition the machines into pools. Untainted pools come first, the largest of them first.

    Groups, pool labels, taints and devices such as GPUs always separate nodes. The labels that pods select, and the
    sizes of nodes outside any declared pool, separate them only if that leaves no node on its own.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> [(pool.name, len(pool.machines)) for pool in infer_pools(reference())]
    [('workers', 3), ('control-plane', 3)]
    """
    declared_names = _find_declared_names(topology)
    taints = {machine.name: _list_lasting_taints(machine, topology) for machine in topology.machines}
    requested_resources = {
        name for workload in topology.all_workloads for name, _ in workload.extended_resources
    }

    def list_traits(machine: Machine) -> tuple[str, ...]:
        traits = [declared_names.get(machine.name, "")]
        traits += [_shorten_taint(taint) for taint in taints[machine.name]]
        traits += _list_devices(machine, requested_resources)
        return tuple(dict.fromkeys(trait for trait in traits if trait))

    def rank(candidate: _Candidate) -> tuple[bool, int, int]:
        is_tainted = bool(taints[candidate.machines[0].name])
        return is_tainted, -len(candidate.machines), len(candidate.traits)

    machines_by_traits = _group_by(topology.machines, list_traits)
    candidates = [_Candidate(traits, machines) for traits, machines in machines_by_traits.items()]

    labels = {machine.name: node_labels(machine, topology) for machine in topology.machines}
    for key in list_selected_labels(topology):
        candidates = _split(candidates, _describe_label(key, labels))

    undeclared = [machine for machine in topology.machines if machine.name not in declared_names]
    candidates = _split(candidates, {machine.name: _describe_size(machine) for machine in undeclared})
    return _name_pools(sorted(candidates, key=rank))


def _find_declared_names(topology: Topology) -> dict[str, str]:
    """Return the pool that a group of the spec or a node label puts each machine in."""
    names = {}
    for machine in topology.machines:
        for key, value in machine.labels:
            if value and _POOL_LABEL_PATTERN.fullmatch(key):
                names[machine.name] = value
            elif role := _ROLE_LABEL_PATTERN.fullmatch(key):
                names.setdefault(machine.name, role[1])
    for technology in ("machine-class", "autoscaling-group", "pool"):  # the last has precedence
        for group in topology.get_components(MachineGroup):
            if group.technology == technology:
                names |= dict.fromkeys(group.machines, group.name)
    return names


def _list_lasting_taints(machine: Machine, topology: Topology) -> list[str]:
    return sorted(
        taint
        for taint in node_taints(machine, topology)
        if not taint.startswith(TEMPORARY_TAINTS) and not taint.endswith(":PreferNoSchedule")
    )


def _shorten_taint(taint: str) -> str:
    """Return ``key=value`` of ``key=value:effect``. The taint of a node role gives just the role."""
    without_effect, _, _ = taint.rpartition(":")
    return without_effect.removeprefix("node-role.kubernetes.io/")


def _list_devices(machine: Machine, requested_resources: set[str]) -> list[str]:
    """Return a machine's GPUs, and its other extended resources that some pod requests, except huge pages."""
    devices = []
    for name, amount in sorted(machine.extended_resources):
        if not amount or name.startswith("hugepages"):
            continue
        if name in requested_resources or "gpu" in name:
            devices.append(name)
    return devices


def list_selected_labels(topology: Topology) -> list[str]:
    """Return the node labels by which pods choose a kind of node, as opposed to a location."""
    keys = {
        requirement.key
        for workload in topology.all_workloads
        if workload.controller not in ("daemonset", "static")
        for selector in (workload.node_selector, *workload.node_affinity)
        for requirement in parse_selector(selector)
    }
    return sorted(keys - _LOCATION_LABELS)


def _describe_label(key: str, labels_by_machine: dict[str, dict[str, str]]) -> dict[str, str]:
    """Return ``key=value`` for each machine that has the label, or just the key if the value is empty."""
    return {
        machine: f"{key}={labels[key]}".rstrip("=")
        for machine, labels in labels_by_machine.items()
        if key in labels
    }


def _describe_size(machine: Machine) -> str:
    return machine.instance_type or f"{machine.cores} cores and {round(machine.memory / 2**30)} GiB"


def _group_by[Key: Hashable](
    machines: Iterable[Machine], get_key: Callable[[Machine], Key]
) -> dict[Key, list[Machine]]:
    groups: dict[Key, list[Machine]] = {}
    for machine in machines:
        groups.setdefault(get_key(machine), []).append(machine)
    return groups


def _split(candidates: list[_Candidate], trait_by_machine: dict[str, str]) -> list[_Candidate]:
    """Split each candidate by one trait of its machines, unless that leaves a node on its own."""
    parts = []
    for candidate in candidates:
        groups = _group_by(candidate.machines, lambda machine: trait_by_machine.get(machine.name, ""))
        if len(groups) == 1 or any(len(machines) == 1 for machines in groups.values()):
            parts.append(candidate)
            continue
        for trait, machines in groups.items():
            traits = (*candidate.traits, trait) if trait else candidate.traits
            parts.append(_Candidate(traits, machines))
    return parts


def _name_by_role(machines: list[Machine]) -> str:
    roles = {machine.role for machine in machines}
    if len(roles) > 1:
        return "nodes"
    return "workers" if roles == {"worker"} else "control-plane"


def _name_pools(candidates: list[_Candidate]) -> tuple[NodePool, ...]:
    """Name each pool by its first trait, by all of them if that is ambiguous, or by its role if it has none."""
    first_trait_counts = Counter(candidate.traits[0] for candidate in candidates if candidate.traits)
    pools: dict[str, NodePool] = {}
    for candidate in candidates:
        if not candidate.traits:
            name = _name_by_role(candidate.machines)
        elif first_trait_counts[candidate.traits[0]] == 1:
            name = candidate.traits[0]
        else:
            name = ", ".join(candidate.traits)
        name = name.replace(CONTROL_PLANE, "control-plane")
        if name in pools:
            name = f"{name} ({candidate.machines[0].name})"
        pools[name] = NodePool(name, tuple(machine.name for machine in candidate.machines))
    return tuple(pools.values())
