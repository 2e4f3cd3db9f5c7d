"""Place the control plane, and with it etcd's voters, across sites, and measure what depends on the leader.

A placement names one site for each voter, such as ``cloud+cloud+on-prem``.
"""

import math
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass, replace
from itertools import combinations_with_replacement, islice
from typing import Any

from meshlab.capacity.explore.control_plane import with_control_plane_count
from meshlab.capacity.relocation import find_site, get_provider, move_machine
from meshlab.model import InputError, Machine, RaftGroup, Topology
from meshlab.model.network.reachability import network_classes, path_components
from meshlab.simulate.latency.questions import trace_request
from meshlab.simulate.latency.timers import recommend_timers
from meshlab.simulate.paths.hops import replace_infinities
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.paths.trace import RequestOptions

ALL_PLACEMENTS = "all"
MAX_PLACEMENTS = 60
MAX_VOTERS = 9


@dataclass(frozen=True)
class VoterMetrics:
    """What a placement means for etcd. Times are in seconds.

    `put_p99_s` has the p99 of ``etcd-put`` under each voter that can lead. The timers are those that etcd's tuning
    guide asks for. The loss of any one of `critical_sites` ends the quorum.
    """

    put_p99_s: dict[str, float]
    heartbeat_s: float
    election_timeout_s: float
    critical_sites: tuple[str, ...]

    @property
    def best(self) -> tuple[str, float]:
        """The leader with the fastest writes, and their p99."""
        return min(self.put_p99_s.items(), key=lambda item: item[1], default=("", math.inf))

    @property
    def worst(self) -> tuple[str, float]:
        """The leader with the slowest writes, and their p99."""
        return max(self.put_p99_s.items(), key=lambda item: item[1], default=("", math.inf))

    def to_dict(self) -> dict[str, Any]:
        return {**replace_infinities(asdict(self)), "critical_sites": list(self.critical_sites)}


def _find_etcd(topology: Topology) -> RaftGroup | None:
    return next((group for group in topology.raft_groups if group.engine == "etcd"), None)


def get_placement(topology: Topology) -> str | None:
    """Return the current placement; None unless there are several sites and etcd runs on the control plane."""
    etcd = _find_etcd(topology)
    if len(topology.sites) < 2 or not etcd or set(etcd.voters) != {m.name for m in topology.control_plane}:
        return None
    return _format_placement(topology, (machine.site for machine in topology.control_plane))


def _format_placement(topology: Topology, sites: Iterable[str]) -> str:
    spec_order = [site.name for site in topology.sites]
    return "+".join(sorted(sites, key=spec_order.index))


def list_placements(topology: Topology, limit: int = MAX_PLACEMENTS) -> tuple[str, ...]:
    """Return the ways to distribute the current number of voters over the sites."""
    placements = combinations_with_replacement(
        [site.name for site in topology.sites], len(topology.control_plane)
    )
    return tuple("+".join(sites) for sites in islice(placements, limit))


def parse_placements(topology: Topology, values: Iterable[str]) -> Iterator[str]:
    """Yield the placements that the user asks for, with their sites in the order of the spec."""
    site_names = [site.name for site in topology.sites]
    hint = f"name one of {', '.join(site_names)} for each voter, as in {get_placement(topology)}"
    for value in values:
        location = f"--vary voters={value}"
        sites = [name.strip() for name in value.split("+")]
        if value == ALL_PLACEMENTS:
            placements = list_placements(topology, MAX_PLACEMENTS + 1)
            if len(placements) > MAX_PLACEMENTS:
                raise InputError.single(location, f"there are more than {MAX_PLACEMENTS} placements", hint)
            yield from placements
        elif unknown := [name for name in sites if name not in site_names]:
            raise InputError.single(location, f"unknown site {unknown[0]!r}", hint)
        elif len(sites) > MAX_VOTERS:
            raise InputError.single(location, f"a placement has at most {MAX_VOTERS} voters", hint)
        elif len(sites) == 1:  # a single site stands for all voters
            yield _format_placement(topology, sites * len(topology.control_plane))
        else:
            yield _format_placement(topology, sites)


def with_placement(topology: Topology, value: str) -> Topology:
    """Move as few control-plane nodes as possible, with their pods, and raise etcd's timers if they are too short."""
    vacancies = Counter(value.split("+"))
    variant = with_control_plane_count(topology, str(vacancies.total()))
    surplus = []
    for machine in variant.control_plane:
        vacancies[machine.site] -= 1
        if vacancies[machine.site] < 0:
            surplus.append(machine.name)
    for name, site in zip(surplus, vacancies.elements(), strict=True):
        variant = move_machine(variant, name, site)
        variant = variant.with_component(_choose_hardware(topology, variant.machine(name)))
    if surplus and (etcd := _find_etcd(variant)):
        heartbeat, election = recommend_timers(variant, etcd)
        variant = variant.with_component(
            replace(etcd, heartbeat=max(heartbeat, etcd.heartbeat), election=max(election, etcd.election))
        )
    return variant


def _choose_hardware(topology: Topology, machine: Machine) -> Machine:
    """Give a moved machine hardware that has a price: in a data centre, the smallest there that is large enough."""
    gaps = tuple(gap for gap in machine.gaps if not gap.startswith(("instance-type:", "disks:")))
    machine = replace(machine, gaps=gaps)
    site = find_site(topology, machine.site)
    servers = [
        server
        for server in topology.machines_in(machine.site)
        if server.cores >= machine.cores and server.memory >= machine.memory
    ]
    is_cloud = site and get_provider(site)
    if is_cloud or not servers:
        return machine
    server = min(servers, key=lambda server: (server.cores, server.memory))
    return replace(machine, cores=server.cores, memory=server.memory, monthly_cost=server.monthly_cost)


def list_unconnected_pairs(topology: Topology) -> list[tuple[str, str]]:
    """Return the control-plane nodes that have no network path to some machine, each with one such machine."""
    # The machines of one network class reach the same peers, so one of each is checked.
    representatives = [machines[0].name for machines in network_classes(topology, topology.machines)]
    return [
        (node.name, other)
        for node in topology.control_plane
        for other in representatives
        if other != node.name and path_components(topology, node.name, other) is None
    ]


def measure_voters(topology: Topology, options: RequestOptions) -> VoterMetrics:
    """Measure a design whose `get_placement` is not None."""
    etcd = _find_etcd(topology)
    assert etcd is not None
    put_p99_s = {}
    for voter in etcd.voters:
        state = SettledState(topology, leaders={etcd.name: voter})
        if state.can_lead(etcd, voter):
            put_p99_s[voter] = trace_request("etcd-put", state, options).summarize().p99.value
    critical_sites = tuple(
        site.name
        for site in topology.sites
        if not SettledState(topology, [site.name]).is_available(etcd.name)
    )
    heartbeat_s, election_timeout_s = recommend_timers(topology, etcd)
    return VoterMetrics(put_p99_s, heartbeat_s, election_timeout_s, critical_sites)
