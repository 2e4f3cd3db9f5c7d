"""Candidate causes: every single fault that a topology can have, with its rate."""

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
_PART_KINDS: dict[str, PartKind] = {"etcd": "etcd", "hashicorp": "vault"}

ONE_WAY_SHARE = 0.1
"""Share of lost paths that are lost in one direction only. [E]"""
SLOW_SHARE = 2.0
"""Periods of delay and packet loss on a path, per failure of the path. [E]"""
TRANSIENT_SHARE = 0.3
"""Share of faults that end without a repair, such as a drill or a wrong rule that is reverted. [E]"""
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
        For example ``master-1 lost``.
    fault
        The simulator's fault; None means that nothing failed.
    rate
        Occurrences per second, according to `source`.
    repair
        The distribution of its duration in seconds; None if it has none, like a restart.
    components
        The names of what failed.
    affected_series
        The candidate is ruled out without a simulation if all of these that were probed stayed healthy.
    fault_id
        Its id in the fault catalogue, if `fault` does not determine it.
    """

    name: str
    fault: Fault | None
    rate: float
    source: str
    repair: Distribution | None = None
    components: tuple[str, ...] = ()
    affected_series: tuple[str, ...] = ()
    fault_id: str = ""

    @property
    def learners(self) -> tuple[str, ...]:
        """The machines that run as etcd learners. They are simulated as removed members, which do not vote either."""
        return self.components if self.fault_id == LEARNER else ()

    @property
    def rate_per_year(self) -> float:
        return self.rate * _YEAR

    @property
    def has_duration(self) -> bool:
        """Whether the fault has a duration to search for."""
        return self.repair is not None

    def schedule(self, at: float, lasts: float) -> Fault | None:
        """Return the fault starting `at` seconds, with the duration `lasts`, which may be infinite."""
        if self.fault is None:
            return None
        return replace(self.fault, at=at, lasts=lasts if self.has_duration else self.fault.lasts)

    def scenario(
        self, at: float, lasts: float, horizon: float, initial: Mapping[str, str] | None = None
    ) -> Scenario:
        """Return a scenario with only this fault."""
        fault = self.schedule(at, lasts)
        return Scenario(self.name, horizon, (fault,) if fault else (), dict(initial or {}))

    def log_duration_probability(self, lasts: float, recorded_s: float) -> float:
        """Return the log probability of a duration, given how long the recording continued after the fault.

        For an infinite `lasts`, this is the probability that the fault outlasts the recording. Otherwise it is
        that of a duration within 2 s and 10 %. A share `TRANSIENT_SHARE` of faults ends without repair, after a
        time between a second and a day.
        """
        if self.repair is None:
            return 0.0
        low, high = (recorded_s, math.inf) if math.isinf(lasts) else (0.9 * lasts - 2.0, 1.1 * lasts + 2.0)
        repaired = (1.0 if math.isinf(high) else _compute_cdf(self.repair, high)) - _compute_cdf(
            self.repair, low
        )
        transient = math.log(min(max(high, 2.0), DAY_S) / min(max(low, 1.0), DAY_S / 2)) / math.log(DAY_S)
        return math.log((1 - TRANSIENT_SHARE) * repaired + TRANSIENT_SHARE * transient)


NOTHING = Candidate("nothing failed", None, 0.0, "baseline without a fault")


def candidates(topology: Topology) -> tuple[Candidate, ...]:
    """Return every single fault that the topology can have, with `NOTHING` first.

    ``data/faults/candidates.csv`` lists the kinds. Its rates are estimates, which only order causes that look
    alike.
    """
    families = (
        _list_machine_faults,
        _list_path_faults,
        _list_tunnel_faults,
        _list_dependency_faults,
        _list_process_faults,
        _list_membership_faults,
        _list_chain_faults,
    )
    return NOTHING, *(candidate for family in families for candidate in family(topology))


@cache
def _load_kinds() -> dict[str, dict[str, str]]:
    lines = data_file("faults/candidates.csv").read_text(encoding="utf-8").splitlines()
    return {row["id"]: row for row in csv.DictReader(lines)}


def _create_candidate(
    kind: str, fault: Fault, *affected_series: str, spec: Component | None = None
) -> Candidate:
    """Return a fault with the name, rate and duration of its kind, or with the reliability that `spec` states."""
    row = _load_kinds()[kind]
    components = (fault.machine,) if fault.machine else tuple(fault.names)
    name = row["name"].format(
        *components, process=fault.machine and format_process_name(fault.targets[0], fault.machine)
    )
    if spec is not None and (reliability := spec.reliability):
        return Candidate(
            name, fault, reliability.rate, reliability.source or spec.source, reliability.repair, components
        )
    repair = (
        Distribution.lognormal(float(row["median_s"]), float(row["sigma"]), "[E]") if row["sigma"] else None
    )
    return Candidate(
        name,
        fault,
        float(row["per_year"]) / _YEAR,
        f"[E] {row['source']}",
        repair,
        components,
        affected_series,
    )


def _list_machine_faults(topology: Topology) -> Iterator[Candidate]:
    for machine in topology.machines:
        yield _create_candidate("machine", Fault.fail(machine.name, 0.0), spec=machine)
        yield _create_candidate("restart", Fault.restart(machine.name, 0.0))
        yield _create_candidate("hang", Fault.pause(machine.name, 0.0))
    for place in (*topology.zones, *topology.sites):
        if topology.machines_in(place.name):
            yield _create_candidate("place", Fault.fail(place.name, 0.0), spec=place)


def _list_path_faults(topology: Topology) -> Iterator[Candidate]:
    sites = [site.name for site in topology.sites]
    zones = ([zone.name for zone in topology.zones if zone.site == site] for site in sites)
    for a, b in (
        pair for places in (sites, *zones) for pair in combinations(filter(topology.machines_in, places), 2)
    ):
        cut = _create_candidate("path", Fault.partition((a,), (b,), at=0.0), spec=topology.link_between(a, b))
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


def _list_tunnel_faults(topology: Topology) -> Iterator[Candidate]:
    """Network faults of single machines. A lost tunnel between two non-voters stops nothing."""
    names = [machine.name for machine in topology.machines]
    voters = {voter for group in topology.raft_groups for voter in group.voters}
    for name in names if len(names) > 2 else ():
        others = tuple(other for other in names if other != name)
        yield replace(
            _create_candidate("isolation", Fault.partition((name,), others, at=0.0)), components=(name,)
        )
    for a, b in combinations(names, 2):
        if voters & {a, b}:
            yield _create_candidate("tunnel", Fault.partition((a,), (b,), at=0.0))


def _list_dependency_faults(topology: Topology) -> Iterator[Candidate]:
    for provider in filter(None, (topology.orchestrator, topology.discovery)):
        yield _create_candidate("provider", Fault.fail(provider.name, 0.0), spec=provider)
    for machine in topology.workers:
        if not all(disk.system for disk in machine.disks):
            yield _create_candidate("disk", Fault.lose_disk(machine.name, 0.0))


def _list_process_faults(topology: Topology) -> Iterator[Candidate]:
    """Programs that exit or stall on running machines. A chain node with a stalled disk looks like a crashed one."""
    yield from (
        _create_candidate("crash", Fault.fail(component.name, 0.0))
        for component in topology.workloads
        if component.is_blockchain
    )
    services = [
        (component.name, component.voters, _PART_KINDS[component.engine])
        for component in topology.raft_groups
    ]
    services += [
        (component.name, component.members, "api")
        for component in topology.services
        if component.role == "api"
    ]
    for name, machines, kind in services:
        for machine in machines:
            affected = ClusterPart.create(kind, machine).name, machine if kind == "api" else kind
            if kind == "vault":
                yield _create_candidate("vault-exit", Fault.restart(name, 0.0, machine), *affected)
            else:
                yield _create_candidate("exit", Fault.fail(name, 0.0, machine=machine), *affected)
    for name, machines, kind in services:
        if len(machines) > 1:
            yield _create_candidate(
                "all-exit", Fault.fail(name, 0.0), "kubernetes-api" if kind == "api" else kind
            )
    etcd = [component for component in topology.raft_groups if component.engine == "etcd"]
    writes = ("etcd", "kubernetes-api")
    for name in (voter for group in etcd for voter in group.voters):
        yield _create_candidate(
            "stall", Fault.stall_disk(name, 0.0), ClusterPart.create("etcd", name).name, name, *writes
        )
    for name in (component.name for component in topology.machines):
        yield _create_candidate(
            "kubelet", Fault.fail(KUBELET, 0.0, machine=name), ClusterPart.create("kubelet", name).name, name
        )
    yield from (_create_candidate("quota", Fault.fill(group.name, 0.0), *writes) for group in etcd)


def _list_membership_faults(topology: Topology) -> Iterator[Candidate]:
    """Running machines that drop out of a Raft group or of Kubernetes."""
    for group in topology.raft_groups:
        if (kind := _PART_KINDS[group.engine]) == "etcd":
            yield _create_candidate("dead-voter", Fault("add-voter", 0.0, (group.name,)), kind)
        for machine in group.voters:
            affected = (
                ClusterPart.create(kind, machine).name,
                ClusterPart.create("member", machine).name,
                kind,
            )
            yield _create_candidate("pause", Fault.pause(group.name, 0.0, machine=machine), *affected)
            if kind == "vault":
                yield _create_candidate("seal", Fault("seal", 0.0, (group.name,), machine=machine), *affected)
            elif len(group.voters) > 1:
                removed = Fault("remove", 0.0, (group.name,), machine=machine)
                yield _create_candidate("removal", removed, *affected)
                yield replace(_create_candidate("learner", removed, *affected), fault_id=LEARNER)
    for name in (machine_spec.name for machine_spec in topology.machines):
        yield _create_candidate(
            "node", Fault("delete-node", 0.0, (name,)), ClusterPart.create("node", name).name
        )


def _list_chain_faults(topology: Topology) -> Iterator[Candidate]:
    """Chain halts, and latency and MTU faults. Only the paths to chain nodes are probed for those."""
    chains = [chain for chain in topology.workloads if chain.is_blockchain and chain.machines]
    yield from (_create_candidate("halt", Fault.halt(chain.name, 0.0), chain.name) for chain in chains)
    sites = dict.fromkeys(machine.site for machine in topology.control_plane)
    probed = dict.fromkeys((chain.machines[0] for chain in chains), "worker-mtu")
    for name in probed:
        for site in sorted(sites.keys() - {topology.machine(name).site}):
            slow = Fault.degrade(name, site, 0.0, latency=SLOW_LATENCY_S, loss=SLOW_LOSS)
            yield _create_candidate("slow-worker", slow, ClusterPart.create("way", name).name)
    ends = {site.name: "site-mtu" for site in topology.sites} | probed
    for site, end in product(sites, ends):
        if affected := [
            ClusterPart.create("width", name).name
            for name in find_remote_workers(site, end, topology)
            if name in probed
        ]:
            yield _create_candidate(ends[end], Fault("narrow", 0.0, groups=((site,), (end,))), *affected)


def _compute_cdf(distribution: Distribution, value: float) -> float:
    """Return the share of a distribution at or below a value, by bisection of its quantiles."""
    if value <= distribution.quantile(1e-9):
        return 0.0
    steps = 2**40
    return bisect_right(range(1, steps), value, key=lambda n: distribution.quantile(n / steps)) / steps
