"""The node pools that an autoscaler enlarges, and the nodes that it may still add."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import cycle, islice

from meshlab.base.units import humanize_bytes
from meshlab.model import Machine, MachineGroup, Topology
from meshlab.model.scheduling.nodes import copy_as_worker
from meshlab.model.scheduling.pools import NodePool

_KARPENTER_LABELS = {"karpenter.sh/nodepool", "karpenter.sh/provisioner-name"}
_MIN_MODELLED_NODES = 100
"""Whatever its limits, a pool gains at most this many nodes, or three times its size if that is more."""


@dataclass(frozen=True)
class NodeAutoscaler:
    """The autoscaler of one pool. `limits` is empty if none are known; `standby` are the nodes that it may add."""

    name: str
    limits: str
    standby: tuple[Machine, ...]

    def __str__(self) -> str:
        return f"{self.name}, up to {self.limits}" if self.limits else f"{self.name}, with no stated limit"


def describe_limits(group: MachineGroup) -> str:
    """Return the limits of a group's autoscaler; an empty string if it states none."""
    limits = (
        (group.max_nodes, f"{group.max_nodes} nodes"),
        (group.max_cores, f"{group.max_cores:g} cores"),
        (group.max_memory, humanize_bytes(group.max_memory)),
    )
    return " and ".join(text for limit, text in limits if limit)


def find_autoscalers(topology: Topology, pools: Sequence[NodePool]) -> dict[str, NodeAutoscaler]:
    """Return the autoscaler of each pool that has one, from the groups of the spec or from Karpenter's labels."""
    groups = [g for g in topology.get_components(MachineGroup) if g.autoscaler or describe_limits(g)]
    autoscalers = {}
    for pool in pools:
        machines = [topology.machine(name) for name in pool.machines]
        group = next((group for group in groups if pool.machines[0] in group.machines), None)
        if group is None and _KARPENTER_LABELS & dict(machines[0].labels).keys():
            group = MachineGroup(name=pool.name, machines=pool.machines, autoscaler="karpenter")
        if group:
            standby = tuple(_iter_standby_nodes(topology, group, machines))
            autoscalers[pool.name] = NodeAutoscaler(
                group.autoscaler or "an autoscaler", describe_limits(group), standby
            )
    return autoscalers


def _iter_standby_nodes(
    topology: Topology, group: MachineGroup, machines: list[Machine]
) -> Iterator[Machine]:
    """Yield copies of the largest node of each zone in turn. The pools of one group share its limits."""
    templates = {m.place: m for m in sorted(machines, key=lambda machine: (machine.memory, machine.cores))}
    members = [topology.machine(name) for name in group.machines]
    share = len(machines) / len(members)
    nodes = float(len(members))
    cores: float = sum(member.cores for member in members)
    memory = sum(member.memory for member in members)
    count = max(_MIN_MODELLED_NODES, 3 * len(machines))
    for number, template in enumerate(islice(cycle(templates.values()), count)):
        # The group's other pools are counted as growing in proportion.
        nodes += 1 / share
        cores += template.cores / share
        memory += template.memory / share
        if 0 < group.max_nodes < nodes or 0 < group.max_cores < cores or 0 < group.max_memory < memory:
            return
        yield copy_as_worker(template, f"{template.name}+{number}", topology)
