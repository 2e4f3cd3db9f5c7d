"""Sample the current usage and daily growth of each limited resource, as input to the capacity forecast.

In sources, [S] means documented, [E] estimated and [T] stated by the user.

Limited resources include disk space, CPU, memory, bandwidth and etcd's database quota. The Monte Carlo samples
are drawn from measurements where they exist, and otherwise from the rows of the growth table.
A workload's `RowSelector` picks its rows, and ``sampler(selector, quantity)`` draws from them.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import product
from statistics import fmean
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.cost.traffic import sample_leader_rate, sample_watch_rate
from meshlab.capacity.forecast.requirements import ETCD_ROW_SELECTOR, RequirementCalculator, get_claim_bytes
from meshlab.capacity.forecast.responses import SampledResponses, sample_responses
from meshlab.capacity.usage.limits import (
    ETCD_QUOTA_BYTES,
    SHARED_FILE_SYSTEM,
    fills_disk,
    find_component,
    format_resource_name,
    get_disk_limit,
    get_effective_limit,
    list_measurements,
)
from meshlab.capacity.usage.sampling import evaluate_trend, sample_measurement
from meshlab.model import Disk, Machine, RaftGroup, Topology, Workload
from meshlab.model.chains.replicas import get_pod_limit
from meshlab.model.hardware.disks import find_data_disk, find_volume_disk, name_disk_resource
from meshlab.model.hardware.volume_layout import DATA_VOLUME, list_data_volumes
from meshlab.model.inputs import Measurement
from meshlab.model.network.internet import get_internet_routes
from meshlab.model.profiles import CHAINS
from meshlab.model.scheduling import place
from meshlab.model.tables.clients import RowSelector, build_row_selector
from meshlab.model.tables.loading import load_traffic_table
from meshlab.review.interface import is_specified
from meshlab.simulate.input_samples import GrowthSampler

Samples = NDArray[np.float64]

_Measurements = dict[tuple[str, str], list[Measurement]]
"""The measurements by component and resource."""
type _Consumers = Mapping[str, ResourceConsumer]
DAY_S = 86_400.0
_NOSPACE_CONSEQUENCE = (
    "etcd raises NOSPACE and allows only reads and deletes until you compact, defragment and disarm it"
)
_VOLUME_FULL_CONSEQUENCE = "writes to the volume fail"
_RAFT_FULL_CONSEQUENCE = "writes fail because Raft cannot append to its log"
_NODE_FULL_CONSEQUENCES = {
    "cores": "pods compete for CPU",
    "memory": "pods are evicted or OOM-killed",
    "storage": "writes fail; on the system disk, evictions start at 90 %",
}
_CHAIN_CONSEQUENCES = {
    "cores": "the chain node falls behind",
    "memory": "the chain node is OOM-killed and must catch up",
}
WIREGUARD_RATE_BPS = 3e9
"""Bits per second of one kernel WireGuard tunnel on one core (estimate; range 1.5 to 5 Gbit/s)."""


@dataclass(frozen=True)
class ResourceConsumption:
    """Samples of the current usage (`used`) and the growth per day (`daily`) of one limited resource, in `unit`.

    ``subject`` is the component that has the resource, and ``users`` are the workloads that consume it.
    ``source`` cites the usage, and ``growth_sources`` cites each row that the growth is sampled from.
    """

    subject: str
    resource: str
    unit: str
    used: Samples
    daily: Samples
    limit: float
    consequence: str
    """What happens when the limit is reached, as shown to the user."""
    users: tuple[str, ...]
    source: str
    growth_sources: tuple[str, ...]
    measured: bool = False
    """Whether the growth was fitted to measurements instead of taken from a table."""


class _UsageSamples(NamedTuple):
    """Samples of an amount and its daily growth, with their sources."""

    used: Samples
    daily: Samples
    source: str
    growth_sources: tuple[str, ...]
    measured: bool = False

    @classmethod
    def from_trend(cls, measurement: Measurement, used: Samples, daily: Samples) -> _UsageSamples:
        return cls(used, daily, measurement.source, (measurement.source,), measured=True)

    def to_consumption(
        self, subject: str, resource: str, limit: float, consequence: str, users: Sequence[str] = ()
    ) -> ResourceConsumption:
        unit = "cores" if resource == "cores" else "B"
        user_names = tuple(users) or (subject,)
        provenance = (self.source, self.growth_sources, self.measured)
        return ResourceConsumption(
            subject, resource, unit, self.used, self.daily, limit, consequence, user_names, *provenance
        )


class ResourceConsumer(NamedTuple):
    """A workload's name and the selector for its table rows."""

    name: str
    selector: RowSelector


def sample_consumption(
    topology: Topology, sampler: GrowthSampler, traffic_sampler: PriceSampler | None
) -> Iterator[ResourceConsumption]:
    """Yield the consumption of every resource for which the topology or the growth table has data.

    `traffic_sampler` samples control-plane traffic, with the same sample count and seed as `sampler`. Without it,
    what N+1 evaluates is left out: CPU (including that of WireGuard), memory, and the responses of the chains.
    """
    calculator = RequirementCalculator(topology, sampler.day)
    placement = place(topology)
    consumers_by_name = {
        workload.name: ResourceConsumer(workload.name, build_row_selector(workload, topology))
        for workload in topology.all_workloads
    }
    responses = sample_responses(topology, sampler) if traffic_sampler else []
    measured: _Measurements = {}
    for measurement in list_measurements(topology):
        measured.setdefault((measurement.subject, measurement.resource), []).append(measurement)
        if traffic_sampler or measurement.resource == "storage":
            yield from _sample_measured_resource(topology, measurement, sampler)
    for machine in topology.machines:
        pods = [
            topology.workload(name)
            for name, pod_count in placement.pods_on(machine.name).items()
            for _ in range(pod_count)
        ]
        consumers = [consumers_by_name[workload.name] for workload in pods if not workload.group]
        local_pods = [workload for workload in pods if not workload.group and workload.volume == "local"]
        for disk, on_disk in _group_by_disk(topology, machine, local_pods, consumers_by_name).items():
            yield from _sample_disk_space(machine, disk, on_disk, sampler, measured)
            writers = [
                consumers_by_name[consumer.name]
                for consumer in on_disk
                if consumer.selector.volume == DATA_VOLUME and sampler.has_rows(consumer.selector, "writes")
            ]
            if writers and disk.endurance:
                yield _sample_disk_endurance(machine, disk, writers, sampler)
        senders = [workload for workload in consumers if sampler.has_rows(workload.selector, "traffic")]
        if senders and machine.network_rate:
            port = _sample_traffic(machine.name, "network", machine.network_rate, senders, sampler)
            yield _add_responses(port, [sent for sent in responses if sent.machine == machine.name])
        needed_pods = [workload for workload in pods if not workload.is_expendable]
        for resource in ("cores", "memory") if traffic_sampler else ():
            if _has_trend(measured, machine.name, resource):
                continue
            names = (pod.name for pod in needed_pods if not _has_trend(measured, pod.name, resource))
            unmeasured = {name: consumers_by_name[name] for name in names}
            yield from _sample_requests(machine, resource, needed_pods, unmeasured, sampler, calculator)
    yield from _sample_uplinks(topology, sampler, consumers_by_name, responses)
    if traffic_sampler:
        yield from _sample_wireguard_load(topology, sampler, traffic_sampler)
        yield from _sample_pod_limits(topology, sampler, calculator, measured)
    for volume, consumption in _sample_databases_and_volumes(topology, sampler, consumers_by_name):
        measurements = measured.get((consumption.subject, "storage"), ())
        if volume not in {measurement.part or DATA_VOLUME for measurement in measurements}:
            yield consumption


def _has_trend(measured: _Measurements, subject: str, resource: str) -> bool:
    return any(measurement.trend.fitted for measurement in measured.get((subject, resource), ()))


def _group_by_disk(
    topology: Topology, machine: Machine, pods: Sequence[Workload], consumers_by_name: _Consumers
) -> dict[Disk, list[ResourceConsumer]]:
    """Return a consumer for each volume that holds data, by disk. The largest data disk is always listed."""
    largest = find_data_disk(machine)
    if largest is None:
        return {}
    by_disk: dict[Disk, list[ResourceConsumer]] = {largest: []}
    for workload in pods:
        for volume in list_data_volumes(workload):
            selector = consumers_by_name[workload.name].selector.on_volume(workload, volume)
            disk = find_volume_disk(topology, machine, workload, volume) or largest
            by_disk.setdefault(disk, []).append(ResourceConsumer(workload.name, selector))
    return by_disk


def _sample_data_size(
    selector: RowSelector, sampler: GrowthSampler, measurement: Measurement | None = None
) -> _UsageSamples | None:
    """Return a measured or tabulated data size and its growth.

    A history that is too short is only extended with a growth rate that the user has stated.
    """
    if measurement and measurement.trend.fitted:
        return _UsageSamples.from_trend(measurement, *sample_measurement(measurement, sampler))
    rows = sampler.select_rows(selector, "growth")
    sources = sampler.list_sources(selector, "growth")
    if measurement:
        if measurement.resource != "storage" or not any(row.origin for _, row in rows):
            return None
        level = measurement.trend.level
        daily = sampler.sample_daily_growth(selector, "growth", level)
        return _UsageSamples(np.full(sampler.count, level), daily, measurement.source, sources)
    if not sampler.has_rows(selector, "size"):
        return None
    daily_growth = sampler(selector, "growth") if rows else np.zeros(sampler.count)
    return _UsageSamples(
        sampler(selector, "size"), daily_growth, sampler.format_sources(selector, "size"), sources
    )


def _sample_measured_resource(
    topology: Topology, measurement: Measurement, sampler: GrowthSampler
) -> Iterator[ResourceConsumption]:
    if get_disk_limit(topology, measurement):
        return  # `_sample_disk_space` covers a volume that fills its disk.
    limit = get_effective_limit(topology, measurement)
    component = find_component(topology, measurement.subject)
    usage = _sample_data_size(RowSelector(measurement.subject), sampler, measurement) if limit else None
    if usage is None:
        return
    level, _ = evaluate_trend(measurement.trend, sampler.day)
    if level <= limit:  # a wide interval is not a present shortage
        usage = usage._replace(used=usage.used.clip(max=limit))
    if isinstance(component, Machine):
        consequence = _NODE_FULL_CONSEQUENCES[measurement.resource]
    else:
        consequence = _NOSPACE_CONSEQUENCE if isinstance(component, RaftGroup) else _VOLUME_FULL_CONSEQUENCE
    yield usage.to_consumption(
        measurement.subject, format_resource_name(topology, measurement), limit, consequence
    )


def _sample_disk_space(
    machine: Machine,
    disk: Disk,
    consumers: Sequence[ResourceConsumer],
    sampler: GrowthSampler,
    measured: _Measurements,
) -> Iterator[ResourceConsumption]:
    """Yield a data disk unless it is measured: from the machine's own rows, or as the sum of its local volumes."""
    if not disk.size or not is_specified(machine, "disks"):
        return
    # The data disk is already measured. `/` and `/var` count only if it is also the system disk.
    if any(
        disk.system or measurement.part not in ("/", "/var")
        for measurement in measured.get((machine.name, "storage"), ())
    ):
        return
    usage_by_consumer = []
    for consumer in consumers:
        volumes = (
            measurement
            for measurement in measured.get((consumer.name, "storage"), ())
            if measurement.part != SHARED_FILE_SYSTEM
            and (not consumer.selector.volumes or measurement.part == consumer.selector.volume)
        )
        largest_volume = max(volumes, key=lambda measurement: measurement.trend.level, default=None)
        if usage := _sample_data_size(consumer.selector, sampler, largest_volume):
            usage_by_consumer.append((consumer.name, usage))
    machine_use = _sample_data_size(RowSelector(machine.name, user_rows_only=True), sampler)
    if machine_use and disk is find_data_disk(machine):
        usage_by_consumer = [(machine.name, machine_use)]
    if not usage_by_consumer:
        return
    total = _sum_usage([usage for _, usage in usage_by_consumer])
    consequence = _NODE_FULL_CONSEQUENCES["storage"]
    if any(consumer.selector.role in CHAINS for consumer in consumers):
        consequence = "the chain node stops and must be resynced on a larger disk"
    resource = name_disk_resource("disk space", machine, disk)
    users = list(dict.fromkeys(name for name, _ in usage_by_consumer))
    yield total.to_consumption(machine.name, resource, disk.size, consequence, users)


def _sum_usage(usages: Sequence[_UsageSamples]) -> _UsageSamples:
    first, *others = usages
    return _UsageSamples(
        used=sum((usage.used for usage in others), start=first.used),
        daily=sum((usage.daily for usage in others), start=first.daily),
        source="; ".join(usage.source for usage in usages),
        growth_sources=tuple(dict.fromkeys(text for usage in usages for text in usage.growth_sources)),
        measured=all(usage.measured for usage in usages),
    )


def _sample_disk_endurance(
    machine: Machine, disk: Disk, consumers: Sequence[ResourceConsumer], sampler: GrowthSampler
) -> ResourceConsumption:
    return ResourceConsumption(
        machine.name,
        resource=f"endurance of {disk.name}",
        unit="B",
        used=np.zeros(sampler.count),
        daily=_sum_quantity(sampler, consumers, "writes"),
        limit=disk.endurance,
        consequence="the disk exceeds its rated write endurance and must be replaced",
        users=tuple(consumer.name for consumer in consumers),
        source="; ".join(sampler.format_sources(consumer.selector, "writes") for consumer in consumers),
        growth_sources=_collect_sources(sampler, consumers, "writes"),
    )


def _sample_requests(
    machine: Machine,
    resource: str,
    pods: Sequence[Workload],
    consumers_by_name: _Consumers,
    sampler: GrowthSampler,
    calculator: RequirementCalculator,
) -> Iterator[ResourceConsumption]:
    """Yield the CPU or memory that a machine's pods request or need, if any consumer has a growth row."""
    quantity = f"{resource}-growth"
    limit = float(getattr(machine, resource))
    growing_consumers = [
        consumers_by_name[workload.name]
        for workload in pods
        if workload.name in consumers_by_name
        and sampler.has_rows(consumers_by_name[workload.name].selector, quantity)
    ]
    if not growing_consumers or not limit or not is_specified(machine, resource):
        return
    requirements = {workload.name: calculator.for_workload(workload, resource) for workload in pods}
    rows = (row for entry in growing_consumers for _, row in sampler.select_rows(entry.selector, quantity))
    if any(entry.is_advice for entry in requirements.values()) and not any(row.origin for row in rows):
        return  # The bundled growth is that of a minimum which the machine already lacks. `fits` reports that.
    needs = {workload.name: calculator.get_need(workload, resource) for workload in pods}
    used = calculator.for_system(machine, resource).effective + sum(
        requirements[workload.name].effective for workload in pods
    )
    # Pods that share their rows grow as that many pods of their mean size.
    consumers_by_rows: dict[object, list[ResourceConsumer]] = {}
    for entry in growing_consumers:
        row_keys = tuple(key for key, _ in sampler.select_rows(entry.selector, quantity))
        consumers_by_rows.setdefault(row_keys, []).append(entry)
    daily_growth = np.zeros(sampler.count)
    for entries in consumers_by_rows.values():
        mean_need = fmean(needs[entry.name] for entry in entries)
        daily_growth += len(entries) * sampler.sample_daily_growth(entries[0].selector, quantity, mean_need)
    minimum_sources = [
        text for entry in requirements.values() if entry.least > entry.asked for text in entry.sources
    ]
    sources = _collect_sources(sampler, growing_consumers, quantity)
    has_blockchain_node = any(workload.is_blockchain for workload in pods)
    consequence = (
        _CHAIN_CONSEQUENCES[resource] if has_blockchain_node else "pods move to another node or stay Pending"
    )
    if len(growing_consumers) == 1 and used < limit:
        # A chain first grows into its own request. This is the mean growth until the machine is full.
        name = growing_consumers[0].name
        daily_growth *= (limit - used) / (limit - used + requirements[name].effective - needs[name])
    source = "; ".join(dict.fromkeys([*minimum_sources, *sources]))
    growing_pods = (
        workload for workload in pods if consumers_by_name.get(workload.name) in growing_consumers
    )
    days_grown = min(calculator.count_days_grown(workload, resource) for workload in growing_pods)
    yield _UsageSamples(used + daily_growth * days_grown, daily_growth, source, sources).to_consumption(
        machine.name, resource, limit, consequence, list(requirements)
    )


def _sample_pod_limits(
    topology: Topology, sampler: GrowthSampler, calculator: RequirementCalculator, measured: _Measurements
) -> Iterator[ResourceConsumption]:
    """Yield the CPU and memory of each chain pod against its limit. Without measurements, it needs the minimum."""
    for workload, resource in product(topology.workloads, _CHAIN_CONSEQUENCES):
        limit = get_pod_limit(workload, resource)
        measurement = next(iter(measured.get((workload.name, resource), ())), None)
        if not limit or (measurement and measurement.limit):
            continue
        pods = (measurement and measurement.pod_count) or workload.replicas
        if measurement and measurement.trend.fitted:
            used, daily = (samples / pods for samples in sample_measurement(measurement, sampler))
            usage = _UsageSamples.from_trend(measurement, used.clip(max=limit), daily)
        else:
            minimum = calculator.for_workload(workload, resource)
            if measurement:
                level = measurement.trend.level / pods
            else:
                level = calculator.get_used_share(workload, resource) * minimum.least
            if not 0 < level <= limit or (minimum.is_advice and not measurement):  # `fits` reports these.
                continue
            selector, quantity = build_row_selector(workload, topology), f"{resource}-growth"
            daily = sampler.sample_daily_growth(selector, quantity, level)
            days_grown = 0 if measurement else calculator.count_days_grown(workload, resource)
            usage = _UsageSamples(
                (level + daily * days_grown).clip(max=limit),
                daily,
                measurement.source if measurement else "; ".join(minimum.sources),
                sampler.list_sources(selector, quantity),
            )
        consequence = f"{_CHAIN_CONSEQUENCES[resource]}, unless you raise its `{resource}`"
        yield usage.to_consumption(workload.name, resource, limit, consequence)


def _sample_traffic(
    subject: str, resource: str, limit: float, consumers: Sequence[ResourceConsumer], sampler: GrowthSampler
) -> ResourceConsumption:
    growing_consumers = [
        consumer for consumer in consumers if sampler.has_rows(consumer.selector, "traffic-growth")
    ]
    daily_growth = np.zeros(sampler.count)
    for consumer in growing_consumers:
        traffic = sampler(consumer.selector, "traffic")
        daily_growth = daily_growth + traffic * sampler(consumer.selector, "traffic-growth")
    serves_chain = any(consumer.selector.role in CHAINS for consumer in consumers)
    consequence = "the chain nodes fall behind" if serves_chain else "the link is saturated"
    return ResourceConsumption(
        subject,
        resource,
        unit="bps",
        used=_sum_quantity(sampler, consumers, "traffic"),
        daily=daily_growth,
        limit=limit,
        consequence=consequence,
        users=tuple(dict.fromkeys(consumer.name for consumer in consumers)),
        source="; ".join(sampler.format_sources(consumer.selector, "traffic") for consumer in consumers),
        # Growth is a fraction of the traffic, so the forecast depends on both rows.
        growth_sources=_collect_sources(sampler, growing_consumers, "traffic", "traffic-growth"),
    )


def _add_responses(peers: ResourceConsumption, responses: Sequence[SampledResponses]) -> ResourceConsumption:
    if not responses:
        return peers
    sources = (source for sent in responses for source in sent.growth_sources)
    return replace(
        peers,
        used=peers.used + sum(sent.bps for sent in responses),
        daily=peers.daily + sum(sent.bps * sent.daily_share for sent in responses),
        consequence=f"requests fail, and {peers.consequence}",
        source=f"{peers.source}; the peak request rate times `response-size`",
        growth_sources=tuple(dict.fromkeys((*peers.growth_sources, *sources))),
    )


def _sample_uplinks(
    topology: Topology,
    sampler: GrowthSampler,
    consumers_by_name: _Consumers,
    responses: Sequence[SampledResponses],
) -> Iterator[ResourceConsumption]:
    """Yield each site's route to the internet, with its own blockchain traffic and that which it forwards."""
    routes = get_internet_routes(topology)
    for site in topology.sites:
        site_machines = {
            m.name for m in topology.machines if site.name in (m.site, routes.gateways.get(m.site))
        }
        # Count every replica at the site, since each one syncs the chain independently.
        consumers = [
            consumers_by_name[workload.name]
            for workload in topology.workloads
            for name in workload.machines[: workload.replicas]
            if name in site_machines
            and sampler.has_rows(consumers_by_name[workload.name].selector, "traffic")
        ]
        max_bandwidth_bps = routes.compute_bandwidth(site.name)
        if consumers and max_bandwidth_bps:
            uplink = _sample_traffic(site.name, "uplink", max_bandwidth_bps, consumers, sampler)
            outside = [sent for sent in responses if sent.is_outside and sent.machine in site_machines]
            yield _add_responses(uplink, outside)
            _, backup_bps = routes.compute_bandwidth_range(site.name, failures=1)
            if backup_bps < max_bandwidth_bps:
                yield _sample_traffic(site.name, "backup uplink", backup_bps, consumers, sampler)


def _sample_wireguard_load(
    topology: Topology, sampler: GrowthSampler, traffic_sampler: PriceSampler
) -> Iterator[ResourceConsumption]:
    """Yield the WireGuard load of a control-plane node that leads every Raft group and serves every watch.

    Blockchain traffic bypasses the tunnel.
    """
    control_plane = topology.control_plane
    if topology.overlay is None or not control_plane or not topology.raft_groups:
        return

    groups = [group for group in topology.raft_groups if control_plane[0].name in group.voters]
    # The sampled rates are in bytes per second.
    traffic_bps = 8 * sum(
        (sample_leader_rate(topology, group, traffic_sampler) for group in groups),
        start=sample_watch_rate(topology, traffic_sampler),
    )
    yield ResourceConsumption(
        control_plane[0].name,
        resource="WireGuard, one core",
        unit="bps",
        used=traffic_bps,
        daily=np.zeros(sampler.count),
        limit=WIREGUARD_RATE_BPS,
        consequence="encryption delays Raft and watch traffic",
        users=tuple(group.name for group in groups),
        source=f"E.wireguard kernel_throughput_per_core [E]: 3 Gbit/s; {load_traffic_table()['etcd-entry'].source}",
        growth_sources=(),
    )


def _sample_databases_and_volumes(
    topology: Topology, sampler: GrowthSampler, consumers_by_name: _Consumers
) -> Iterator[tuple[str, ResourceConsumption]]:
    """Yield each database, and each volume that its claim limits, with the volume's name."""
    for group in topology.raft_groups:
        if group.engine == "etcd" and (usage := _sample_data_size(ETCD_ROW_SELECTOR, sampler)):
            if size := group.database_size:
                daily_growth = sampler.sample_daily_growth(ETCD_ROW_SELECTOR, "growth", size)
                usage = _UsageSamples(
                    np.full(sampler.count, size), daily_growth, "`database-size` [T]", usage.growth_sources
                )
            quota_source = "configured quota [T]" if group.quota else "A.etcd quota_backend_bytes_default [S]"
            usage = usage._replace(source=f"{usage.source}; {quota_source}")
            quota = group.quota or ETCD_QUOTA_BYTES
            yield DATA_VOLUME, usage.to_consumption(group.name, "database quota", quota, _NOSPACE_CONSEQUENCE)
    for workload in topology.all_workloads:
        consequence = _RAFT_FULL_CONSEQUENCE if workload.group else _VOLUME_FULL_CONSEQUENCE
        for volume in list_data_volumes(workload):
            # `_sample_disk_space` covers a volume that fills its disk.
            if not workload.claims or fills_disk(topology, workload, volume):
                continue
            is_main = volume == DATA_VOLUME
            limit = workload.claims[0].size if is_main else get_claim_bytes(workload, volume)
            selector = consumers_by_name[workload.name].selector.on_volume(workload, volume)
            if limit and (usage := _sample_data_size(selector, sampler)):
                resource = "volume" if is_main else f"volume {volume}"
                yield volume, usage.to_consumption(workload.name, resource, limit, consequence)


def _sum_quantity(sampler: GrowthSampler, consumers: Sequence[ResourceConsumer], quantity: str) -> Samples:
    values = (
        sampler(consumer.selector, quantity)
        for consumer in consumers
        if sampler.has_rows(consumer.selector, quantity)
    )
    return sum(values, start=np.zeros(sampler.count))


def _collect_sources(
    sampler: GrowthSampler, consumers: Sequence[ResourceConsumer], *quantities: str
) -> tuple[str, ...]:
    """Return the distinct sources of these quantities for these workloads."""
    sources = (
        text
        for consumer in consumers
        for quantity in quantities
        for text in sampler.list_sources(consumer.selector, quantity)
    )
    return tuple(dict.fromkeys(sources))
