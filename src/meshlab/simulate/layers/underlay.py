"""Simulation layer 2, underlay: reachability, latency and packet loss of the physical network, per direction.
An epoch is a period in which none of these changes.

Machines in one location that no link or fault distinguishes form an equivalence class. The network state is
stored per pair of classes, so its size does not grow with the number of machines.

Heavy loss or delay closes a path. Less of it stalls heartbeats at times (`model.network.heartbeats`).
"""

from __future__ import annotations

import math
from bisect import bisect_right
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.model.components import Host, Machine, MachineGroup
from meshlab.model.network.heartbeats import (
    Heartbeat,
    compute_stalled_share,
    cuts_path,
    describe_link,
    describe_quality,
    get_round_trip_s,
    is_broken,
)
from meshlab.model.network.internet import get_internet_routes
from meshlab.simulate.layers.faults import list_hop_outages, merge_windows, windows_to_track
from meshlab.simulate.scenario.kinds.interface import Window
from meshlab.simulate.scenario.scenario import FOREVER, Scenario, collect_effects
from meshlab.simulate.streams import RandomStreams
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.model.components import Link
    from meshlab.model.topology import Topology

MAX_UNGROUPED_MACHINES = 64
"""In clusters up to this size, every machine has its own class."""
MAX_STALLS = 200
"""The most stalls of one connection in one period of loss. A longer period gets longer stalls, with the same share."""
_LOCAL = -1
_NO_ROUTE = -2


@dataclass
class Underlay:
    """The network over time. It depends only on the scenario, so replicates share it.

    Epoch e starts at ``times[e]``. ``open[e, x, y]`` is whether packets from class x reach class y. ``latency``
    (added one-way seconds) and ``loss`` (a fraction) have the same shape. ``link[x, y]`` is an index into
    `links`, `_LOCAL` (-1) within one location, or `_NO_ROUTE` (-2) if there is no route.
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
    round_trip: NDArray[np.float64]
    """The median round trip in seconds, including the added latency, in the shape of `loss`."""
    horizon: float
    _paths: dict[tuple[int, int] | bytes, Track[bool]] = field(default_factory=dict, init=False, repr=False)
    """The tracks of `get_path`, both by pair of classes and by history."""

    @cached_property
    def _worst_quality(self) -> tuple[float, float]:
        return float(self.loss.max()), float(self.round_trip.max())

    def can_stall(self, heartbeat: Heartbeat) -> bool:
        """Return whether any path may ever stall these heartbeats."""
        return compute_stalled_share(heartbeat, *self._worst_quality) > 0

    def draw_stalls(
        self, a: str, b: str, heartbeat: Heartbeat, streams: RandomStreams, connection: str
    ) -> Track[bool]:
        """Return when the heartbeats between two machines are stalled. `connection` names the random stream."""
        pair = (slice(None), self.class_of[a], self.class_of[b])
        quality = Track((0.0, 0.0))
        for time, loss, round_trip_s in zip(self.times, self.loss[pair], self.round_trip[pair], strict=True):
            quality.set(time, (float(loss), float(round_trip_s)))
        stalls: list[Window] = []
        for start, end, (loss, round_trip_s), _ in quality.spans(self.horizon):
            share = compute_stalled_share(heartbeat, loss, round_trip_s)
            cause = f"heartbeats between {a} and {b} time out: {describe_quality(loss, round_trip_s)}"
            if share == 1:
                stalls.append((start, end if end < self.horizon else FOREVER, cause))
            elif share:
                # A fresh stream repeats its draws, so both directions and every recomputation agree.
                rng = RandomStreams(streams.seed, streams.replicate).get(f"{connection}/stalls/{start!r}")
                periods = _draw_stall_periods(start, end, share, heartbeat.stall_s, rng)
                stalls += [(since, until, cause) for since, until in periods]
        return windows_to_track(stalls)

    @cached_property
    def always_open(self) -> list[list[bool]]:
        """For each pair of classes, whether both directions are open at all times."""
        bidirectional: list[list[bool]] = (self.open & self.open.transpose(0, 2, 1)).min(axis=0).tolist()
        return bidirectional

    def get_path(self, a: str, b: str) -> Track[bool]:
        """Return when packets from machine a can reach machine b, assuming that both are up.

        Paths with the same history share one track.
        """
        classes = self.class_of[a], self.class_of[b]
        if classes not in self._paths:
            source_class, target_class = classes
            history = self.open[:, source_class, target_class].tobytes()
            track = Track(bool(history[0]), self.causes[0])
            for time, value, cause in zip(self.times[1:], history[1:], self.causes[1:], strict=True):
                track.set(time, bool(value), cause)
            self._paths[classes] = self._paths.setdefault(history, track)
        return self._paths[classes]

    def epoch_at(self, time: float) -> int:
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


def _draw_stall_periods(
    start: float, end: float, share: float, stall_s: float, rng: np.random.Generator
) -> list[tuple[float, float]]:
    """Draw periods that cover `share` of the time. With the same draws, a larger share covers all that a smaller does.

    Stalls begin as a Poisson process and may overlap, so that they cover 1 - exp(-rate * length) of the time.
    """
    expected_count = -math.log1p(-share) * (end - start) / stall_s
    length_s = stall_s * max(1.0, expected_count / MAX_STALLS)
    count = (rng.exponential(size=MAX_STALLS).cumsum() < expected_count).sum()
    return [(since, min(since + length_s, end)) for since in rng.uniform(start, end, count).tolist()]


def build_underlay(topology: Topology, scenario: Scenario) -> Underlay:
    """Build the network state for each epoch between two changes."""
    import numpy as np

    class_of, members = _classify_machines(topology, scenario)
    class_count = len(members)
    link = _index_links(topology, members)
    changes = _list_changes(topology, scenario, class_of, link)
    times = sorted({0.0, *(t for change in changes for t in (change.start, change.end) if t < FOREVER)})
    is_open = np.repeat((link != _NO_ROUTE)[None], len(times), axis=0)
    latency = np.zeros((len(times), class_count, class_count))
    loss = np.zeros((len(times), class_count, class_count))
    causes = [""] * len(times)
    partitioned = np.repeat(np.eye(class_count, dtype=bool)[None], len(times), axis=0)
    for change in changes:
        is_cut = cuts_path(change.loss, 2 * change.latency)
        affected = change.pairs
        for epoch, time in enumerate(times):
            if time == change.start:
                causes[epoch] = change.cause
            if time == change.end:
                causes[epoch] = causes[epoch] or f"path restored at {humanize_duration(change.end)}"
            if not change.start <= time < change.end:
                continue
            if is_cut:
                is_open[epoch][affected] = False
                if not change.is_link_failure:
                    partitioned[epoch] |= affected | affected.T
            else:
                latency[epoch][affected] += change.latency
                loss[epoch][affected] = 1 - (1 - loss[epoch][affected]) * (1 - change.loss)
    # Add the loss and the round trip that each link has without faults.
    base_loss = np.array([link_spec.loss for link_spec in topology.links] or [0.0])
    loss = 1 - (1 - loss) * (1 - np.where(link >= 0, base_loss[np.maximum(link, 0)], 0.0))
    base_round_trip = np.array([get_round_trip_s(link_spec) for link_spec in topology.links] or [0.0])
    round_trip = 2 * latency + np.where(link >= 0, base_round_trip[np.maximum(link, 0)], 0.0)
    if cuts_path(float(loss.max()), float(round_trip.max())):
        # The spec and several faults may break a path only together.
        is_open &= ~np.vectorize(cuts_path)(loss, round_trip)
    if broken := next(filter(is_broken, topology.links), None):
        causes[0] = causes[0] or describe_link(broken)
    return Underlay(
        class_of,
        members,
        times,
        open=is_open,
        latency=latency,
        loss=loss,
        link=link,
        links=topology.links,
        causes=causes,
        fault_free=not changes,
        isolated=partitioned.min(axis=2),
        round_trip=round_trip,
        horizon=scenario.horizon,
    )


def _index_links(topology: Topology, members: list[list[str]]) -> NDArray[np.int64]:
    """Return `Underlay.link`, from one pair of machines for each pair of classes."""
    import numpy as np

    link = np.full((len(members), len(members)), _LOCAL, dtype=np.int64)
    index = {link_spec.name: i for i, link_spec in enumerate(topology.links)}
    sites = {machine.name: machine.site for machine in topology.machines}
    for source_class, sources in enumerate(members):
        for target_class, targets in enumerate(members):
            a, b = sources[0], targets[0]
            if source_class == target_class:
                if len(targets) == 1:
                    continue
                b = targets[1]
            direct_link = topology.link_between(a, b)
            if direct_link is not None:
                link[source_class, target_class] = index[direct_link.name]
            elif sites[a] != sites[b]:
                link[source_class, target_class] = _NO_ROUTE
    return link


def _classify_machines(topology: Topology, scenario: Scenario) -> tuple[dict[str, int], list[list[str]]]:
    """Return `Underlay.class_of` and `Underlay.members`."""
    endpoints = {end for link in topology.links for end in (link.a, link.b)}
    fault_targets: dict[str, set[str]] = {}
    for fault in scenario.faults:
        for name in filter(topology.__contains__, fault.names):  # A fault may name a client program.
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


class NetworkChange(NamedTuple):
    """The added latency and loss of one fault. `pairs` is a mask of the pairs of classes that it affects."""

    start: float
    end: float
    cause: str
    pairs: NDArray[np.bool_]
    latency: float = 0.0
    loss: float = 1.0
    is_link_failure: bool = False


def _list_changes(
    topology: Topology, scenario: Scenario, class_of: dict[str, int], link_indices: NDArray[np.int64]
) -> list[NetworkChange]:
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
        changes.append(NetworkChange(*path.window, pairs=mask, latency=path.latency, loss=path.loss))
    link_outages = [
        (name, merge_windows(windows)) for name, windows in fault_effects.failed.items() if name in index
    ]
    routes = get_internet_routes(topology)
    for link in topology.links:  # A link across the internet also fails with the uplinks that carry it.
        link_outages += [
            (link.name, list_hop_outages(hop, fault_effects)) for hop in routes.list_transit_hops(link)
        ]
    for name, windows in link_outages:
        for window in windows:
            changes.append(NetworkChange(*window, pairs=link_indices == index[name], is_link_failure=True))
    return changes
