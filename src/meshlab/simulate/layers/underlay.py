"""Layer 2, underlay: reachability, latency and packet loss between machines, per direction.

Machines in one location that no link or fault distinguishes form an equivalence class. The network state is
stored per pair of classes, so its size does not grow with the number of machines.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING

from meshlab.model.components import Host, Machine, MachineGroup
from meshlab.model.units import humanize_duration
from meshlab.simulate.layers.faults import merge_windows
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
    members: list[list[str]]
    times: list[float]
    open: NDArray[np.bool_]
    latency: NDArray[np.float64]
    loss: NDArray[np.float64]
    link: NDArray[np.int64]
    links: tuple[Link, ...]
    causes: list[str]
    fault_free: bool
    """Whether the scenario has no network faults."""

    @cached_property
    def always_open(self) -> list[list[bool]]:
        """For each pair of classes, whether both directions are open at all times."""
        both: list[list[bool]] = (self.open & self.open.transpose(0, 2, 1)).min(axis=0).tolist()
        return both

    def get_path(self, a: str, b: str) -> Track[bool]:
        """Return when packets from machine a can reach machine b, assuming that both are up."""
        x = self.class_of[a]
        y = self.class_of[b]
        return self.get_class_path(x, y)

    def get_class_path(self, x: int, y: int) -> Track[bool]:
        column = self.open[:, x, y].tolist()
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
        x = self.class_of[a]
        y = self.class_of[b]
        return int(self.link[x, y]), float(self.latency[epoch, x, y]), float(self.loss[epoch, x, y])


def build_underlay(topology: Topology, scenario: Scenario) -> Underlay:
    """Build the network state for each epoch between two changes."""
    import numpy as np

    class_of, members = _classify_machines(topology, scenario)
    n = len(members)
    link = np.full((n, n), -1, dtype=np.int64)
    index = {name: i for i, name in enumerate(declared.name for declared in topology.links)}
    sites = {machine.name: machine.site for machine in topology.machines}
    for x in range(n):
        for y in range(n):
            a = members[x][0]
            b = members[y][0]
            if x == y and len(members[x]) == 1:
                continue
            between = topology.link_between(a, b if b != a else members[y][1])
            if between is not None:
                link[x, y] = index[between.name]
            elif sites[a] != sites[b]:
                link[x, y] = -2
    changes = _list_changes(topology, scenario, class_of)
    times = sorted({0.0, *(t for start, end, *_ in changes for t in (start, end) if t < FOREVER)})
    opened = np.repeat((link != -2)[None], len(times), axis=0)
    latency = np.zeros((len(times), n, n))
    loss = np.zeros((len(times), n, n))
    causes = [""] * len(times)
    for start, end, mask, added, lost, cause in changes:
        cut = lost >= 1.0
        for epoch, time in enumerate(times):
            if time == start:
                causes[epoch] = cause
            if time == end:
                causes[epoch] = causes[epoch] or f"path restored at {humanize_duration(end)}"
            if start <= time < end:
                affected = mask if mask.dtype == bool else (link == int(mask[0]))
                if cut:
                    opened[epoch][affected] = False
                else:
                    latency[epoch][affected] += added
                    loss[epoch][affected] = 1 - (1 - loss[epoch][affected]) * (1 - lost)
    base_loss = np.array([declared.loss for declared in topology.links] or [0.0])
    loss = 1 - (1 - loss) * (1 - np.where(link >= 0, base_loss[np.maximum(link, 0)], 0.0))
    return Underlay(
        class_of, members, times, opened, latency, loss, link, topology.links, causes, not changes
    )


def _classify_machines(topology: Topology, scenario: Scenario) -> tuple[dict[str, int], list[list[str]]]:
    endpoints = {end for link in topology.links for end in (link.a, link.b)}
    faulty: dict[str, set[str]] = {}
    for fault in scenario.faults:
        for name in fault.names:
            component = topology[name]
            if isinstance(component, Machine):
                faulty.setdefault(name, set()).add(name)
            elif isinstance(component, Host | MachineGroup):
                for member in topology.machines_in(name):
                    faulty.setdefault(member.name, set()).add(component.name)
    voters = {voter for group in topology.raft_groups for voter in group.voters}
    small = len(topology.machines) <= MAX_UNGROUPED_MACHINES
    class_of: dict[str, int] = {}
    members: list[list[str]] = []
    class_by_key: dict[object, int] = {}
    for machine in topology.machines:
        is_distinct = (
            small
            or machine.name in endpoints
            or machine.name in voters
            or machine.name in faulty.get(machine.name, ())
        )
        key = (
            machine.name
            if is_distinct
            else (machine.site, machine.zone, machine.nat, frozenset(faulty.get(machine.name, ())))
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

    n = max(class_of.values()) + 1
    changes: list[NetworkChange] = []
    index = {link.name: i for i, link in enumerate(topology.links)}
    fault_effects = collect_effects(scenario.faults, topology)
    for path in fault_effects.paths:
        mask = np.zeros((n, n), dtype=bool)
        sides = [
            sorted({class_of[m.name] for place in group for m in topology.machines_in(place)})
            for group in path.groups
        ]
        for i, first in enumerate(sides):
            for second in sides[i + 1 :]:
                mask[np.ix_(first, second)] = True
                if not path.forward:
                    mask[np.ix_(second, first)] = True
        start, end, cause = path.window
        changes.append((start, end, mask, path.latency, path.loss, cause))
    for name in (name for name in fault_effects.broken if name in index):
        for start, end, cause in merge_windows(fault_effects.broken[name]):
            changes.append((start, end, np.array([index[name]]), 0.0, 1.0, cause))
    return changes
