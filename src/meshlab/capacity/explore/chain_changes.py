"""Propose changes that may remove the bottleneck of a failing row. `chain_fix` keeps those that the table confirms.

A server (`NewReplica`) is an idle worker or, if it `is_bought`, a new machine, of which any number can be ordered.
"""

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import date
from itertools import islice

from meshlab.capacity.cost.offers import is_rented
from meshlab.capacity.explore import workers
from meshlab.capacity.explore.upgrades import MAX_PORT_RATE_BPS, Kind, Upgrade, iter_rates_above, list_links
from meshlab.capacity.explore.worker_change import NewReplica, WorkerChange
from meshlab.model import InputError, Link, Machine, Topology, Workload
from meshlab.model.chains.load import FULL
from meshlab.model.chains.replicas import get_pod_limit
from meshlab.model.scheduling import place
from meshlab.simulate.verdict.losses import Level
from meshlab.simulate.verdict.row import LossRow, Resource

UPGRADE_KINDS: dict[Resource, Kind] = {
    Resource.PORT: "network",
    Resource.UPLINK: "uplink",
    Resource.PROXY: "proxy",
    Resource.DISK: "disk",
}
MAX_REPLICAS = 100
"""No more replicas are ordered for one chain."""
MIN_DAYS_BETWEEN_ORDERS = 14
_MIN_BATCH_SHARE = 0.125
"""An order adds at least this share of a large chain's replicas, if the horizon needs them."""
_MAX_TRIED_RATES = 8


def iter_upgrades(row: LossRow, today: Topology, needed_by: date) -> Iterator[WorkerChange]:
    """Yield faster ports, faster links or a higher `max-in-flight` for a row's bottleneck, smallest first."""
    design, (resource, place) = row.cluster.topology, row.bottleneck
    if resource is Resource.PROXY:
        owner = next(member for member in row.chain.service.workloads if member.proxy)
        assert owner.proxy and owner.proxy.max_in_flight
        size = 2 * owner.proxy.max_in_flight
        yield WorkerChange(upgrades=(Upgrade("proxy", owner.name, "proxy", size, needed_by),))
    elif resource is Resource.PORT and place in today:
        slow_rate = design.machine(place).network_rate
        machines = [design.machine(name) for name in row.chain.servers if name in today]
        slow = [machine for machine in machines if machine.network_rate == slow_rate]
        for rate in islice(iter_rates_above(slow_rate), _MAX_TRIED_RATES):
            ports = tuple(Upgrade("network", machine.name, "network", rate, needed_by) for machine in slow)
            if all(_is_available(design, port) for port in ports):
                yield WorkerChange(upgrades=ports)
    elif resource is Resource.UPLINK:
        # Callers in another site of the cluster reach a replica over a link.
        links = [link.name for link in design.get_components(Link) if place in (link.a, link.b)]
        for subject in (place, *links):
            if rates := [link.bandwidth for link in list_links(design, subject) if link.bandwidth]:
                for rate in islice(iter_rates_above(min(rates)), _MAX_TRIED_RATES):
                    yield WorkerChange(upgrades=(Upgrade("uplink", subject, "uplink", rate, needed_by),))


def _is_available(design: Topology, port: Upgrade) -> bool:
    machine = design.machine(port.subject)
    if is_rented(machine, design):
        return port.find_offer(design) is not None
    return 0 < machine.network_rate < port.size <= MAX_PORT_RATE_BPS and not machine.instance_type


def count_missing_replicas(row: LossRow, days: int = 0) -> float:
    """Return how many more replicas than a row's survivors the demand needs at least, some days later."""
    load = row.chain.load
    busy = min(load.narrow(size.workload).count_busy_replicas(days) or 0.0 for size in load.sizes)
    return max(busy / (load.max_load * FULL), row.chain.service.needed) - len(row.survivors)


def choose_batch_size(row: LossRow, days_left: int) -> int:
    """Return how many replicas to order at once, some days before the horizon."""
    load, serving = row.chain.load.on(row.survivors), len(row.survivors)
    soon = count_missing_replicas(row, min(MIN_DAYS_BETWEEN_ORDERS, days_left))
    at_horizon = (load.count_busy_replicas(days_left) or 0.0) / load.max_load - serving
    return max(math.ceil(min(soon, MAX_REPLICAS)), int(min(_MIN_BATCH_SHARE * serving, at_horizon)), 1)


def choose_replicas(row: LossRow, servers: Sequence[NewReplica], count: int, level: Level) -> WorkerChange:
    """Return up to `count` replicas that a row's loss would spare. `servers` has the cheapest first.

    A chain that must survive the loss of a site or provider fills the emptiest one first.
    """
    design = row.cluster.topology

    def list_domains(machine: Machine) -> tuple[str, str, str, str]:
        return getattr(design[machine.site], "provider", ""), machine.site, machine.zone, machine.host

    def rank(server: NewReplica) -> list[int]:
        provider, site, zone, host = (counts[pair] for pair in enumerate(list_domains(server.machine)))
        # Spreading comes before the price only as far as the level requires it.
        spread = []
        if level is Level.PROVIDER:
            spread.append(provider)
        if level >= Level.SITE:
            spread.append(site)
        return [*spread, server.is_bought, zone, host]

    lost = getattr(design[row.loss.name], "site", "") if row.loss.kind == "uplink" else row.loss.name
    free = [server for server in servers if not (lost and lost in list_domains(server.machine))]
    if level is Level.PROVIDER:  # Whether a chain survives a provider that has no name is unknown.
        free = [server for server in free if list_domains(server.machine)[0]]
    machines = map(design.machine, row.chain.servers)
    counts = Counter(pair for machine in machines for pair in enumerate(list_domains(machine)) if pair[1])
    chosen: list[NewReplica] = []
    while free and len(chosen) < count:
        server = min(free, key=rank)
        chosen.append(server)
        counts.update(pair for pair in enumerate(list_domains(server.machine)) if pair[1])
        if not server.is_bought:
            free.remove(server)
    return WorkerChange(replicas=tuple(chosen))


def iter_larger_pods(row: LossRow, fix: WorkerChange, days: int, needed_by: date) -> Iterator[WorkerChange]:
    """Yield the CPU limit that today's servers allow, and the smallest servers on which it lasts some more days.

    A request limit from the spec holds for replicas of today's size, so only a measured chain gains from more CPU.
    """
    design, load = row.cluster.topology, row.chain.load
    if not (load.serving_cores.level and row.survivors):
        return
    needed = float(math.ceil(load.get_needed_cores(len(row.survivors), days)))
    members = [w for w in row.chain.service.workloads if get_pod_limit(w, "cores") < needed]
    if needed <= load.cores:
        return
    names = tuple(dict.fromkeys(name for member in members for name in member.machines))
    resizes = [WorkerChange()]
    if _get_spare_cores(design, members) < needed and (size := _find_size(design, members, names, needed)):
        resizes.append(WorkerChange(size, names))
    cpu_limits = {("limit", member.name, "cores") for member in members}
    planned = max((upgrade.size for upgrade in fix.upgrades if upgrade.target in cpu_limits), default=0)
    for resize in resizes:
        cores = min(max(needed, planned), _get_spare_cores(resize.apply_to_machines(design), members))
        limits = tuple(
            Upgrade("limit", member.name, "cores", cores, needed_by, resources=("cores",))
            for member in members
            if cores > get_pod_limit(member, "cores")
        )
        if limits:
            yield replace(resize, upgrades=limits)


def _find_size(
    design: Topology, workloads: Sequence[Workload], machines: Sequence[str], cores: float
) -> str | None:
    """Return the smallest size of the machines at which each pod of the workloads can request `cores`."""
    for size in workers.list_cpu_sizes([design.machine(name) for name in machines]):
        try:
            resized = workers.with_worker_size(design, size, machines)
        except InputError:  # the size does not exist, or a host is too small
            continue
        if _get_spare_cores(resized, workloads) >= cores:
            return size
    return None


def _get_spare_cores(design: Topology, workloads: Sequence[Workload]) -> float:
    """Return the whole cores that each pod of some workloads can request beside the other pods on its machine."""
    placement = place(design)
    spare = min(
        workload.cores + (placement.allocatable(name)["cores"] - placement.requested(name)["cores"]) / count
        for workload in workloads
        for name, count in Counter(workload.machines).items()
    )
    return float(math.floor(spare)) if math.isfinite(spare) else 0.0
