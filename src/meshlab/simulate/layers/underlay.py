"""Simulation layer 2, underlay: reachability, latency and packet loss of the physical network, per direction.
An epoch is a period in which none of these changes.

Machines in one location that no link or fault distinguishes form an equivalence class. The network state is
stored per pair of classes, so its size does not grow with the number of machines.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from meshlab.model.components import Host, Machine, MachineGroup
from meshlab.model.network.internet import get_internet_routes
from meshlab.model.units import humanize_duration
from meshlab.simulate.layers.faults import list_hop_outages, merge_windows
from meshlab.simulate.scenario.scenario import FOREVER, Scenario, collect_effects
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.model.components import Link
    from meshlab.model.topology import Topology

MAX_UNGROUPED_MACHINES = 64
"""In clusters up to this size, every machine has its own class."""


@dataclass
class Underlay:
    """The network over time. It depends only on the scenario, so replicates share it.

    Epoch e starts at ``times[e]``. ``open[e, x, y]`` is whether packets from class x reach class y. ``latency``
    (added one-way seconds) and ``loss`` (a fraction) have the same shape. ``link[x, y]`` is an index into
    `links`, -1 within one location, or -2 if there is no route.
    """

    class_of: dict[str, int]
    """The class index of each machine."""
    members: list[list[str]]
    """The machines of each class."""
    times: list[float]
    open: NDArray[np.bool_]
    latency: NDArray[np.float64]
    loss: NDArray[np.float64]
    link: NDArray[np.int64]
    links: tuple[Link, ...]
    causes: list[str]
    """The reason why each epoch began."""
    fault_free: bool
    """Whether the scenario has no network faults."""
    isolated: NDArray[np.bool_]
    """``isolated[e, x]`` is whether partitions, rather than failed links, separate class x from all other classes."""

    @cached_property
    def always_open(self) -> list[list[bool]]:
        """For each pair of classes, whether both directions are open at all times."""
        bidirectional: list[list[bool]] = (self.open & self.open.transpose(0, 2, 1)).min(axis=0).tolist()
        return bidirectional

    def get_path(self, a: str, b: str) -> Track[bool]:
        """Return when packets from machine a can reach machine b, assuming that both are up."""
        source_class = self.class_of[a]
        target_class = self.class_of[b]
        return self.get_class_path(source_class, target_class)

    def get_class_path(self, source_class: int, target_class: int) -> Track[bool]:
        column = self.open[:, source_class, target_class].tolist()
        track: Track[bool] = Track(column[0], self.causes[0])
        for time, value, cause in zip(self.times[1:], column[1:], self.causes[1:], strict=True):
            track.set(time, value, cause)
        return track

    def epoch_at(self, time: float) -> int:
        from bisect import bisect_right

        return bisect_right(self.times, time) - 1

    def quality_at(self, a: str, b: str, time: float) -> tuple[int, float, float]:
        """Return (link index, added latency, loss) for the path from a to b."""
        epoch = self.epoch_at(time)
        source_class = self.class_of[a]
        target_class = self.class_of[b]
        return (
            int(self.link[source_class, target_class]),
            float(self.latency[epoch, source_class, target_class]),
            float(self.loss[epoch, source_class, target_class]),
        )


def build_underlay(topology: Topology, scenario: Scenario) -> Underlay:
    """Build the network state for each epoch between two changes."""
    import numpy as np

    class_of, members = _classify_machines(topology, scenario)
    class_count = len(members)
    link = np.full((class_count, class_count), -1, dtype=np.int64)
    index = {name: i for i, name in enumerate(link_spec.name for link_spec in topology.links)}
    sites = {machine.name: machine.site for machine in topology.machines}
    for source_class in range(class_count):
        for target_class in range(class_count):
            a = members[source_class][0]
            b = members[target_class][0]
            if source_class == target_class and len(members[source_class]) == 1:
                continue
            direct_link = topology.link_between(a, b if b != a else members[target_class][1])
            if direct_link is not None:
                link[source_class, target_class] = index[direct_link.name]
            elif sites[a] != sites[b]:
                link[source_class, target_class] = -2
    changes = _list_changes(topology, scenario, class_of)
    times = sorted({0.0, *(t for start, end, *_ in changes for t in (start, end) if t < FOREVER)})
    is_open = np.repeat((link != -2)[None], len(times), axis=0)
    latency = np.zeros((len(times), class_count, class_count))
    loss = np.zeros((len(times), class_count, class_count))
    causes = [""] * len(times)
    partitioned = np.repeat(np.eye(class_count, dtype=bool)[None], len(times), axis=0)
    for start, end, mask, added_latency, loss_fraction, cause in changes:
        is_partition = loss_fraction >= 1.0
        for epoch, time in enumerate(times):
            if time == start:
                causes[epoch] = cause
            if time == end:
                causes[epoch] = causes[epoch] or f"path restored at {humanize_duration(end)}"
            if start <= time < end:
                affected = mask if mask.dtype == bool else (link == int(mask[0]))
                if is_partition:
                    is_open[epoch][affected] = False
                    if mask.dtype == bool:
                        partitioned[epoch] |= affected | affected.T
                else:
                    latency[epoch][affected] += added_latency
                    loss[epoch][affected] = 1 - (1 - loss[epoch][affected]) * (1 - loss_fraction)
    base_loss = np.array([link_spec.loss for link_spec in topology.links] or [0.0])
    loss = 1 - (1 - loss) * (1 - np.where(link >= 0, base_loss[np.maximum(link, 0)], 0.0))
    return Underlay(
        class_of,
        members,
        times,
        is_open,
        latency,
        loss,
        link,
        topology.links,
        causes,
        not changes,
        partitioned.min(axis=2),
    )


def _classify_machines(topology: Topology, scenario: Scenario) -> tuple[dict[str, int], list[list[str]]]:
    endpoints = {end for link in topology.links for end in (link.a, link.b)}
    fault_targets: dict[str, set[str]] = {}
    for fault in scenario.faults:
        for name in fault.names:
            component = topology[name]
            if isinstance(component, Machine):
                fault_targets.setdefault(name, set()).add(name)
            elif isinstance(component, Host | MachineGroup):
                for member in topology.machines_in(name):
                    fault_targets.setdefault(member.name, set()).add(component.name)
    voters = {voter for group in topology.raft_groups for voter in group.voters}
    is_small_cluster = len(topology.machines) <= MAX_UNGROUPED_MACHINES
    class_of: dict[str, int] = {}
    members: list[list[str]] = []
    class_by_key: dict[object, int] = {}
    for machine in topology.machines:
        is_distinct = (
            is_small_cluster
            or machine.name in endpoints
            or machine.name in voters
            or machine.name in fault_targets.get(machine.name, ())
        )
        key = (
            machine.name
            if is_distinct
            else (machine.site, machine.zone, machine.nat, frozenset(fault_targets.get(machine.name, ())))
        )
        if key not in class_by_key:
            class_by_key[key] = len(members)
            members.append([])
        class_of[machine.name] = class_by_key[key]
        members[class_by_key[key]].append(machine.name)
    return class_of, members


NetworkChange = tuple[float, float, "NDArray[np.bool_] | NDArray[np.int64]", float, float, str]


def _list_changes(topology: Topology, scenario: Scenario, class_of: dict[str, int]) -> list[NetworkChange]:
    """Return (start, end, mask of class pairs or link index, added latency, loss, cause) for each network fault."""
    import numpy as np

    class_count = max(class_of.values()) + 1
    changes: list[NetworkChange] = []
    index = {link.name: i for i, link in enumerate(topology.links)}
    fault_effects = collect_effects(scenario.faults, topology)
    for path in fault_effects.paths:
        mask = np.zeros((class_count, class_count), dtype=bool)
        sides = [
            sorted({class_of[m.name] for place in group for m in topology.machines_in(place)})
            for group in path.groups
        ]
        for i, source_side in enumerate(sides):
            for target_side in sides[i + 1 :]:
                mask[np.ix_(source_side, target_side)] = True
                if not path.forward:
                    mask[np.ix_(target_side, source_side)] = True
        start, end, cause = path.window
        changes.append((start, end, mask, path.latency, path.loss, cause))
    for name in (name for name in fault_effects.failed if name in index):
        for start, end, cause in merge_windows(fault_effects.failed[name]):
            changes.append((start, end, np.array([index[name]]), 0.0, 1.0, cause))
    routes = get_internet_routes(topology)
    for link in topology.links:
        for hop in routes.list_transit_hops(link):
            for start, end, cause in list_hop_outages(hop, fault_effects):
                changes.append((start, end, np.array([index[link.name]]), 0.0, 1.0, cause))
    return changes
