"""What it takes to move from one design to another: the duration and the price of each stage, and the payback."""

from dataclasses import dataclass
from datetime import date
from functools import cached_property

import numpy as np

from meshlab.capacity.cost.bill import compute_monthly_total
from meshlab.capacity.cost.hardware import count_lead_days, estimate_purchase
from meshlab.capacity.cost.line import HOURS_PER_MONTH, sum_lines
from meshlab.capacity.cost.offers import sum_setup_fees
from meshlab.capacity.cost.payback import compute_payback_months
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.cost.rack import price_on_premises, price_purchases
from meshlab.capacity.explore.measures import DAYS_PER_MONTH
from meshlab.capacity.explore.moving.stages import Transition, list_transitions
from meshlab.model import Machine, Topology
from meshlab.model.resolved_design import resolve


@dataclass(frozen=True)
class Stage:
    """One change of the spec, with its figures. Each is computed when it is read."""

    transition: Transition
    day: date
    sampler: PriceSampler

    @property
    def duration_days(self) -> int:
        """The delivery of what it orders, and then the sync of its replicas."""
        before, after = self.transition.before, self.transition.after
        machines = [machine for machine in after.machines if _needs_delivery(machine, before)]
        kinds = []
        if self.transition.faster_links:
            kinds.append("uplink")
        if any(host.name not in before for host in after.hosts):
            kinds.append("server")
        return count_lead_days(machines, kinds, after, self.sampler) + self.transition.sync_days

    @cached_property
    def usd_per_month(self) -> float:
        """The priced part of the bill of its cluster."""
        return _compute_bill(self.transition.after, self.day, self.sampler)

    @cached_property
    def usd_once(self) -> float:
        """Its setup fees and purchases, and what the old servers cost while their successors sync."""
        transition = self.transition
        usd = estimate_purchase(transition.before, transition.after, self.sampler)
        if transition.vacated:
            returned = transition.after.without(*transition.vacated)
            rent = self.usd_per_month - _compute_bill(returned, self.day, self.sampler)
            usd += rent * transition.sync_days / DAYS_PER_MONTH
        return usd


@dataclass(frozen=True)
class Move:
    """The stages from `today` to the `chosen` design. Get one from `plan_move`."""

    today: Topology
    chosen: Topology
    stages: tuple[Stage, ...]
    sampler: PriceSampler

    @property
    def usd_once(self) -> float:
        return sum((stage.usd_once for stage in self.stages), 0.0)

    @property
    def payback_months(self) -> float:
        """When the lower payments have made up for `usd_once`. See `compute_payback_months`."""
        if not self.stages:
            return 0.0
        day = self.stages[0].day
        today, chosen = (resolve(design, day).upgraded.topology for design in (self.today, self.chosen))
        return compute_payback_months(self.usd_once, today, chosen, self.sampler)


def plan_move(today: Topology, chosen: Topology, day: date, sampler: PriceSampler) -> Move:
    """Return the way from one design to another, at the prices and the demand of `day`.

    Examples
    --------
    >>> import meshlab
    >>> today = meshlab.load("hardened")
    >>> chosen = today.add_machine("worker-7", like="worker-4").update("solana", machines=["worker-1", "worker-7"])
    >>> move = plan_move(today.topology, chosen.remove("worker-4").topology, date.today(), PriceSampler(100, 0))
    >>> [stage.transition.vacated for stage in move.stages]
    [('worker-4',), ()]
    """
    stages = tuple(Stage(transition, day, sampler) for transition in list_transitions(today, chosen))
    return Move(today, chosen, stages, sampler)


def _compute_bill(design: Topology, day: date, sampler: PriceSampler) -> float:
    return compute_monthly_total(resolve(design, day).upgraded.topology, sampler).monthly.mid


def _needs_delivery(new: Machine, before: Topology) -> bool:
    if new.name not in before:
        return True
    old = before.machine(new.name)
    hardware = ("site", "offer", "instance_type", "cores", "memory", "disks", "network_rate")
    return any(getattr(old, field) != getattr(new, field) for field in hardware)


def estimate_moving_usd(
    today: Topology, chosen: Topology, day: date, last_day: int, sampler: PriceSampler
) -> float:
    """Return the price of a move, in USD per month of a horizon of `last_day` days.

    With it, replacing a server is cheaper only if that pays back within the horizon. So payments count, and the
    depreciation in both bills does not. A move that replaces nothing has its purchases in the bill, as depreciation.
    """
    move = plan_move(today, chosen, day, sampler)
    months = max(last_day, 1) * 24 / HOURS_PER_MONTH
    saved_depreciation = _sum_depreciation(today, sampler) - _sum_depreciation(chosen, sampler)
    if not any(stage.transition.vacated for stage in move.stages):
        return sum_setup_fees(today, chosen) / months + max(saved_depreciation, 0.0)
    return move.usd_once / months + saved_depreciation


def _sum_depreciation(design: Topology, sampler: PriceSampler) -> float:
    hardware = (*price_purchases(design, sampler), *price_on_premises(design, sampler))
    lines = (line for line in hardware if line.is_depreciation)
    return float(np.median(sum_lines(lines, sampler)))
