"""The single changes (moves) of which a fix or a saving consists, with their estimated prices.

Moves are listed for groups of interchangeable machines: those with the same pool, site, size, taints and selected
labels. A size is an instance type or a factor such as ``2x-cpu``, and ``1x`` is the present size.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from meshlab.capacity.cost.hardware import OLD_PRICE_GAP, carry_cost
from meshlab.capacity.cost.instance_choices import (
    estimate_instance_price,
    get_series,
    is_burstable,
    list_priced_types,
)
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore import workers
from meshlab.capacity.explore.worker_change import WorkerChange, price_changes
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.model import Host, InputError, Machine, Topology
from meshlab.model.hardware.billing import get_price_region
from meshlab.model.hardware.instances import instance_type
from meshlab.model.scheduling.nodes import node_labels
from meshlab.model.scheduling.pools import list_selected_labels

_MAX_GROUPS = 8
_MAX_LOCATIONS = 12
_MAX_NODES_FOR_SMALLER_TYPES = 20
"""A larger group gains nothing from nodes of less than half its size, which only make the search slower."""
_MIN_SIZE_SHARE = 0.45


@dataclass(frozen=True)
class Move:
    """A change that can be made up to `limit` times, each for about `usd` per month (None: unknown).

    It replaces the nodes `before` with the nodes `after`. A move that `keeps_size` brings no new kind of node.
    """

    change: WorkerChange
    before: tuple[Machine, ...]
    after: tuple[Machine, ...]
    usd: float | None
    limit: int = 1
    keeps_size: bool = False

    def repeat(self, count: int) -> WorkerChange:
        """Return the change that makes this move `count` times."""
        return replace(self.change, added=self.change.added * count, removed=self.change.removed[:count])


class MoveCatalogue:
    """Lists the moves for some machines of a topology, which is the demand's or a variant of it."""

    def __init__(
        self, demand: ClusterDemand, topology: Topology, machines: Iterable[Machine], sampler: PriceSampler
    ) -> None:
        self._demand = demand
        self._topology = topology
        self._sampler = sampler
        self._selected_keys = list_selected_labels(topology)
        self._accessories_usd: dict[object, float | None] = {}
        kinds: dict[object, list[Machine]] = {}
        for machine in filter(workers.has_known_size, machines):
            key = (demand.pool_by_machine[machine.name], machine.site, self._get_selected_labels(machine))
            kinds.setdefault(key, []).append(machine)
        groups = (tuple(group) for kind in kinds.values() for group in workers.group_by_size(kind))
        self._groups = sorted(groups, key=len, reverse=True)

    def _get_selected_labels(self, machine: Machine) -> tuple[str | None, ...]:
        return tuple(map(node_labels(machine, self._topology).get, self._selected_keys))

    def iter_expansions(
        self, tied_nodes: Collection[str], *, lacks_cpu: bool, priced: bool
    ) -> Iterator[Move]:
        """Yield the moves that add capacity: in the `priced` types, or also in the next larger sizes.

        Nodes of one size are resized together. Those in `tied_nodes` may also be resized alone.
        """
        for machine in self._topology.machines:
            if machine.unschedulable and not machine.not_ready and workers.has_known_size(machine):
                change = WorkerChange(uncordoned=(machine.name,))
                yield Move(
                    change, before=(machine,), after=(workers.uncordon(machine),), usd=0.0, keeps_size=True
                )
        for rank, group in enumerate(self._groups):
            sizes = self._list_expansion_sizes(group, lacks_cpu=lacks_cpu, priced=priced)
            subsets: list[tuple[Machine, ...]] = [
                (machine,) for machine in group if machine.name in tied_nodes
            ]
            if rank < _MAX_GROUPS:
                yield from self._iter_additions(group, sizes)
                subsets.append(tuple(m for m in group if not m.unschedulable and not m.not_ready))
            for subset in dict.fromkeys(filter(None, subsets)):
                larger_sizes = [size for size in sizes if _is_larger(size, subset[0])]
                yield from self._iter_resizes(subset, larger_sizes)

    def _list_expansion_sizes(self, group: Sequence[Machine], *, lacks_cpu: bool, priced: bool) -> list[str]:
        """Return the other sizes to try for a group. An autoscaled group keeps its size in the `priced` search."""
        is_autoscaled = self._demand.pool_by_machine[group[0].name] in self._demand.autoscalers
        if is_autoscaled and priced:
            return []
        sizes = self._list_types(group, allows_burstable=not lacks_cpu)
        if not priced or not group[0].instance_type:
            sizes += [size for size in self._list_larger_sizes(group) if size not in sizes]
        return sizes

    def iter_removals(self, protected: Collection[str]) -> Iterator[Move]:
        """Yield a move for the nodes of each size, price and location. Those with the fewest pods go first."""
        for group in self._groups:
            classes: dict[object, list[Machine]] = {}
            for machine in reversed(group):
                if machine.name not in protected:
                    key = (machine.place, machine.host, machine.monthly_cost)
                    classes.setdefault(key, []).append(machine)
            for machines in classes.values():
                machines.sort(key=lambda machine: sum(self._demand.placement.pods_on(machine.name).values()))
                usd = self._get_instance_usd(machines[0])
                change = WorkerChange(removed=tuple(machine.name for machine in machines))
                yield Move(
                    change, before=(machines[0],), after=(), usd=-usd if usd else None, limit=len(machines)
                )

    def iter_cheaper_sizes(self) -> Iterator[Move]:
        """Yield the moves that resize a group to a smaller and cheaper type, which is not burstable unless it was."""
        for group in self._groups:
            sizes = [
                size
                for size in self._list_types(group, allows_burstable=False)
                if not _is_larger(size, group[0])
            ]
            yield from (move for move in self._iter_resizes(group, sizes) if move.usd and move.usd < 0)

    def _list_larger_sizes(self, group: Sequence[Machine]) -> Sequence[str]:
        """Return the next larger sizes; of instance types, only those with a price, unless none has one."""
        sizes = workers.list_larger_sizes(group)
        region = get_price_region(group[0], self._topology)
        return [size for size in sizes if self._sampler.has_price(size, region)] or sizes

    def _resize(self, machine: Machine, size: str) -> Machine:
        return carry_cost(machine, workers.resize_machine(machine, size), self._topology, self._sampler)

    def _list_types(self, group: Sequence[Machine], *, allows_burstable: bool) -> list[str]:
        """Return the other priced types, except those for which a type is at least as large and no dearer."""
        machine = group[0]
        min_share = _MIN_SIZE_SHARE if len(group) > _MAX_NODES_FOR_SMALLER_TYPES else 0.0
        may_burst = allows_burstable or is_burstable(machine.instance_type)
        candidates = []
        for priced_type in list_priced_types(machine, self._topology, self._sampler):
            if is_burstable(priced_type.name) and not may_burst:
                continue
            if min(priced_type.cores / machine.cores, priced_type.memory / machine.memory) >= min_share:
                candidates.append(self._resize(machine, priced_type.name))
        series = get_series(machine.instance_type)
        candidates.sort(
            key=lambda m: (self._get_instance_usd(m) or 0.0, get_series(m.instance_type) != series)
        )
        kept: list[Machine] = []
        for candidate in candidates:
            if not any(self._can_replace(cheaper, candidate) for cheaper in kept):
                kept.append(candidate)
        return [other.instance_type for other in kept if other is not machine]

    def _can_replace(self, machine: Machine, other: Machine) -> bool:
        """Return whether a machine is at least as large as another, and matches the same node selectors."""
        is_as_large = all(
            getattr(machine, key) >= getattr(other, key) for key in ("cores", "memory", "max_pods")
        )
        return is_as_large and self._get_selected_labels(machine) == self._get_selected_labels(other)

    def _iter_resizes(self, machines: tuple[Machine, ...], sizes: Sequence[str]) -> Iterator[Move]:
        for size in sizes:
            with suppress(InputError):  # the size does not exist, or a host is too small
                resized = tuple(self._resize(machine, size) for machine in machines)
                change = WorkerChange(size, tuple(machine.name for machine in machines))
                old_usd, new_usd = map(self._get_instance_usd, (machines[0], resized[0]))
                if _has_guessed_price(resized[0]):
                    usd = None
                elif old_usd is None or new_usd is None:
                    usd = self._price_by_bill(change)
                else:
                    usd = len(machines) * (new_usd - old_usd)
                yield Move(change, before=machines, after=resized, usd=usd)

    def _iter_additions(self, group: Sequence[Machine], sizes: Sequence[str]) -> Iterator[Move]:
        limit = max(workers.MAX_WORKERS, 4 * len(self._topology.workers))
        hosts = {host.name: host for host in self._topology.hosts if host.memory}
        for template in self._list_templates(group):
            for size in ("1x", *sizes):
                machine = template if size == "1x" else self._resize(template, size)
                change = WorkerChange(added=(machine,))
                move = Move(change, (), (machine,), usd=None, limit=limit, keeps_size=size == "1x")
                if machine.host in hosts:
                    yield from self._iter_guest_additions(move, machine, hosts[machine.host])
                elif size != "1x" and _has_guessed_price(machine):
                    yield move
                else:
                    yield replace(move, usd=self._price_worker(machine, group))

    def _iter_guest_additions(self, move: Move, machine: Machine, host: Host) -> Iterator[Move]:
        """Split the addition of a virtual machine in two: into the free memory of its host, and on new hosts."""
        free_memory = host.memory - sum(guest.memory for guest in self._topology.machines_in(host.name))
        if free_memory >= machine.memory:
            yield replace(move, usd=machine.monthly_cost or 0.0, limit=int(free_memory // machine.memory))
        # Each further worker gets a copy of the host.
        yield replace(move, after=(replace(machine, host=""),), usd=host.monthly_cost or machine.monthly_cost)

    def _list_templates(self, group: Sequence[Machine]) -> list[Machine]:
        """Return a machine to copy for each zone and host of the group's site, the least crowded first."""
        by_price = sorted(group, key=lambda m: (m.monthly_cost is None, m.monthly_cost))
        templates: dict[tuple[str, str], Machine] = {}
        for machine in by_price:
            templates.setdefault((machine.zone, machine.host), machine)
        # A location without a machine of the group gets the cheapest, if it is specified in the same detail.
        cheapest = by_price[0]
        locations = [(m.zone, m.host) for m in self._topology.machines_in(cheapest.site)]
        locations += [(zone.name, "") for zone in self._topology.zones if zone.site == cheapest.site]
        for zone, host in dict.fromkeys(locations):
            if bool(zone) == bool(cheapest.zone) and bool(host) == bool(cheapest.host):
                templates.setdefault((zone, host), replace(cheapest, zone=zone, host=host))
        counts = Counter((machine.zone, machine.host) for machine in group)
        ranked = sorted(templates, key=lambda location: (counts[location], location))
        return [templates[location] for location in ranked[:_MAX_LOCATIONS]]

    def _get_instance_usd(self, machine: Machine) -> float | None:
        return estimate_instance_price(machine, self._topology, self._sampler)

    def _price_by_bill(self, change: WorkerChange) -> float | None:
        return price_changes(self._topology, [change], self._sampler)[0].monthly

    def _price_worker(self, machine: Machine, group: Sequence[Machine]) -> float | None:
        """Return the price of a new worker. Its disks, addresses and traffic are priced once per group."""
        instance_usd = self._get_instance_usd(machine)
        own_size = (machine.cores, machine.memory) if instance_usd is None else None
        key = (group[0].name, own_size, machine.monthly_cost is None)
        if key not in self._accessories_usd:
            usd = self._price_by_bill(WorkerChange(added=(replace(machine, zone=group[0].zone),)))
            self._accessories_usd[key] = None if usd is None else usd - (instance_usd or 0.0)
        accessories_usd = self._accessories_usd[key]
        return None if accessories_usd is None else (instance_usd or 0.0) + accessories_usd


def _has_guessed_price(resized: Machine) -> bool:
    """Return whether a resized machine has a cost from the spec, but no list prices to adjust that cost by.

    Such a guess must not make the size look cheaper than one whose price is known.
    """
    return OLD_PRICE_GAP in resized.gaps or (resized.monthly_cost is not None and not resized.instance_type)


def _is_larger(size: str, machine: Machine) -> bool:
    """Return whether a size is a factor, or a type with more of one resource and no less of the other."""
    new, old = instance_type(size), instance_type(machine.instance_type)
    if new is None or old is None:
        return True
    return (
        new.cores >= old.cores
        and new.memory >= old.memory
        and (new.cores, new.memory) != (old.cores, old.memory)
    )
