"""Candidate causes: every single fault that the topology can have, with how often it happens."""

from __future__ import annotations

import csv
import math
from bisect import bisect_right
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cache
from itertools import combinations, product

from meshlab.model import Distribution, Topology
from meshlab.model.components import Component
from meshlab.model.spec import data_file
from meshlab.simulate.run.parts import ClusterPart, PartKind
from meshlab.simulate.scenario.kinds.interface import KUBELET, format_process_name
from meshlab.simulate.scenario.kinds.network import find_remote_workers
from meshlab.simulate.scenario.scenario import Fault, Scenario

_YEAR = 31557600.0
_SORTS: dict[str, PartKind] = {"etcd": "etcd", "hashicorp": "vault"}

ONE_WAY_SHARE = 0.1
"""Share of lost paths that are lost in one direction only. [E]"""
SLOW_SHARE = 2.0
"""Spells of delay and loss on a path, per loss of the path. [E]"""
TRANSIENT = 0.3
"""Share of faults that heal without a repair, or are made and undone by people (a drill, a wrong rule). [E]"""
LEARNER = "learner-stuck"
DAY_S = 86400.0
SLOW_LATENCY_S = 0.05
SLOW_LOSS = 0.02


@dataclass(frozen=True)
class Candidate:
    """One fault that could be the cause.

    Parameters
    ----------
    name
        In words: ``master-1 lost``.
    fault
        The fault as a scenario has it; None stands for "nothing happened".
    rate
        How often it happens, per second; `source` says where that is from.
    repair
        How long it lasts (seconds); None where it has no length (a restart).
    components
        What a person would look at: the names of what broke.
    shows
        Where those of these lanes that were watched were well all the time, it cannot have been and is not simulated.
    word
        What the vocabulary calls it, where its fault does not say that.
    """

    name: str
    fault: Fault | None
    rate: float
    source: str
    repair: Distribution | None = None
    components: tuple[str, ...] = ()
    shows: tuple[str, ...] = ()
    word: str = ""

    @property
    def learners(self) -> tuple[str, ...]:
        """The machines that are simulated as no members of etcd, and run as learners: they count as little."""
        return self.components if self.word == LEARNER else ()

    @property
    def lasting(self) -> bool:
        """Whether it has a length that can be searched."""
        return self.repair is not None

    def happening(self, at: float, lasts: float) -> Fault | None:
        """Gives the fault as it comes `at` seconds and lasts for `lasts` (infinite: to the end)."""
        if self.fault is None:
            return None
        return replace(self.fault, at=at, lasts=lasts if self.lasting else self.fault.lasts)

    def scenario(
        self, at: float, lasts: float, horizon: float, initial: Mapping[str, str] | None = None
    ) -> Scenario:
        """Gives the scenario in which this happens, and nothing else."""
        fault = self.happening(at, lasts)
        return Scenario(self.name, horizon, (fault,) if fault else (), dict(initial or {}))

    def log_length(self, lasts: float, watched: float) -> float:
        """Logarithm of the probability that it lasts as long as that, given how long was watched after it.

        For one that never ended while it was watched: the probability that a repair takes longer. For one of
        length `lasts`: the probability of a length that fits as well (2 s, and a tenth, either way). A share
        `TRANSIENT` of all faults goes away by itself, after any time from a second to a day.
        """
        if self.repair is None:
            return 0.0
        low, high = (watched, math.inf) if math.isinf(lasts) else (0.9 * lasts - 2.0, 1.1 * lasts + 2.0)
        repaired = (1.0 if math.isinf(high) else _cdf(self.repair, high)) - _cdf(self.repair, low)
        passing = math.log(min(max(high, 2.0), DAY_S) / min(max(low, 1.0), DAY_S / 2)) / math.log(DAY_S)
        return math.log((1 - TRANSIENT) * repaired + TRANSIENT * passing)


NOTHING = Candidate("nothing failed", None, 0.0, "baseline without a fault")


def candidates(topology: Topology) -> tuple[Candidate, ...]:
    """Gives every single fault that the topology can have, `NOTHING` first.

    ``data/faults/candidates.csv`` lists the kinds. Its rates are estimates, which only order causes that look alike.
    """
    families = (_machines, _paths, _tunnels, _dependencies, _processes, _members, _chains)
    return NOTHING, *(one for family in families for one in family(topology))


@cache
def _kinds() -> dict[str, dict[str, str]]:
    lines = data_file("faults/candidates.csv").read_text(encoding="utf-8").splitlines()
    return {row["id"]: row for row in csv.DictReader(lines)}


def _candidate(kind: str, fault: Fault, *shows: str, spec: Component | None = None) -> Candidate:
    """Return a fault with the name, rate and duration of its kind, or with the reliability that `spec` states."""
    row = _kinds()[kind]
    components = (fault.machine,) if fault.machine else tuple(fault.names)
    name = row["name"].format(
        *components, process=fault.machine and format_process_name(fault.targets[0], fault.machine)
    )
    if spec is not None and (given := spec.reliability):
        return Candidate(name, fault, given.rate, given.source or spec.source, given.repair, components)
    repair = (
        Distribution.lognormal(float(row["median_s"]), float(row["sigma"]), "[E]") if row["sigma"] else None
    )
    return Candidate(
        name, fault, float(row["per_year"]) / _YEAR, f"[E] {row['source']}", repair, components, shows
    )


def _machines(topology: Topology) -> Iterator[Candidate]:
    for machine in topology.machines:
        yield _candidate("machine", Fault.fail(machine.name, 0.0), spec=machine)
        yield _candidate("restart", Fault.restart(machine.name, 0.0))
        yield _candidate("hang", Fault.pause(machine.name, 0.0))
    for place in (*topology.zones, *topology.sites):
        if topology.machines_in(place.name):
            yield _candidate("place", Fault.fail(place.name, 0.0), spec=place)


def _paths(topology: Topology) -> Iterator[Candidate]:
    sites = [site.name for site in topology.sites]
    zones = ([zone.name for zone in topology.zones if zone.site == site] for site in sites)
    for a, b in (
        pair for places in (sites, *zones) for pair in combinations(filter(topology.machines_in, places), 2)
    ):
        cut = _candidate("path", Fault.partition((a,), (b,), at=0.0), spec=topology.link_between(a, b))
        yield cut
        rate = cut.rate * ONE_WAY_SHARE / 2
        source = f"[E] {ONE_WAY_SHARE:.0%} of path failures affect one direction; {cut.source}"
        for x, y in ((a, b), (b, a)):
            fault = Fault.partition((x,), (y,), at=0.0, direction="forward")
            yield Candidate(f"one-way packet loss, {x} to {y}", fault, rate, source, cut.repair, (x, y))
        if a in sites:
            fault = Fault.degrade(a, b, 0.0, latency=SLOW_LATENCY_S, loss=SLOW_LOSS)
            source = f"[E] {SLOW_SHARE:g} slow periods per path failure; {cut.source}"
            yield Candidate(f"slow path {a} to {b}", fault, cut.rate * SLOW_SHARE, source, cut.repair, (a, b))


def _tunnels(topology: Topology) -> Iterator[Candidate]:
    """Network faults of single machines. A lost tunnel between two non-voters stops nothing."""
    names = [machine.name for machine in topology.machines]
    voters = {voter for group in topology.raft_groups for voter in group.voters}
    for name in names if len(names) > 2 else ():
        others = tuple(other for other in names if other != name)
        yield replace(_candidate("isolation", Fault.partition((name,), others, at=0.0)), components=(name,))
    for a, b in combinations(names, 2):
        if voters & {a, b}:
            yield _candidate("tunnel", Fault.partition((a,), (b,), at=0.0))


def _dependencies(topology: Topology) -> Iterator[Candidate]:
    for provider in filter(None, (topology.orchestrator, topology.discovery)):
        yield _candidate("provider", Fault.fail(provider.name, 0.0), spec=provider)
    for machine in topology.workers:
        if not all(disk.system for disk in machine.disks):
            yield _candidate("disk", Fault.lose_disk(machine.name, 0.0))


def _processes(topology: Topology) -> Iterator[Candidate]:
    """Programs that exit or stall on running machines. A chain node with a stalled disk looks like a crashed one."""
    yield from (
        _candidate("crash", Fault.fail(one.name, 0.0)) for one in topology.workloads if one.is_blockchain
    )
    services = [(one.name, one.voters, _SORTS[one.engine]) for one in topology.raft_groups]
    services += [(one.name, one.members, "api") for one in topology.services if one.role == "api"]
    for name, machines, sort in services:
        for machine in machines:
            shows = ClusterPart.create(sort, machine).name, machine if sort == "api" else sort
            if sort == "vault":
                yield _candidate("vault-exit", Fault.restart(name, 0.0, machine), *shows)
            else:
                yield _candidate("exit", Fault.fail(name, 0.0, machine=machine), *shows)
    for name, machines, sort in services:
        if len(machines) > 1:
            yield _candidate("all-exit", Fault.fail(name, 0.0), "kubernetes-api" if sort == "api" else sort)
    etcd = [one for one in topology.raft_groups if one.engine == "etcd"]
    writes = ("etcd", "kubernetes-api")
    for name in (voter for group in etcd for voter in group.voters):
        yield _candidate(
            "stall", Fault.stall_disk(name, 0.0), ClusterPart.create("etcd", name).name, name, *writes
        )
    for name in (one.name for one in topology.machines):
        yield _candidate(
            "kubelet", Fault.fail(KUBELET, 0.0, machine=name), ClusterPart.create("kubelet", name).name, name
        )
    yield from (_candidate("quota", Fault.fill(group.name, 0.0), *writes) for group in etcd)


def _members(topology: Topology) -> Iterator[Candidate]:
    """Running machines that drop out of a Raft group or of Kubernetes."""
    for group in topology.raft_groups:
        if (sort := _SORTS[group.engine]) == "etcd":
            yield _candidate("dead-voter", Fault("add-voter", 0.0, (group.name,)), sort)
        for machine in group.voters:
            shows = ClusterPart.create(sort, machine).name, ClusterPart.create("member", machine).name, sort
            yield _candidate("pause", Fault.pause(group.name, 0.0, machine=machine), *shows)
            if sort == "vault":
                yield _candidate("seal", Fault("seal", 0.0, (group.name,), machine=machine), *shows)
            elif len(group.voters) > 1:
                removed = Fault("remove", 0.0, (group.name,), machine=machine)
                yield _candidate("removal", removed, *shows)
                yield replace(_candidate("learner", removed, *shows), word=LEARNER)
    for name in (one.name for one in topology.machines):
        yield _candidate("node", Fault("delete-node", 0.0, (name,)), ClusterPart.create("node", name).name)


def _chains(topology: Topology) -> Iterator[Candidate]:
    """Chain halts, and latency and MTU faults. Only the paths to chain nodes are probed for those."""
    chains = [one for one in topology.workloads if one.is_blockchain and one.machines]
    yield from (_candidate("halt", Fault.halt(one.name, 0.0), one.name) for one in chains)
    sites = dict.fromkeys(machine.site for machine in topology.control_plane)
    probed = dict.fromkeys((one.machines[0] for one in chains), "worker-mtu")
    for name in probed:
        for site in sorted(sites.keys() - {topology.machine(name).site}):
            slow = Fault.degrade(name, site, 0.0, latency=SLOW_LATENCY_S, loss=SLOW_LOSS)
            yield _candidate("slow-worker", slow, ClusterPart.create("way", name).name)
    ends = {site.name: "site-mtu" for site in topology.sites} | probed
    for site, end in product(sites, ends):
        if shows := [
            ClusterPart.create("width", name).name
            for name in find_remote_workers(site, end, topology)
            if name in probed
        ]:
            yield _candidate(ends[end], Fault("narrow", 0.0, groups=((site,), (end,))), *shows)


def _cdf(distribution: Distribution, value: float) -> float:
    """Share of a distribution at or below a value, by bisection of its quantiles."""
    if value <= distribution.quantile(1e-9):
        return 0.0
    steps = 2**40
    return bisect_right(range(1, steps), value, key=lambda n: distribution.quantile(n / steps)) / steps
