"""Compare the speed of each disk, network interface and uplink with the requirements of its workloads.

This is the only comparison of speeds. `review` and `capacity` report its result, and `model.health.shortages` turns
it into outages for `fail`, `availability` and `simulate`.
"""

import math
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Literal, NamedTuple

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import humanize_bandwidth, humanize_bytes
from meshlab.model.components import Disk, Link, Machine, Site, Uplink, Workload, is_specified
from meshlab.model.hardware.disks import find_data_disk, find_volume_disk
from meshlab.model.hardware.volume_layout import list_data_volumes
from meshlab.model.network.internet import get_internet_routes
from meshlab.model.tables.clients import RowSelector, build_row_selector
from meshlab.model.tables.loading import (
    UNIT_SCALE,
    load_disk_table,
    load_growth_table,
    load_requirements_table,
)
from meshlab.model.topology import Topology

Quantity = Literal["iops", "throughput", "network", "uplink", "backup uplink"]
PodsByMachine = Mapping[str, Mapping[str, int]]
"""The number of pods of each workload, by machine."""
DISK_QUANTITIES: tuple[Quantity, ...] = ("iops", "throughput")
_GP2_IOPS_PER_GIB = 3
_GP2_BURST_IOPS = 3_000


class Need(NamedTuple):
    """A workload's minimum and recommended amount, and its typical traffic. Each is 0 if the tables lack it."""

    name: str
    least: float
    advised: float
    traffic: float = 0.0


@dataclass(frozen=True)
class Load:
    """The `needs` for one `quantity` of a machine or site, whose speed is between `low` and `high`.

    Amounts are in IOPS, in bytes per second for a disk, and in bits per second for a network. `disk` is the name of
    the disk, if any. With `is_assumed`, the spec does not state the hardware, or that the workloads run on it.
    """

    subject: str
    quantity: Quantity
    needs: tuple[Need, ...]
    low: float
    high: float
    is_assumed: bool
    disk: str = ""

    @property
    def resource(self) -> str:
        """A name such as ``uplink`` or ``IOPS of xvda``."""
        return f"{self.quantity.replace('iops', 'IOPS')} of {self.disk}" if self.disk else self.quantity

    @property
    def users(self) -> tuple[str, ...]:
        """The names of the workloads, and possibly ``etcd``."""
        return tuple(dict.fromkeys(need.name for need in self.needs))

    @property
    def minimum(self) -> float:
        """The sum of the minimums."""
        return sum(need.least for need in self.needs)

    @property
    def needed(self) -> float:
        """The amount that is needed: the minimums or the typical traffic, whichever is more."""
        return round(max(self.minimum, sum(need.traffic for need in self.needs)), 6)

    @property
    def is_short(self) -> bool:
        """Whether even the highest possible speed is too low."""
        return self.needed > self.high

    @property
    def is_unknown(self) -> bool:
        """Whether the answer depends on a speed that the spec does not state."""
        return not self.is_short and self.needed > self.low

    @property
    def unit(self) -> str:
        """``IOPS``, ``B/s`` or ``bps``."""
        return {"iops": "IOPS", "throughput": "B/s"}.get(self.quantity, "bps")

    def format_amount(self, amount: float) -> str:
        """Return an amount with the unit of this load."""
        return format_in_unit(amount, self.unit)

    def describe(self) -> str:
        """Return the required and the available speed, as one sentence without a full stop."""
        part = {"network": "network interface"}.get(self.quantity, self.quantity)
        if self.disk:
            part = f"disk {self.disk}"
        verb = "needs" if len(self.users) == 1 else "need"
        available = self.format_amount(self.high)
        if self.low < self.high:
            available = f"at most {available}"
        demand = f"{join_truncated(self.users)} {verb} {self.format_amount(self.needed)}"
        return f"{demand}, but the {part} of {self.subject} gives {available}"


def format_in_unit(amount: float, unit: str) -> str:
    """Return text such as ``3,000 IOPS``, ``2 Gbps``, ``125 MiB/s`` or, for the unit ``B``, ``2 TiB``."""
    if unit == "IOPS":
        return f"{amount:,.0f} IOPS"
    if unit == "bps":
        return humanize_bandwidth(amount)
    return humanize_bytes(amount) + unit.removeprefix("B")


def get_disk_speed(disk: Disk, quantity: str) -> tuple[float, float]:
    """Return the lowest and highest possible ``iops`` or ``throughput``: as stated, or the range of the medium."""
    if stated := float(getattr(disk, quantity)):
        return stated, stated
    row = load_disk_table().get((disk.medium, quantity))
    if row is None:
        return 0.0, math.inf
    if (disk.medium, quantity) == ("gp2", "iops") and disk.size:
        baseline = min(max(_GP2_IOPS_PER_GIB * disk.size // 2**30, row.low), row.high)
        return baseline, max(baseline, _GP2_BURST_IOPS)
    return row.low * UNIT_SCALE[row.unit], row.high * UNIT_SCALE[row.unit]


def list_loads(topology: Topology, pods: PodsByMachine | None = None) -> list[Load]:
    """Return the load on every disk, network interface and route to the internet of which something is needed.

    Without `pods`, only those with a stated machine count.

    Raises
    ------
    InputError
        One of the user's growth or requirements tables cannot be read.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> [load.describe() for load in list_loads(reference()) if load.is_short]
    []
    """
    calculator = _LoadCalculator(topology, _count_stated_pods(topology) if pods is None else pods)
    loads: list[Load] = []
    for machine in topology.machines:
        loads += [*calculator.iter_disk_loads(machine), calculator.compute_interface_load(machine)]
    for site in topology.sites:
        loads += calculator.iter_uplink_loads(site)
    placed_by_guess = {w.name for w in topology.workloads if not is_specified(w, "machines")}
    return [
        replace(load, is_assumed=True) if placed_by_guess.intersection(load.users) else load
        for load in loads
        if load.needs
    ]


def list_slow_uplinks(topology: Topology, load: Load) -> list[Uplink | Link]:
    """Return the uplinks and links on the route of a site that cannot carry its load."""
    parts = (part for hop in get_internet_routes(topology).hops[load.subject] for part in hop)
    links = (part for part in dict.fromkeys(parts) if isinstance(part, Uplink | Link))
    return [link for link in links if 0 < link.bandwidth < load.needed]


def _count_stated_pods(topology: Topology) -> PodsByMachine:
    pods: dict[str, Counter[str]] = {}
    for workload in topology.all_workloads:
        for machine in workload.machines[: workload.replicas]:
            pods.setdefault(machine, Counter())[workload.name] += 1
    return pods


class _LoadCalculator:
    """Adds up the needs of pods. A `RowSelector` picks one workload's rows in the requirements and growth tables."""

    def __init__(self, topology: Topology, pods: PodsByMachine) -> None:
        self._topology = topology
        self._requirements = load_requirements_table(topology)
        self._growth = load_growth_table(topology)
        self._needs: dict[tuple[RowSelector, str], Need] = {}
        self._etcd_voters = {
            voter for group in topology.raft_groups if group.engine == "etcd" for voter in group.voters
        }
        names_with_rows = {key.workload.split("/")[0] for key in (*self._requirements, *self._growth)}
        self._selectors = {
            workload.name: build_row_selector(workload, topology)
            for workload in topology.all_workloads
            if workload.role or workload.name.split("/")[0] in names_with_rows
        }
        self._pods = {
            machine: [(topology.workload(name), n) for name, n in counts.items() if name in self._selectors]
            for machine, counts in pods.items()
        }

    def _get_need(self, selector: RowSelector, quantity: str, count: int = 1) -> Need:
        """Return the need of `count` pods."""
        if (selector, quantity) not in self._needs:
            self._needs[selector, quantity] = self._read_need(selector, quantity)
        need = self._needs[selector, quantity]
        return need._replace(
            least=need.least * count, advised=need.advised * count, traffic=need.traffic * count
        )

    def _read_need(self, selector: RowSelector, quantity: str) -> Need:
        least, advised, _ = selector.sum_requirements(self._requirements, quantity)
        traffic_rows = selector.select_rows(self._growth, "traffic") if quantity == "bandwidth" else ()
        traffic = sum(row.mid * UNIT_SCALE[row.unit] for _, row in traffic_rows)
        return Need(selector.name, least, advised, traffic)

    def iter_disk_loads(self, machine: Machine) -> Iterator[Load]:
        """etcd writes to the system disk, and each part of a workload to the disk of its volume."""
        writers: dict[Disk | None, list[tuple[RowSelector, int]]] = {}
        if machine.name in self._etcd_voters:
            system_disk = next((disk for disk in machine.disks if disk.system), find_data_disk(machine))
            writers[system_disk] = [(RowSelector("etcd"), 1)]
        for workload, count in self._pods.get(machine.name, ()):
            if workload.volume != "local":
                continue
            for volume in list_data_volumes(workload):
                selector = self._selectors[workload.name].on_volume(workload, volume)
                disk = find_volume_disk(self._topology, machine, workload, volume)
                writers.setdefault(disk, []).append((selector, count))
        is_assumed = not is_specified(machine, "disks")
        for disk in filter(None, writers):
            for quantity in DISK_QUANTITIES:
                needs = (self._get_need(selector, quantity, count) for selector, count in writers[disk])
                known_needs = tuple(need for need in needs if need.least)
                low, high = get_disk_speed(disk, quantity)
                yield Load(
                    machine.name,
                    quantity,
                    needs=known_needs,
                    low=low,
                    high=high,
                    is_assumed=is_assumed,
                    disk=disk.name,
                )

    def _list_network_needs(self, pods: Sequence[tuple[Workload, int]], *quantities: str) -> tuple[Need, ...]:
        needs = (
            self._get_need(self._selectors[workload.name], quantity, count)
            for workload, count in pods
            for quantity in quantities
        )
        return tuple(need for need in needs if need.least or need.traffic)

    def compute_interface_load(self, machine: Machine) -> Load:
        """``bandwidth`` is traffic to the internet; ``network`` stays inside the site."""
        needs = self._list_network_needs(self._pods.get(machine.name, ()), "bandwidth", "network")
        rate = machine.network_rate
        is_assumed = not is_specified(machine, "network-rate")
        return Load(
            machine.name,
            quantity="network",
            needs=needs,
            low=rate,
            high=rate or math.inf,
            is_assumed=is_assumed,
        )

    def iter_uplink_loads(self, site: Site) -> Iterator[Load]:
        """Yield the load on the site's route, and on its backup uplink if that is slower."""
        routes = get_internet_routes(self._topology)
        low, high = routes.compute_bandwidth_range(site.name)
        if not low and (site.is_cloud or site.place == "hosted"):
            return
        pods = [
            pod
            for machine in self._topology.machines
            if site.name in (machine.site, routes.gateways.get(machine.site))
            for pod in self._pods.get(machine.name, ())
        ]
        # The traffic of an application may stay inside the site.
        needs = self._list_network_needs(pods, "bandwidth")
        managed = {workload.name for workload, _ in pods if workload.role}
        needs = tuple(need for need in needs if need.least or need.name in managed)
        load = Load(
            site.name,
            quantity="uplink",
            needs=needs,
            low=low,
            high=high,
            is_assumed=routes.is_assumed(site.name),
        )
        yield load
        backup_low, backup_high = routes.compute_bandwidth_range(site.name, failures=1)
        if (backup_low, backup_high) != (low, high):
            yield replace(load, quantity="backup uplink", low=backup_low, high=backup_high)
