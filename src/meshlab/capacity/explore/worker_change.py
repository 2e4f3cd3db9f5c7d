"""A change to the size and number of workers, with its price and description."""

import math
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple, cast

import numpy as np

from meshlab.base.messages.sanitize import format_count
from meshlab.capacity.cost.bill import sample_monthly_total
from meshlab.capacity.cost.hardware import estimate_purchase, is_bare_metal
from meshlab.capacity.cost.instance_choices import is_burstable
from meshlab.capacity.cost.line import is_spot
from meshlab.capacity.cost.offers import is_rented, list_offers, order_like, sum_setup_fees
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore import workers
from meshlab.capacity.explore.chain_placement import add_server, with_machines
from meshlab.capacity.explore.upgrades import Upgrade, apply_upgrades
from meshlab.capacity.forecast.node_autoscalers import describe_limits
from meshlab.model import Machine, MachineGroup, Topology, Workload
from meshlab.model.chains.recovery import estimate_recovery
from meshlab.model.hardware.billing import get_price_region
from meshlab.model.hardware.disks import find_volume_disk
from meshlab.model.scheduling.redundancy import first_few, list_worker_sites
from meshlab.simulate.input_samples import compute_median

_MAX_NAMED_UPGRADES = 4
_ON_UNSIZED_HOST = "capacity on hosts of unknown size: set the hosts' `memory` in the spec"
_ACCESSORY_ITEMS = ("EBS ", "IP transit ")
"""The beginnings of bill items without which a machine's price is still a useful lower bound."""
_SITE_ITEMS = ("uplink ", "IP transit ", "top-of-rack ")
"""The beginnings of bill items that have no price until a site gets its first colocated server."""


class NewReplica(NamedTuple):
    """A further replica of a chain: on a copy of `machine` if that `is_bought`, and otherwise on the machine itself."""

    workload: str
    machine: Machine
    is_bought: bool


@dataclass(frozen=True)
class WorkerChange:
    """Uncordon and resize some machines, add and remove workers, and enlarge disks, volumes, links, quotas and limits.

    `added` holds the machine that each new worker copies, at the new worker's size and location. `monthly` is the
    rise of the median bill in USD, or None if a machine has no price. It is a lower bound if `unpriced` names parts
    that it leaves out. `cores` and `memory` (bytes) are the added capacity.
    """

    size: str = "1x"
    """The new size of the `resized` machines: a factor or an instance type. ``1x`` means unchanged."""
    resized: tuple[str, ...] = ()
    added: tuple[Machine, ...] = ()
    monthly: float | None = None
    cores: float = 0.0
    memory: float = 0.0
    description: str = ""
    unpriced: tuple[str, ...] = ()
    other_sizes: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """Further pairs of a size and its machines, if several pools are resized."""
    uncordoned: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
    dedicated: tuple[tuple[Workload, Machine], ...] = ()
    """Further new workers, each with the workload of which it runs one pod and nothing else."""
    upgrades: tuple[Upgrade, ...] = ()
    purchase: float = 0.0
    """The estimated USD to pay once for hardware. `monthly` includes its depreciation."""
    replicas: tuple[NewReplica, ...] = ()
    brief: str = ""
    """The `description` without the details that only the operator needs, such as sync times."""
    setup: float = 0.0
    """The part of `purchase` that is setup fees of rented servers."""

    @property
    def resizes(self) -> tuple[tuple[str, tuple[str, ...]], ...]:
        """Every pair of a new size and the machines that get it."""
        if self.size == "1x":
            return self.other_sizes
        return ((self.size, self.resized), *self.other_sizes)

    def apply(self, topology: Topology) -> Topology:
        """Return the topology with this change, and with the pods moved that overflow their machine."""
        return workers.rebalance(self.apply_to_machines(topology))

    def apply_to_machines(self, topology: Topology) -> Topology:
        """Return the topology with this change, and with every pod on its stated machine."""
        for name in self.uncordoned:
            topology = topology.with_component(workers.uncordon(topology.machine(name)))
        for size, names in self.resizes:
            topology = workers.with_worker_size(topology, size, names, list_offers)
        topology, _ = workers.add_workers(topology, [order_like(topology, m) for m in self.added])
        for workload in dict.fromkeys(workload for workload, _ in self.dedicated):
            templates = [order_like(topology, m) for owner, m in self.dedicated if owner == workload]
            topology, new_names = workers.add_workers(topology, templates)
            topology = topology.with_component(replace(workload, machines=tuple(new_names)))
        uplinks = [upgrade for upgrade in self.upgrades if upgrade.kind == "uplink"]
        topology = apply_upgrades(topology, self.without_upgrades(uplinks).upgrades)
        for name, machine, is_bought in self.replicas:
            node = machine.name
            if is_bought:
                topology, node = add_server(topology, machine)
            chain = topology.workload(name)
            topology = topology.with_component(with_machines(chain, (*filter(None, chain.bound), node)))
        topology = apply_upgrades(topology, uplinks)  # A site may get its uplinks with its first server.
        return workers.remove_workers(topology, self.removed) if self.removed else topology

    def without_upgrades(self, upgrades: Sequence[Upgrade]) -> WorkerChange:
        """Return the change without some of its upgrades."""
        return replace(self, upgrades=tuple(upgrade for upgrade in self.upgrades if upgrade not in upgrades))

    def followed_by(self, *others: WorkerChange) -> WorkerChange:
        """Return the changes as one, without a price or a description."""
        changes = (self, *others)
        resizes = [resize for change in changes for resize in change.resizes]
        size, resized = resizes[0] if resizes else ("1x", ())
        parts: dict[str, Any] = {}
        for name in ("added", "uncordoned", "removed", "dedicated", "upgrades", "replicas"):
            parts[name] = tuple(part for change in changes for part in getattr(change, name))
        return WorkerChange(size, resized, other_sizes=tuple(resizes[1:]), **parts)

    @property
    def has_larger_parts(self) -> bool:
        """Whether it enlarges a disk, volume, link or quota, and not only the limits of pods."""
        return any(upgrade.kind not in ("limit", "proxy") for upgrade in self.upgrades)

    @property
    def new_workers(self) -> tuple[Machine, ...]:
        """The templates of the `added` and the `dedicated` workers, and of those for new `replicas`."""
        bought = (replica.machine for replica in self.replicas if replica.is_bought)
        return (*self.added, *(machine for _, machine in self.dedicated), *bought)

    @property
    def price(self) -> str:
        """The extra cost as text."""
        if not self.purchase:
            return self._monthly_price
        if self.purchase == self.setup:
            return f"{self._monthly_price}, and {self.setup:,.0f} USD to set up"
        purchase = f"{self.purchase:,.0f} USD to buy"
        if self.monthly is None:
            return f"at least {purchase}, monthly price unknown"
        return f"about {purchase}, {self._monthly_price} on the bill" if self.monthly else f"about {purchase}"

    @property
    def _monthly_price(self) -> str:
        if self.monthly is None:
            return "price unknown"
        if self.unpriced and any(map(is_spot, self.added)):
            return f"about {self.monthly:+,.0f} USD per month at estimated spot prices"
        return f"{'at least ' if self.unpriced else ''}{self.monthly:+,.0f} USD per month"

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data."""
        added = [
            {"like": m.name, "zone": m.zone, "host": m.host, "instance_type": m.instance_type}
            for m in self.new_workers
        ]
        upgrades = [vars(upgrade) | {"needed_by": str(upgrade.needed_by)} for upgrade in self.upgrades]
        return {
            "description": self.description,
            "size": self.size,
            "resized": list(self.resized),
            "other_sizes": [{"size": size, "resized": list(names)} for size, names in self.other_sizes],
            "added": added,
            "added_replicas": dict(Counter(replica.workload for replica in self.replicas)),
            "uncordoned": list(self.uncordoned),
            "removed": list(self.removed),
            "upgrades": upgrades,
            "added_cores": self.cores,
            "added_memory": self.memory,
            "costs_more_per_month": self.monthly,
            "purchase_usd": self.purchase,
            "cost_is_at_least": bool(self.unpriced),
            "not_in_cost": list(self.unpriced),
        }


def count_unbilled_capacity(before: Topology, after: Topology, sampler: PriceSampler) -> dict[str, float]:
    """Count the added capacity that looks free in the bill only because its price is unknown."""
    sizes = {machine.name: (machine.cores, machine.memory) for machine in before.machines}
    changed_machines = [
        machine for machine in after.machines if sizes.get(machine.name) != (machine.cores, machine.memory)
    ]
    unsized_hosts = {host.name for host in after.hosts if not host.memory}
    counts = {_ON_UNSIZED_HOST: float(sum(machine.host in unsized_hosts for machine in changed_machines))}
    resized_machines = {m.name: m for m in changed_machines if m.name in sizes and not m.host}
    if resized_machines:
        resized_topology = replace(before, components=tuple(resized_machines.get(c.name, c) for c in before))
        new_cost, _ = sample_monthly_total(resized_topology, sampler)
        old_cost, _ = sample_monthly_total(before, sampler)
        if np.array_equal(new_cost, old_cost):
            counts["the new size of resized machines"] = len(resized_machines)
    return {item: count for item, count in counts.items() if count}


def price_changes(
    topology: Topology, changes: Iterable[WorkerChange], sampler: PriceSampler
) -> list[WorkerChange]:
    """Return the changes with their price, added capacity and description."""
    cost, unpriced = sample_monthly_total(topology, sampler)
    priced_changes = []
    for change in changes:
        variant = change.apply_to_machines(topology)
        new_cost, new_unpriced = sample_monthly_total(variant, sampler)
        resized = replace(change, upgrades=()).apply_to_machines(topology) if change.upgrades else variant
        unbilled_capacity = count_unbilled_capacity(topology, resized, sampler)
        left_out = _list_changed_unpriced_items(unpriced, new_unpriced)
        is_priced = not unbilled_capacity and all(item.startswith(_ACCESSORY_ITEMS) for item in left_out)
        is_priced = is_priced and _are_upgrades_priced(resized, change.upgrades, sampler)
        description = _describe_change(change, topology, variant)
        has_details = change.replicas or change.upgrades
        brief = _describe_change(change, topology, variant, brief=True) if has_details else description
        condition = ", if the hosts have the memory for it" if _ON_UNSIZED_HOST in unbilled_capacity else ""
        priced_changes.append(
            replace(
                change,
                monthly=compute_median(new_cost) - compute_median(cost) if is_priced else None,
                unpriced=(*left_out, *_list_foreign_prices(topology, variant, sampler)) if is_priced else (),
                cores=_sum_machines(variant, "cores") - _sum_machines(topology, "cores"),
                memory=_sum_machines(variant, "memory") - _sum_machines(topology, "memory"),
                description=description + condition,
                brief=brief + condition,
                purchase=estimate_purchase(topology, variant, sampler),
                setup=sum_setup_fees(topology, variant),
            )
        )
    return priced_changes


def _list_changed_unpriced_items(before: Mapping[str, float], after: Mapping[str, float]) -> list[str]:
    """Return the bill items without a price whose quantity changes. The extra cost leaves them out."""
    items = []
    for item in {**after, **before}:
        difference = after.get(item, 0) - before.get(item, 0)
        is_priced_now = difference < 0 and item.startswith(_SITE_ITEMS)
        if difference and not is_priced_now:
            items.append(item)
    return items


def _are_upgrades_priced(topology: Topology, upgrades: Sequence[Upgrade], sampler: PriceSampler) -> bool:
    """Return whether each kind of upgrade is free, is a part with a purchase price, or raises the bill."""
    by_kind: dict[str, list[Upgrade]] = {}
    for upgrade in upgrades:
        is_part = upgrade.kind == "disk" and is_bare_metal(topology.machine(upgrade.subject), topology)
        is_offer = upgrade.kind == "network" and is_rented(topology.machine(upgrade.subject), topology)
        if not (is_part or upgrade.is_free(topology) or (is_offer and upgrade.find_offer(topology))):
            by_kind.setdefault(upgrade.kind, []).append(upgrade)
    for group in by_kind.values():
        new_cost, _ = sample_monthly_total(apply_upgrades(topology, group), sampler)
        old_cost, _ = sample_monthly_total(topology, sampler)
        if new_cost.sum() <= old_cost.sum():
            return False
    return True


def _sum_machines(topology: Topology, resource: str) -> float:
    return float(sum(getattr(machine, resource) for machine in topology.machines))


def _list_foreign_prices(before: Topology, after: Topology, sampler: PriceSampler) -> list[str]:
    """Return a hint for each new instance that is priced as in the default region instead of its own."""
    new_types = {
        (machine.instance_type, get_price_region(machine, after))
        for machine in after.machines
        if machine.monthly_cost is None
        and (machine.name not in before or before[machine.name] is not machine)
    }
    return [
        f"the regional surcharge of {name}: add its price in {region} to your prices"
        for name, region in sorted(new_types)
        if sampler.is_fallback_price(name, region)
    ]


def rank_changes(topology: Topology, changes: Sequence[WorkerChange]) -> tuple[WorkerChange, ...]:
    """Sort priced changes, cheapest first, and drop oversized ones. Unpriced ones come last, smallest first."""
    cores, memory = (_sum_machines(topology, resource) for resource in ("cores", "memory"))

    def get_sort_key(option: WorkerChange) -> tuple[float, bool, float, int]:
        price = math.inf if option.monthly is None else round(option.monthly)
        added_share = round(option.cores / cores + option.memory / memory, 6)
        return price, bool(option.unpriced), added_share, len(option.resized)

    def only_copies_nodes(option: WorkerChange) -> bool:
        return not option.resized and all(
            machine.instance_type == topology.machine(machine.name).instance_type for machine in option.added
        )

    def displaces(cheaper: WorkerChange, option: WorkerChange) -> bool:
        """Return whether the cheaper change is no larger than `option` in any respect."""
        # More of the same nodes is the simplest change, so another type or size does not displace it.
        return (
            set(cheaper.resized) <= set(option.resized)
            and len(cheaper.added) <= len(option.added)
            and (only_copies_nodes(cheaper) or not only_copies_nodes(option))
            and cheaper.cores <= option.cores
            and cheaper.memory <= option.memory
        )

    distinct_changes = {change.description: change for change in changes}.values()
    ranked_options: list[WorkerChange] = []
    for option in sorted(distinct_changes, key=get_sort_key):
        if not any(displaces(cheaper, option) for cheaper in ranked_options):
            ranked_options.append(option)
    return tuple(ranked_options)


def _format_size(machine: Machine) -> str:
    if is_burstable(machine.instance_type):
        return f"burstable {machine.instance_type}"
    size = machine.instance_type or f"{machine.cores} cores and {machine.memory / 2**30:.4g} GiB"
    return f"{size} (the offer {machine.offer})" if machine.offer else size


def _describe_replicas(change: WorkerChange, chain: Workload, after: Topology, brief: bool) -> str:
    replicas = [replica for replica in change.replicas if replica.workload == chain.name]
    nodes = [replica.machine.name for replica in replicas if not replica.is_bought]
    places_by_size: dict[str, list[str]] = {}
    for machine in (replica.machine for replica in replicas if replica.is_bought):
        disk = find_volume_disk(after, machine, chain)
        size = _format_size(machine)
        if disk and disk.size and not brief:
            size += f" and a disk of {disk.size / 1e12:.3g} TB"
        places_by_size.setdefault(size, []).append(machine.place)
    for size, places in places_by_size.items():
        counts = sorted(Counter(places).items())
        shares = ", ".join(f"{count} in {place}" for place, count in counts)
        location = f"({shares})" if len(counts) > 1 else f"in {places[0]}"
        machines = f"{len(places)} new workers" if len(places) > 1 else "a new worker"
        nodes.append(f"{machines} {location} with {size}")
    noun = f"{len(replicas)} replicas" if len(replicas) > 1 else "a replica"
    text = f"add {noun} of {chain.name} on {' and '.join(nodes)}"
    if not brief:
        text += f", with a first sync of {estimate_recovery(after, chain).describe_resync()}"
    return text


def _describe_additions(change: WorkerChange, before: Topology, after: Topology) -> list[str]:
    """Return a phrase for each size of the `added` workers, with their locations if those say anything."""
    # The added workers come before the dedicated ones and those for replicas.
    new_machines = [machine for machine in after.machines if machine.name not in before][: len(change.added)]
    template_names = {
        machine.name: original.name for machine, original in zip(new_machines, change.added, strict=True)
    }
    has_several_sites = len(list_worker_sites(before)) > 1
    phrases = []
    for pool in workers.group_by_size(new_machines):
        places: Counter[str] = Counter()
        for machine in pool:
            if machine.host:
                places[f"on {machine.host}"] += 1
            elif machine.zone or has_several_sites:
                places[f"in {machine.place}"] += 1
        first = pool[0]
        phrase = f"add {format_count(len(pool), 'worker')} like {template_names[first.name]} with {_format_size(first)}"
        for place, count in sorted(places.items()):
            phrase += f", {place}" if len(places) == 1 else f", {count} {place}"
        phrases.append(phrase)
    return phrases


def _describe_change(change: WorkerChange, before: Topology, after: Topology, *, brief: bool = False) -> str:
    phrases = []
    if change.uncordoned:
        phrases.append(f"uncordon {first_few(change.uncordoned)}")
    if change.removed:
        phrases.append(f"remove {first_few(change.removed)}")
    for group in after.get_components(MachineGroup):
        if describe_limits(group) != describe_limits(cast("MachineGroup", before[group.name])):
            phrases.append(f"raise the limit of {group.name} to {describe_limits(group)}")
    resized_machines = [after.machine(name) for _, names in change.resizes for name in names]
    for pool in workers.group_by_size(resized_machines):
        phrases.append(f"resize {first_few([machine.name for machine in pool])} to {_format_size(pool[0])}")
    phrases += _describe_additions(change, before, after)
    for (workload, machine), count in Counter(change.dedicated).items():
        data_disk = machine.disks[-1]
        phrases.append(
            f"add {format_count(count, 'worker')} for {workload.name} with {_format_size(machine)}, "
            f"and {data_disk.size / 1e12:.3g} TB for its data"
        )
    chains = dict.fromkeys(replica.workload for replica in change.replicas)
    phrases += [_describe_replicas(change, after.workload(name), after, brief) for name in chains]
    if hosts := [host.name for host in after.hosts if host.name not in before]:
        phrases.append(f"add the host{'s' if len(hosts) > 1 else ''} {first_few(hosts)}")
    phrases += [
        upgrade.describe(before if upgrade.subject in before else after, brief=brief)
        for upgrade in change.upgrades[:_MAX_NAMED_UPGRADES]
    ]
    if others := change.upgrades[_MAX_NAMED_UPGRADES:]:
        phrases.append(f"make {len(others)} more such upgrades, for {first_few([u.subject for u in others])}")
    return "; ".join(phrases)
