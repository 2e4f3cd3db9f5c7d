"""Candidate causes: every single fault that the topology can have, with how often it happens."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import combinations

from meshlab.model import Disk, Distribution, Machine, Topology
from meshlab.model.components import Component
from meshlab.simulate.run.parts import Part, Sort
from meshlab.simulate.scenario.kinds.interface import KUBELET, process_name
from meshlab.simulate.scenario.kinds.narrow import beyond
from meshlab.simulate.scenario.scenario import Fault, Scenario

_YEAR = 31557600.0
_SORTS: dict[str, Sort] = {"etcd": "etcd", "hashicorp": "vault"}

# Rates that no spec states, per year. All are estimates [E]: they order causes that look alike and do no more.
UNPLANNED_RESTART = 0.3
"""Kernel panic, watchdog, a reboot by mistake; a planned one is in somebody's journal. [E]"""
HANG = 0.05
"""A machine that stands still without losing power. [E]"""
ONE_WAY_SHARE = 0.1
"""Share of lost paths that are lost in one direction only. [E]"""
SLOW_SHARE = 2.0
"""Spells of delay and loss on a path, per loss of the path. [E]"""
CRASH = 2.0
"""Crashes of a chain node's process that its restart does not mend at once. [E]"""
DISK = 0.015
"""Losses of a local NVMe data disk, per disk; facts group G.dc gives about 1 % to 2 % a year. [E]"""
TRANSIENT = 0.3
"""Share of faults that heal without a repair, or are made and undone by people (a drill, a wrong rule). [E]"""
CUT_OFF = 0.1
"""Machines that run and reach nobody, per machine: a firewall's rule, a key, an interface. [E]"""
NO_TUNNEL = 0.05
"""Pairs of machines that cannot reach each other while both reach the others, per pair. [E]"""
PROCESS = 1.0
"""Ends of one process (etcd, an API server, a Vault pod) on a machine that lives, per process. [E]"""
KUBELETS = 0.2
"""Kubelets that hang or end again and again, per machine; one that ends once is back before anybody misses it. [E]"""
FULL = 0.05
"""Databases of etcd that reach their quota, per cluster. [E]"""
STALL = 0.3
"""Spells in which a machine's disks let every write wait, per machine. [E]"""
HANGS = 0.2
"""Members of etcd and Vault whose process stands still, per process. [E]"""
SEALED = 0.3
"""Pods of Vault that are sealed while they run, by people or for an error, per pod. [E]"""
MEMBERSHIP = 0.05
"""Members of etcd that are removed while they run, per member; as many stay learners. [E]"""
NO_NODE = 0.02
"""Node objects that are deleted under a machine that lives, per machine. [E]"""
HALTS = 0.3
"""Halts of a chain's whole network, per chain; Solana had seven in five years, others none. [E]"""
EVERYWHERE = 0.05
"""Services whose process ends on all their machines at once, per service: a setting, a certificate, a release. [E]"""
NARROW = 0.1
"""Ways that begin to lose large packets, per site without a master; a tenth as many per worker. [E]"""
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

    Machines lost, restarted, hanging, cut off; zones and sites lost; each pair of places cut, both ways and one way;
    the paths between sites slow; a tunnel between two machines down, one of which is a voter; Omni and the discovery
    service away; a worker's data disk lost, a chain node's process lost; on a master that lives the process of etcd, of
    the API server or of Vault ended, and its disks stalled; a machine's kubelet away; etcd at its quota;
    a member that hangs, is sealed, was removed or stays a learner; a voter that never runs;
    a Node object deleted; a chain's network halted;
    the way to one worker slow; large packets lost on the way to a site or to one worker;
    etcd, Vault or the API ended on all its machines.
    """
    return (
        NOTHING,
        *_machines(topology),
        *_places(topology),
        *_paths(topology),
        *_tunnels(topology),
        *_providers(topology),
        *_disks(topology),
        *_programs(topology),
        *_processes(topology),
        *_services(topology),
        *_stalls(topology),
        *_kubelets(topology),
        *_quotas(topology),
        *_members(topology),
        *_nodes(topology),
        *_chains(topology),
        *_narrows(topology),
    )


def _machines(topology: Topology) -> Iterator[Candidate]:
    for machine in topology.machines:
        rate, repair, source = _reliability(machine, 0.5, 3600.0)
        name = machine.name
        yield Candidate(f"{name} lost", Fault.fail(name, 0.0), rate, source, repair, (name,))
        yield Candidate(
            f"{name} restarted",
            Fault.restart(name, 0.0),
            UNPLANNED_RESTART / _YEAR,
            "[E] unplanned restarts",
            None,
            (name,),
        )
        yield Candidate(
            f"{name} hangs",
            Fault.pause(name, 0.0),
            HANG / _YEAR,
            "[E] machine hangs",
            Distribution.lognormal(120.0, 1.5, "[E]"),
            (name,),
        )


def _places(topology: Topology) -> Iterator[Candidate]:
    for place in (*topology.zones, *topology.sites):
        if not topology.machines_in(place.name):
            continue
        rate, repair, source = _reliability(place, 0.1, 4 * 3600.0)
        yield Candidate(
            f"{place.name} lost", Fault.fail(place.name, 0.0), rate, source, repair, (place.name,)
        )


def _paths(topology: Topology) -> Iterator[Candidate]:
    places = [site.name for site in topology.sites if topology.machines_in(site.name)]
    pairs = [(a, b) for a, b in combinations(places, 2)]
    for site in topology.sites:
        zones = [zone.name for zone in topology.zones if zone.site == site.name]
        pairs += list(combinations([zone for zone in zones if topology.machines_in(zone)], 2))
    for a, b in pairs:
        link = topology.link_between(a, b)
        rate, repair, source = _reliability(link, 1.0, 1800.0)
        yield Candidate(
            f"{a} and {b} partitioned",
            Fault.partition((a,), (b,), at=0.0),
            rate,
            source,
            repair,
            (a, b),
        )
        for x, y in ((a, b), (b, a)):
            yield Candidate(
                f"one-way packet loss, {x} to {y}",
                Fault.partition((x,), (y,), at=0.0, direction="forward"),
                rate * ONE_WAY_SHARE / 2,
                f"[E] {ONE_WAY_SHARE:.0%} of path failures affect one direction; {source}",
                repair,
                (x, y),
            )
        if a in places:
            yield Candidate(
                f"slow path {a} to {b}",
                Fault.degrade(a, b, 0.0, latency=SLOW_LATENCY_S, loss=SLOW_LOSS),
                rate * SLOW_SHARE,
                f"[E] {SLOW_SHARE:g} slow periods per path failure; {source}",
                repair,
                (a, b),
            )


def _tunnels(topology: Topology) -> Iterator[Candidate]:
    """Faults of the ways of single machines; between two that vote nowhere a lost tunnel stops nothing."""
    names = [machine.name for machine in topology.machines]
    voters = {voter for group in topology.raft_groups for voter in group.voters}
    repair = Distribution.lognormal(1800.0, 1.0, "[E]")
    for name in names:
        others = tuple(other for other in names if other != name)
        if len(others) > 1:
            yield Candidate(
                f"{name} disconnected",
                Fault.partition((name,), others, at=0.0),
                CUT_OFF / _YEAR,
                "[E] network isolation of a running machine",
                repair,
                (name,),
            )
    for a, b in combinations(names, 2):
        if voters & {a, b}:
            yield Candidate(
                f"no tunnel between {a} and {b}",
                Fault.partition((a,), (b,), at=0.0),
                NO_TUNNEL / _YEAR,
                "[E] pairs without a tunnel",
                repair,
                (a, b),
            )


def _providers(topology: Topology) -> Iterator[Candidate]:
    for provider in (topology.orchestrator, topology.discovery):
        if provider is not None:
            rate, repair, source = _reliability(provider, 1.0, 1800.0)
            yield Candidate(
                f"{provider.name} down",
                Fault.fail(provider.name, 0.0),
                rate,
                source,
                repair,
                (provider.name,),
            )


def _disks(topology: Topology) -> Iterator[Candidate]:
    for machine in topology.workers:
        if any(_data(disk) for disk in machine.disks):
            yield Candidate(
                f"data disk of {machine.name} lost",
                Fault.lose_disk(machine.name, 0.0),
                DISK / _YEAR,
                "[E] G.dc: 1 % to 2 % of NVMe disks a year",
                Distribution.lognormal(4 * 3600.0, 1.0, "[E]"),
                (machine.name,),
            )


def _programs(topology: Topology) -> Iterator[Candidate]:
    for workload in topology.workloads:
        if workload.role != "vault":
            yield Candidate(
                f"{workload.name}'s process crashed",
                Fault.fail(workload.name, 0.0),
                CRASH / _YEAR,
                "[E] crashes of a chain node",
                Distribution.lognormal(120.0, 1.5, "[E]"),
                (workload.name,),
            )


def _processes(topology: Topology) -> Iterator[Candidate]:
    """One process on a machine that lives; a Vault pod ends once, and is sealed or open again whatever ended it."""
    places: list[tuple[str, str, Sort]] = [
        (group.name, name, _SORTS[group.engine]) for group in topology.raft_groups for name in group.voters
    ]
    places += [
        (one.name, name, "api") for one in topology.services if one.role == "api" for name in one.members
    ]
    for component, machine, where in places:
        once = where == "vault"
        yield Candidate(
            f"{process_name(component, machine)} exited",
            Fault.restart(component, 0.0, machine) if once else Fault.fail(component, 0.0, machine=machine),
            PROCESS / _YEAR,
            "[E] process exits",
            None if once else Distribution.lognormal(30.0, 2.0, "[E]"),
            (machine,),
            (Part.of(where, machine).name, machine if where == "api" else where),
        )


def _services(topology: Topology) -> Iterator[Candidate]:
    """What all processes of a service have in common can end them all."""
    whole = [(one.name, one.voters, _SORTS[one.engine]) for one in topology.raft_groups]
    whole += [(one.name, one.members, "api") for one in topology.services if one.role == "api"]
    for name, machines, sort in whole:
        if len(machines) > 1:
            yield Candidate(
                f"{name} exited on all its machines",
                Fault.fail(name, 0.0),
                EVERYWHERE / _YEAR,
                "[E] simultaneous exits of all replicas",
                Distribution.lognormal(1800.0, 1.0, "[E]"),
                (name,),
                ("kubernetes-api" if sort == "api" else sort,),
            )


def _stalls(topology: Topology) -> Iterator[Candidate]:
    """Disks of etcd's members; a chain node that waits for its disk looks like one whose process is lost."""
    for group in topology.raft_groups:
        for machine in group.voters if group.engine == "etcd" else ():
            yield Candidate(
                f"disks of {machine} stalled",
                Fault.stall_disk(machine, 0.0),
                STALL / _YEAR,
                "[E] disks that stall",
                Distribution.lognormal(60.0, 1.5, "[E]"),
                (machine,),
                (Part.of("etcd", machine).name, machine, "etcd", "kubernetes-api"),
            )


def _kubelets(topology: Topology) -> Iterator[Candidate]:
    for machine in topology.machines:
        yield Candidate(
            f"{process_name(KUBELET, machine.name)} down",
            Fault.fail(KUBELET, 0.0, machine=machine.name),
            KUBELETS / _YEAR,
            "[E] kubelet hangs and crash loops",
            Distribution.lognormal(600.0, 1.5, "[E]"),
            (machine.name,),
            (Part.of("kubelet", machine.name).name, machine.name),
        )


def _quotas(topology: Topology) -> Iterator[Candidate]:
    """Where the API takes writes etcd is not full; nobody mends it within minutes."""
    for group in topology.raft_groups:
        if group.engine == "etcd":
            yield Candidate(
                f"{group.name} at its quota",
                Fault.fill(group.name, 0.0),
                FULL / _YEAR,
                "[E] databases at their quota",
                Distribution.lognormal(3600.0, 1.0, "[E]"),
                (group.name,),
                ("etcd", "kubernetes-api"),
            )


def _members(topology: Topology) -> Iterator[Candidate]:
    """Members of raft groups whose machines live."""
    people = Distribution.lognormal(1800.0, 1.0, "[E]")
    for group in topology.raft_groups:
        sort = _SORTS[group.engine]
        if sort == "etcd":
            added, words = (
                Fault("add-voter", 0.0, (group.name,)),
                f"{group.name} has a voter that never started",
            )
            yield Candidate(
                words, added, MEMBERSHIP / _YEAR, "[E] membership changes", people, (group.name,), (sort,)
            )
        for machine in group.voters:
            name, on = process_name(group.name, machine), (machine,)
            shows = (Part.of(sort, machine).name, Part.of("member", machine).name, sort)
            hangs, brief = (
                Fault.pause(group.name, 0.0, machine=machine),
                Distribution.lognormal(60.0, 1.5, "[E]"),
            )
            yield Candidate(f"{name} hangs", hangs, HANGS / _YEAR, "[E] process hangs", brief, on, shows)
            if sort == "vault":
                sealed = Fault("seal", 0.0, (group.name,), machine=machine)
                yield Candidate(
                    f"{name} sealed", sealed, SEALED / _YEAR, "[E] pods that are sealed", people, on, shows
                )
            elif len(group.voters) > 1:
                removed = Fault("remove", 0.0, (group.name,), machine=machine)
                one = Candidate(
                    f"{name} removed",
                    removed,
                    MEMBERSHIP / _YEAR,
                    "[E] membership changes",
                    people,
                    on,
                    shows,
                )
                yield from (one, replace(one, name=f"{name} stuck as a learner", word=LEARNER))


def _nodes(topology: Topology) -> Iterator[Candidate]:
    for name in (machine.name for machine in topology.machines):
        yield Candidate(
            f"Node object of {name} deleted",
            Fault("delete-node", 0.0, (name,)),
            NO_NODE / _YEAR,
            "[E] Node objects that are deleted",
            Distribution.lognormal(1800.0, 1.0, "[E]"),
            (name,),
            (Part.of("node", name).name,),
        )


def _chains(topology: Topology) -> Iterator[Candidate]:
    """Networks that halt, and slow ways to single machines: only those to a chain's are measured."""
    chains = [one for one in topology.workloads if one.role != "vault" and one.machines]
    hours, minutes = (Distribution.lognormal(median, 1.0, "[E]") for median in (5 * 3600.0, 1800.0))
    for name in (one.name for one in chains):
        halts = Fault.halt(name, 0.0)
        yield Candidate(
            f"{name}'s network halts", halts, HALTS / _YEAR, "[E] chain halts", hours, (name,), (name,)
        )
    sites = {machine.site for machine in topology.control_plane}
    for name in dict.fromkeys(one.machines[0] for one in chains):
        for site in sorted(sites - {topology.machine(name).site}):
            slow = Fault.degrade(name, site, 0.0, latency=SLOW_LATENCY_S, loss=SLOW_LOSS)
            rate, shows = SLOW_SHARE * CUT_OFF / _YEAR, (Part.of("way", name).name,)
            yield Candidate(
                f"slow path {name} to {site}",
                slow,
                rate,
                "[E] slow network paths",
                minutes,
                (name, site),
                shows,
            )


def _narrows(topology: Topology) -> Iterator[Candidate]:
    """Ways from the control plane that lose large packets: only those to a chain's machines are asked."""
    asked = dict.fromkeys(
        one.machines[0] for one in topology.workloads if one.role != "vault" and one.machines
    )
    ends = {site.name: NARROW for site in topology.sites} | dict.fromkeys(asked, NARROW / 10)
    for site in dict.fromkeys(machine.site for machine in topology.control_plane):
        for end, per_year in ends.items():
            if shows := [
                Part.of("width", name).name for name in beyond(site, end, topology) if name in asked
            ]:
                yield Candidate(
                    f"large packets lost between {site} and {end}",
                    Fault("narrow", 0.0, groups=((site,), (end,))),
                    per_year / _YEAR,
                    "[E] path MTU reductions",
                    Distribution.lognormal(4 * 3600.0, 1.0, "[E]"),
                    (site, end),
                    tuple(shows),
                )


def _data(disk: Disk) -> bool:
    return not disk.system


def _reliability(
    component: Component | Machine | None, per_year: float, repair_s: float
) -> tuple[float, Distribution, str]:
    given = component.reliability if component is not None else None
    if given is None:
        return per_year / _YEAR, Distribution.lognormal(repair_s, 1.0, "[E]"), f"[E] {per_year:g} a year"
    return given.rate, given.repair, given.source or (component.source if component else "")


def _cdf(distribution: Distribution, value: float) -> float:
    """Share of a distribution at or below a value, by bisection of its quantiles."""
    if value <= distribution.quantile(1e-9):
        return 0.0
    low, high = 0.0, 1.0
    for _ in range(40):
        middle = (low + high) / 2
        if middle >= 1.0 or distribution.quantile(middle) > value:
            high = middle
        else:
            low = middle
    return low
