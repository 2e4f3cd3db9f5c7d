"""What a change of hardware costs, per month and once, and how many days pass until it is in use.

A machine's `gaps` name the fields that are assumed. `OLD_PRICE_GAP` marks a cost that could not be updated.
"""

import math
from collections.abc import Iterable
from dataclasses import replace

import numpy as np

from meshlab.capacity.cost.line import GIB, HOURS_PER_MONTH
from meshlab.capacity.cost.offers import (
    OfferSource,
    find_machine_offer,
    fit_offer,
    is_rented,
    list_bought_machines,
    list_offers,
    sum_setup_fees,
)
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.cost.rack import (
    INCLUDED_DISK_BYTES,
    INCLUDED_MEMORY_BYTES,
    find_colocated_machines,
    is_server_sized,
)
from meshlab.model import Disk, Machine, Topology
from meshlab.model.chains.recovery import SyncTime
from meshlab.model.hardware.billing import EBS_TYPES, get_billing_category, get_price_region
from meshlab.model.health.loads import get_disk_speed
from meshlab.simulate.input_samples import CONFIDENCE

OLD_PRICE_GAP = "monthly-cost: that of the previous size"


def is_bare_metal(machine: Machine, topology: Topology) -> bool:
    """Return whether a machine is a physical server. Parts are bought for it, unless it is rented."""
    return not (machine.host or machine.instance_type) and get_billing_category(machine, topology) == "rack"


def carry_cost(
    old: Machine, new: Machine, topology: Topology, sampler: PriceSampler, source: OfferSource = list_offers
) -> Machine:
    """Return the changed machine with its stated cost plus the difference. An unknown difference becomes a gap.

    A rented server cannot be changed, so it becomes the cheapest offer that is large enough.
    """
    if new != old and is_rented(old, topology):
        return _replace_rented(old, new, fit_offer(topology, new, source), sampler)
    has_price_row = sampler.has_user_price(old.name)
    if new == old or (old.monthly_cost is None and old.purchase_cost is None and not has_price_row):
        return new
    difference = None if has_price_row else _estimate_monthly_difference(old, new, topology, sampler)
    if difference is not None and old.purchase_cost is not None:
        # New parts are depreciated with their server.
        parts_usd = difference * sampler.get_median_price("server-life")
        return replace(new, purchase_cost=round(old.purchase_cost + parts_usd, 2))
    if difference is None or old.monthly_cost is None:
        return replace(new, gaps=tuple(dict.fromkeys((*new.gaps, OLD_PRICE_GAP))))
    # A discounted machine that shrinks cannot save the whole difference of the list prices.
    share = min(new.memory / old.memory, new.cores / old.cores) if difference < 0 else 1.0
    return replace(new, monthly_cost=round(max(old.monthly_cost + difference, old.monthly_cost * share), 2))


def _replace_rented(old: Machine, new: Machine, offered: Machine | None, sampler: PriceSampler) -> Machine:
    # An offer does not state its system disk.
    is_comparable = [d for d in old.disks if d.system] == [d for d in new.disks if d.system]
    if offered and is_comparable and not sampler.has_user_price(old.name):
        return offered
    return replace(new, offer="", gaps=tuple(dict.fromkeys((*new.gaps, OLD_PRICE_GAP))))


def _estimate_monthly_difference(
    old: Machine, new: Machine, topology: Topology, sampler: PriceSampler
) -> float | None:
    price = sampler.get_median_price
    region = get_price_region(old, topology)
    is_resized = (old.cores, old.memory) != (new.cores, new.memory)
    changed_disks = [
        (before, after) for before, after in zip(old.disks, new.disks, strict=True) if before != after
    ]
    if old.network_rate != new.network_rate:
        return None
    if is_bare_metal(old, topology) and (is_server_sized(old) or not is_resized):
        disk_bytes = sum(after.size - before.size for before, after in changed_disks)
        parts_usd = _price_parts(sampler, new.cores - old.cores, new.memory - old.memory, disk_bytes)
        return parts_usd / price("server-life")
    usd = 0.0
    for before, after in changed_disks:
        if not _can_price_change(before, after):
            return None
        usd += _price_volume(after, region, sampler) - _price_volume(before, region, sampler)
    if old.instance_type == new.instance_type:
        return None if is_resized else usd
    if not all(sampler.has_price(machine.instance_type, region) for machine in (old, new)):
        return None
    return usd + HOURS_PER_MONTH * (price(new.instance_type, region) - price(old.instance_type, region))


def _can_price_change(old: Disk, new: Disk) -> bool:
    """Return whether an EBS volume changes only its size, or is gp2 or gp3 before and after."""
    is_only_resized = (old.medium, old.iops, old.throughput) == (new.medium, new.iops, new.throughput)
    return old.medium in EBS_TYPES and (is_only_resized or {old.medium, new.medium} <= {"gp2", "gp3"})


def _price_volume(disk: Disk, region: str, sampler: PriceSampler) -> float:
    """Return the monthly USD for the size of an EBS volume, and for the speed of gp3 beyond its baseline."""
    price = sampler.get_median_price
    usd = disk.size / GIB * price(disk.medium, region)
    if disk.medium == "gp3":
        baseline = Disk(disk.name, disk.size, "gp3")
        for quantity, unit in (("iops", 1), ("throughput", 2**20)):
            included, _ = get_disk_speed(baseline, quantity)
            extra = getattr(disk, quantity) - included
            usd += max(extra, 0.0) / unit * price(f"gp3-{quantity}")
    return usd


def _price_parts(sampler: PriceSampler, cores: float = 0, memory: float = 0, disk_bytes: float = 0) -> float:
    amounts = {"server-core": cores, "server-memory": memory / GIB, "server-disk": disk_bytes / 1e12}
    return sum(max(amount, 0.0) * sampler.get_median_price(item) for item, amount in amounts.items())


def estimate_purchase(before: Topology, after: Topology, sampler: PriceSampler) -> float:
    """Return the USD to pay once for new parts, new servers and setup fees.

    A new server costs its `purchase_cost`. One that has no price at all is estimated, if it is colocated.
    """
    bought = list_bought_machines(before, after)
    usd = sum_setup_fees(before, after) + sum(bought.values())
    for new in after.machines:
        if is_rented(new, after) or new.name not in before or new.name in bought:
            continue
        old = before.machine(new.name)
        if old is not new and is_bare_metal(old, before):
            usd += _price_parts(
                sampler, disk_bytes=sum(disk.size for disk in new.disks if disk not in old.disks)
            )
            if is_server_sized(old):
                usd += _price_parts(sampler, cores=new.cores - old.cores, memory=new.memory - old.memory)
    for new in find_colocated_machines(after, sampler):
        if new.name not in before and new.name not in bought:
            size = "16-cores" if new.cores <= 16 else "32-cores"
            disk_bytes = sum(disk.size for disk in new.disks if not disk.system) - INCLUDED_DISK_BYTES
            usd += sampler.get_median_price(f"server-{size}")
            usd += _price_parts(sampler, new.cores - 32, new.memory - INCLUDED_MEMORY_BYTES[size], disk_bytes)
    return usd


def count_sync_days(sync: SyncTime) -> int:
    """Return the whole days to allow for a sync."""
    return math.ceil(sync.quantile(CONFIDENCE) / 86_400)


def count_lead_days(
    machines: Iterable[Machine], other_kinds: Iterable[str], topology: Topology, sampler: PriceSampler
) -> int:
    """Return an order's longest lead time: an offer's delivery, or a ``lead-time-KIND`` row of the prices."""
    kinds = set(other_kinds)
    delivery_days = []
    for machine in machines:
        offer = find_machine_offer(topology, machine)
        if offer and offer.delivery is not None:
            delivery_days.append(math.ceil(offer.delivery / 86_400))
        else:
            kinds.add(_get_lead_time_kind(machine, topology))
    usual_days = (np.quantile(sampler.sample_price(f"lead-time-{kind}"), CONFIDENCE) for kind in kinds)
    return max([*delivery_days, *(round(float(days)) for days in usual_days)], default=0)


def _get_lead_time_kind(machine: Machine, topology: Topology) -> str:
    if machine.host:
        return "vm"
    if is_rented(machine, topology):
        return "rented"
    return "server" if get_billing_category(machine, topology) == "rack" else "cloud"
