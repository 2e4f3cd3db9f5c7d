"""Choose a larger or faster disk, volume, link or quota for each one that runs out, and apply it to a design."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import date, timedelta
from itertools import chain, count
from typing import Literal

from meshlab.base.units import humanize_bandwidth, humanize_bytes
from meshlab.capacity.cost.hardware import carry_cost, is_bare_metal
from meshlab.capacity.cost.line import GIB
from meshlab.capacity.cost.offers import fit_offer, is_rented
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.data_centre import list_internet_links
from meshlab.capacity.forecast.fits import fits
from meshlab.capacity.forecast.headroom import Exhaustion
from meshlab.capacity.forecast.requirements import get_claim_bytes, resize_claim
from meshlab.capacity.usage.limits import fills_disk, find_component, format_resource_name, get_spec_limit
from meshlab.capacity.usage.summary import NEARLY_FULL_FRACTION
from meshlab.model import Disk, Machine, RaftGroup, Topology, Workload
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.chains.replicas import resize_pod
from meshlab.model.components import Link, Medium, Uplink, is_specified
from meshlab.model.hardware.billing import EBS_TYPES, get_billing_category
from meshlab.model.hardware.disks import find_resource_disk, find_volume_disk, list_disk_loads
from meshlab.model.hardware.volume_layout import list_data_volumes
from meshlab.model.health.loads import DISK_QUANTITIES, format_in_unit, get_disk_speed, list_loads
from meshlab.model.inputs import Measurement
from meshlab.model.scheduling import place

Kind = Literal["disk", "volume", "quota", "uplink", "network", "measured", "limit", "proxy"]
_SMALLEST_DISK_BYTES = 0.48e12
"""Data-centre disks come in doublings of this size."""
_DRIVE_WRITES = 1_825
"""The endurance of a read-intensive disk, in multiples of its size: one drive write per day for five years."""
MAX_PORT_RATE_BPS = 100e9
_SUGGESTED_MAX_QUOTA_BYTES = 8 * GIB
_MIB = 2**20
_GP3_MAX_IOPS = 80_000
_GP3_MAX_THROUGHPUT = 2_000 * _MIB
_EBS_BYTES_PER_IOPS = _MIB / 4
_EBS_IOPS_PER_GIB = 500
"""An EBS volume's IOPS limit its throughput, and its size limits its IOPS."""


@dataclass(frozen=True)
class Upgrade:
    """A new `size`, in bytes, cores or bits per second, for a `part` of the component `subject`.

    The kind ``measured`` is a file system that only a measurement describes, and ``limit`` the ``cores`` or ``memory``
    of a chain pod. The size of a ``proxy`` is its `max-in-flight`. `endurance` is that of a new disk. A disk that is
    too slow gets a `medium`, with `iops` and `throughput` (bytes per second) as in `Disk`.
    """

    kind: Kind
    subject: str
    part: str
    size: float
    needed_by: date
    endurance: float = 0.0
    resources: tuple[str, ...] = ()
    """The resources of the subject that would otherwise run out."""
    medium: Medium | None = None
    iops: int = 0
    throughput: float = 0.0

    @property
    def target(self) -> tuple[str, str, str]:
        """What it changes."""
        return self.kind, self.subject, self.part

    def apply(self, topology: Topology, sampler: PriceSampler) -> Topology:
        """Return the topology with the new size."""
        if self.kind == "measured":
            measurements = []
            for measurement in topology.inputs.measurements:
                resource = format_resource_name(topology, measurement)
                if (measurement.subject, resource) == (self.subject, self.part):
                    measurement = replace(measurement, limit=self.size)
                measurements.append(measurement)
            return replace(topology, inputs=replace(topology.inputs, measurements=tuple(measurements)))
        component = topology[self.subject]
        if isinstance(component, RaftGroup):
            return topology.with_component(replace(component, quota=self.size))
        if isinstance(component, Workload) and component.proxy and self.kind == "proxy":
            proxy = replace(component.proxy, max_in_flight=int(self.size))
            return topology.with_component(replace(component, proxy=proxy))
        if isinstance(component, Workload):
            resize = resize_pod if self.kind == "limit" else resize_claim
            return topology.with_component(resize(component, self.part, self.size))
        if isinstance(component, Machine):
            return topology.with_component(
                carry_cost(component, self._change_machine(component), topology, sampler)
            )
        for link in self._list_slow_links(topology):
            topology = topology.with_component(replace(link, bandwidth=self.size))
        return topology

    def _list_slow_links(self, topology: Topology) -> list[Uplink | Link]:
        return [link for link in list_links(topology, self.subject) if 0 < link.bandwidth < self.size]

    def _change_machine(self, machine: Machine) -> Machine:
        if self.kind == "network":
            return replace(machine, network_rate=self.size)
        disks = (self._change_disk(disk) if disk.name == self.part else disk for disk in machine.disks)
        return replace(machine, disks=tuple(disks))

    def find_offer(self, topology: Topology) -> Machine | None:
        """Return its machine as the cheapest offer that has the new disk or port; None if no offer does."""
        return fit_offer(topology, self._change_machine(topology.machine(self.subject)))

    def _change_disk(self, disk: Disk) -> Disk:
        if self.medium:
            disk = replace(disk, medium=self.medium, iops=self.iops, throughput=self.throughput)
        return replace(disk, size=self.size, endurance=self.endurance)

    def get_new_limit(self, resource: str) -> float:
        """Return the amount of one of its `resources` after the upgrade."""
        quantity = resource.partition(" ")[0].lower()
        if quantity in DISK_QUANTITIES:
            return get_disk_speed(self._change_disk(Disk(self.part, self.size)), quantity)[0]
        return self.endurance if quantity == "endurance" else self.size

    def _describe_speed(self) -> str:
        """Return text such as ``gp3 with 20,000 IOPS and 800 MiB/s``."""
        amounts = ((self.iops, "IOPS"), (self.throughput, "B/s"))
        speeds = " and ".join(format_in_unit(amount, unit) for amount, unit in amounts if amount)
        medium = "NVMe" if self.medium == "nvme" else str(self.medium)
        return f"{medium} with {speeds}" if speeds else medium

    def is_free(self, topology: Topology) -> bool:
        """Return whether this only changes a setting: a quota, a limit, or a claim on the cluster's own disks."""
        if self.kind != "volume":
            return self.kind in ("quota", "limit", "proxy")
        claim = next(claim for claim in topology.workload(self.subject).claims if claim.name == self.part)
        return claim.type == "local" or topology.platform.find_storage(claim) is not None

    def describe(self, topology: Topology, *, brief: bool = False) -> str:
        """Say what to do. Unless it is `brief`, the text for a new disk says how long its blockchain nodes resync."""
        if self.kind == "proxy":
            return f"raise the `max-in-flight` of the proxy of {self.subject} to {self.size:.0f}"
        if self.kind == "network" and is_rented(topology.machine(self.subject), topology):
            return f"{self._describe_replacement(topology)}, for a port of {humanize_bandwidth(self.size)}"
        if self.kind == "network":
            return f"upgrade the network interface of {self.subject} to {humanize_bandwidth(self.size)}"
        if self.kind == "uplink" and isinstance(topology[self.subject], Link):
            return f"upgrade the link {self.subject} to {humanize_bandwidth(self.size)}"
        if self.kind == "uplink":
            names = ", ".join(link.name for link in self._list_slow_links(topology))
            subject = f"{self.subject} ({names})" if names else self.subject
            return f"upgrade the uplink of {subject} to {humanize_bandwidth(self.size)}"
        size = humanize_bytes(self.size)
        if self.kind == "limit" and self.part == "cores":
            return f"raise the CPU limit of {self.subject} to {self.size:.4g} cores"
        if self.kind == "limit":
            return f"raise the memory limit of {self.subject} to {size}"
        if self.kind == "quota":
            warning = (
                ", which is above etcd's suggested maximum" if self.size > _SUGGESTED_MAX_QUOTA_BYTES else ""
            )
            return f"raise the database quota of {self.subject} to {size}{warning}"
        if self.kind == "volume":
            return f"expand the {self.part} volume of {self.subject} to {size}"
        if self.kind == "measured":
            return f"expand the {self.part} of {self.subject} to {size}"
        return self._describe_disk(topology, brief)

    def _describe_replacement(self, topology: Topology) -> str:
        offered = self.find_offer(topology)
        server = f"the offer {offered.offer}" if offered and offered.offer else "a rented server"
        return f"replace {self.subject} with {server}"

    def _describe_disk(self, topology: Topology, brief: bool) -> str:
        size = humanize_bytes(self.size)
        machine = topology.machine(self.subject)
        disk = next(disk for disk in machine.disks if disk.name == self.part)
        if not _is_physical(disk, machine, topology):
            if not self.medium:
                return f"expand the disk {self.part} of {self.subject} to {size}"
            return f"change the disk {self.part} of {self.subject} to {size} of {self._describe_speed()}"
        rating = f" of {self._describe_speed()}" if self.medium else ""
        if self.endurance and not brief:
            rating += f" rated for {self.endurance / 1e15:.3g} PB written"
        phrases = [f"replace the disk {self.part} of {self.subject} with {self.size / 1e12:g} TB{rating}"]
        if is_rented(machine, topology):
            phrases = [
                f"{self._describe_replacement(topology)}, for a disk of {self.size / 1e12:g} TB{rating}"
            ]
        if machine.instance_type:
            phrases.append("on an instance type that has it")
        if not brief:
            phrases += self._iter_resync_phrases(topology, machine, disk)
        return ", ".join(phrases)

    def _iter_resync_phrases(self, topology: Topology, machine: Machine, disk: Disk) -> Iterator[str]:
        for workload in topology.workloads:
            if not workload.is_blockchain or self.subject not in workload.machines:
                continue
            volumes = list_data_volumes(workload)
            if not any(find_volume_disk(topology, machine, workload, volume) is disk for volume in volumes):
                continue
            if topology.platform.get_service(workload).replica_count > 1:
                yield "one replica at a time"
            resync_time = estimate_recovery(topology, workload, self.subject).describe_resync()
            yield f"then {workload.name} resyncs for {resync_time}"


def list_links(topology: Topology, subject: str) -> list[Uplink | Link]:
    """Return what the upgrade of an uplink can change: a site's route to the internet, or one link."""
    component = topology[subject]
    return [component] if isinstance(component, Link) else list_internet_links(topology, subject)


def iter_rates_above(bps: float) -> Iterator[float]:
    """Yield the rates of ports and uplinks that are sold, without end. The higher ones bond several ports."""
    bonded = (MAX_PORT_RATE_BPS * 2**doublings for doublings in count())
    return (rate for rate in chain((1e9, 10e9, 25e9), bonded) if rate > bps)


def _is_physical(disk: Disk, machine: Machine, topology: Topology) -> bool:
    """Return whether a disk cannot grow in place: it is in a server, or it is an instance store."""
    is_instance_store = not machine.host and disk.medium == "nvme" and not disk.system
    return is_bare_metal(machine, topology) or is_instance_store


def apply_upgrades(topology: Topology, upgrades: Sequence[Upgrade]) -> Topology:
    """Return the topology with all the new sizes."""
    if upgrades:
        sampler = PriceSampler(1, 0, topology=topology)
        for upgrade in upgrades:
            topology = upgrade.apply(topology, sampler)
    return topology


def plan_upgrades(topology: Topology, exhaustions: Sequence[Exhaustion], day: date) -> tuple[Upgrade, ...]:
    """Return one upgrade for each part that runs out at fast growth, earliest first. Each lasts until the horizon."""
    measurements = {(m.subject, format_resource_name(topology, m)): m for m in topology.inputs.measurements}
    needs = [
        _state_need(topology, item, item.needed_by, measurements.get((item.subject, item.resource)))
        for item in exhaustions
        if item.needed_by and item.resource != "memory"  # `pod_limits.plan_limits` handles memory limits
    ]
    # A larger volume may in turn need a larger disk, so the sizes are chosen twice.
    volumes = [upgrade for upgrade in _choose_sizes(topology, needs) if upgrade.kind == "volume"]
    upgrades = _choose_sizes(topology, [*needs, *_iter_needs_of_claims(topology, volumes, day)])
    upgrades = _stagger_resyncs(topology, upgrades, day)
    # A claim can grow only once its disk has.
    return tuple(sorted((*upgrades, *_iter_claims_of_disks(topology, upgrades)), key=_get_order_key))


def _get_order_key(upgrade: Upgrade) -> tuple[date, bool]:
    return upgrade.needed_by, upgrade.kind != "disk"


def _iter_claims_of_disks(topology: Topology, upgrades: Sequence[Upgrade]) -> Iterator[Upgrade]:
    """Yield a larger claim for each chain volume that takes a whole disk, once all its replicas' disks have grown."""
    upgraded = apply_upgrades(topology, upgrades)
    for workload in (w for w in upgraded.workloads if w.is_blockchain and w.machines):
        for volume in list_data_volumes(workload):
            disks = {
                m: find_volume_disk(topology, topology.machine(m), workload, volume)
                for m in workload.machines
            }
            dates = []
            for upgrade in upgrades:
                disk = disks.get(upgrade.subject)
                if disk and disk.name == upgrade.part and disk.size < upgrade.size:
                    dates.append(upgrade.needed_by)
            claim = get_claim_bytes(workload, volume)
            is_expanded = any(
                (upgrade.subject, upgrade.part) == (workload.name, volume) for upgrade in upgrades
            )
            if is_expanded or not (dates and claim and fills_disk(upgraded, workload, volume)):
                continue
            claimable = min(
                _get_claimable_bytes(upgraded, upgraded.machine(m), workload, volume) for m in disks
            )
            if (size := (claim + claimable) // GIB * GIB) > claim:
                yield Upgrade("volume", workload.name, volume, size, max(dates))


def _get_claimable_bytes(topology: Topology, machine: Machine, workload: Workload, volume: str) -> float:
    """Return the bytes that can be claimed on the disk of a volume before it is nearly full."""
    pods = [(topology.workload(name), count) for name, count in place(topology).pods_on(machine.name).items()]
    disk = find_volume_disk(topology, machine, workload, volume)
    for load in list_disk_loads(topology, machine, pods):
        if load.disk is disk:
            return NEARLY_FULL_FRACTION * load.size - sum(load.claimed.values())
    return 0.0


def _stagger_resyncs(topology: Topology, upgrades: Sequence[Upgrade], day: date) -> tuple[Upgrade, ...]:
    """Give disk upgrades earlier dates, so that each replica of a Service has resynced before the next one stops."""
    staggered = list(upgrades)
    for service in (s for s in topology.platform.chain_services if s.replica_count > 1):
        seconds = max(estimate_recovery(topology, w).resync.quantile(0.95) for w in service.workloads)
        latest = date.max
        for index, upgrade in reversed(list(enumerate(staggered))):
            if upgrade.kind == "disk" and upgrade.subject in service.machines:
                staggered[index] = replace(upgrade, needed_by=max(min(upgrade.needed_by, latest), day))
                latest = staggered[index].needed_by - timedelta(math.ceil(seconds / 86_400))
    return tuple(sorted(staggered, key=lambda upgrade: upgrade.needed_by))


def _state_need(
    topology: Topology, item: Exhaustion, needed_by: date, measurement: Measurement | None
) -> Upgrade:
    """Return an upgrade to exactly the amount that is needed."""
    component = find_component(topology, item.subject)
    need = Upgrade(
        "measured", item.subject, item.resource, item.needed, needed_by, resources=(item.resource,)
    )
    stated_size = measurement and get_spec_limit(topology, item.subject, "storage", measurement.part)
    if stated_size == 0:  # only the measurement describes this file system
        return need
    if isinstance(component, RaftGroup):
        return replace(need, kind="quota")
    if isinstance(component, Workload):
        volume = item.resource.partition(" ")[2] or component.claims[0].name
        return replace(need, kind="volume", part=measurement.part if measurement else volume)
    if not isinstance(component, Machine):
        return replace(need, kind="uplink", part="uplink")
    if item.resource == "network":
        return replace(need, kind="network")
    disk = find_resource_disk(item.resource, component)
    assert disk is not None
    if measurement and measurement.part in ("/", "/var"):
        disk = next((other for other in component.disks if other.system), disk)
    need = replace(need, kind="disk", part=disk.name)
    if item.unit == "IOPS":
        return replace(need, size=0.0, iops=math.ceil(item.needed))
    if item.unit == "B/s":
        return replace(need, size=0.0, throughput=item.needed)
    return replace(need, size=0.0, endurance=item.needed) if item.resource.startswith("endurance") else need


def _iter_needs_of_claims(topology: Topology, volumes: Sequence[Upgrade], day: date) -> Iterator[Upgrade]:
    """Yield the disks that are too small for the expanded local volumes."""
    if not volumes:
        return
    for fit in fits(apply_upgrades(topology, volumes), day):
        if not fit.resource.startswith("storage") or fit.used <= fit.available or fit.machine not in topology:
            continue
        pods = place(topology).pods_on(fit.machine)
        dates = [volume.needed_by for volume in volumes if volume.subject in pods]
        machine = topology.machine(fit.machine)
        if dates and is_specified(machine, "disks") and (disk := find_resource_disk(fit.resource, machine)):
            # `_round_up` divides by the same fraction, so the claims get no second margin.
            yield Upgrade("disk", machine.name, disk.name, fit.used * NEARLY_FULL_FRACTION, min(dates))


def _choose_sizes(topology: Topology, needs: Sequence[Upgrade]) -> tuple[Upgrade, ...]:
    """Merge the needs of each part, and round them up to a size that is sold."""
    merged: dict[tuple[str, str], Upgrade] = {}
    for need in sorted(needs, key=lambda need: need.needed_by):
        first = merged.get((need.subject, need.part), need)
        merged[need.subject, need.part] = replace(
            first,
            size=max(first.size, need.size),
            endurance=max(first.endurance, need.endurance),
            iops=max(first.iops, need.iops),
            throughput=max(first.throughput, need.throughput),
            resources=tuple(dict.fromkeys((*first.resources, *need.resources))),
        )
    return tuple(_round_up(topology, need) for need in merged.values())


def _round_up(topology: Topology, need: Upgrade) -> Upgrade:
    """Return the upgrade at the next size that is sold, and that the need does not leave nearly full."""
    size = need.size / NEARLY_FULL_FRACTION
    if need.kind in ("uplink", "network"):
        return replace(need, size=next(rate for rate in iter_rates_above(0.0) if rate >= size))
    if need.kind != "disk":
        return replace(need, size=math.ceil(size / GIB) * GIB)
    machine = topology.machine(need.subject)
    disk = next(disk for disk in machine.disks if disk.name == need.part)
    if need.iops or need.throughput:
        need = _choose_speed(topology, machine, disk, need)
        if need.medium in EBS_TYPES:
            size = max(size, need.iops / _EBS_IOPS_PER_GIB * GIB)
    drive_writes = max(disk.endurance / (disk.size or math.inf), _DRIVE_WRITES)
    size = max(size, disk.size, need.endurance / NEARLY_FULL_FRACTION / drive_writes)
    if is_rented(machine, topology) and (offered := replace(need, size=size).find_offer(topology)):
        size = next(other.size for other in offered.disks if other.name == disk.name)
    elif _is_physical(disk, machine, topology):
        doublings = max(math.ceil(math.log2(size / _SMALLEST_DISK_BYTES)), 0)
        size = _SMALLEST_DISK_BYTES * 2.0**doublings
    else:
        size = math.ceil(size / GIB) * GIB
    return replace(need, size=size, endurance=size * drive_writes if disk.endurance else 0.0)


def _choose_speed(topology: Topology, machine: Machine, disk: Disk, need: Upgrade) -> Upgrade:
    """Return the medium and the speed that meet every need of a disk: a faster EBS volume on EC2, otherwise NVMe."""
    needs = {
        load.quantity: load.needed / NEARLY_FULL_FRACTION
        for load in list_loads(topology, place(topology).count_pods())
        if (load.subject, load.disk) == (machine.name, disk.name)
    }
    iops = math.ceil(needs.get("iops", 0.0) / 1_000) * 1_000
    throughput = float(math.ceil(needs.get("throughput", 0.0) / (25 * _MIB)) * 25 * _MIB)
    is_ebs = disk.medium in EBS_TYPES or (
        get_billing_category(machine, topology) == "aws" and not _is_physical(disk, machine, topology)
    )
    medium: Medium = "nvme"
    if is_ebs:
        iops = max(iops, disk.iops, math.ceil(throughput / _EBS_BYTES_PER_IOPS))
        throughput = max(throughput, disk.throughput)
        fits_gp3 = iops <= _GP3_MAX_IOPS and throughput <= _GP3_MAX_THROUGHPUT
        medium = "gp3" if fits_gp3 and disk.medium not in ("io1", "io2") else "io2"
    # Only what exceeds the medium's default is stated.
    default = Disk(disk.name, disk.size, medium)
    default_iops, _ = get_disk_speed(default, "iops")
    default_throughput, _ = get_disk_speed(default, "throughput")
    return replace(
        need,
        medium=medium,
        iops=iops if iops > default_iops else 0,
        throughput=throughput if throughput > default_throughput else 0.0,
    )
