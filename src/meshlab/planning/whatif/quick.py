"""Evaluate what-if changes at interactive speed, using cached results and small samples."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import date
from functools import lru_cache
from typing import TYPE_CHECKING

from meshlab.model import Topology
from meshlab.planning.sampling import WORLDS
from meshlab.planning.whatif.against import held_against
from meshlab.planning.whatif.change import Change, changed
from meshlab.planning.whatif.growth import grown_from

if TYPE_CHECKING:
    from meshlab.availability import ServiceAvailability
    from meshlab.planning.capacity import Fit, Resource
    from meshlab.planning.capacity.forecast import Prospect
    from meshlab.planning.cost import CostItem
    from meshlab.planning.latency import Latency

FEW = 1_000
"""The sample count for comparing the latencies of a changed design with the current one."""
_KEPT = 128


@dataclass(frozen=True)
class QuickAnswer:
    """Availability, latency, capacity and cost after one change."""

    change: Change
    horizon: float
    services: Mapping[str, ServiceAvailability]
    requests: tuple[Latency, ...]
    resources: tuple[Resource, ...]
    fits: tuple[Fit, ...]
    total: CostItem

    @property
    def first(self) -> Resource | None:
        """The resource that runs out first."""
        return self.resources[0] if self.resources else None


class Quick:
    """Evaluates changes to one design, in under 0.1 s each.

    Each result is cached by the inputs it depends on. Availability, fit and cost depend only on the machines.
    Latency also depends on load and distance, and the forecast on growth and horizon.

    Results are identical to the plan's, except for the latencies of a changed design (see `scale_latency`).

    Parameters
    ----------
    samples, seed
        The plan's sample count and seed.
    comparison_samples
        Sample count for estimating a change in latency.
    day
        Reference date (default: today).
    """

    def __init__(
        self,
        topology: Topology,
        *,
        worlds: int = WORLDS,
        few: int = FEW,
        seed: int = 0,
        day: date | None = None,
    ) -> None:
        from meshlab.planning.cost.price_sampling import Draws
        from meshlab.planning.sampling import Worlds
        from meshlab.planning.tables import growth

        self.topology = topology
        self.worlds = worlds
        self.few = few
        self.seed = seed
        self._growth = Worlds(growth(topology), worlds, seed, day)
        self._prices = Draws(worlds, seed, topology=topology)
        self.design = lru_cache(_KEPT)(self._design)
        self._standing = lru_cache(_KEPT)(self._stand)
        self._latencies = lru_cache(_KEPT)(self._measure)
        self._walked = lru_cache(_KEPT)(self._walk)
        self._ahead = lru_cache(_KEPT)(self._prospects)

    def __call__(self, change: Change, horizon: float) -> QuickAnswer:
        """Evaluate a change for a `horizon` in seconds."""
        services, fit, total = self._standing(change.workers)
        requests = self._latencies(change.design, change.load)
        scaled = (
            grown_from(forecast, horizon=horizon, growth=change.growth)
            for forecast in self._ahead(change.workers)
        )
        resources = tuple(
            sorted(scaled, key=lambda forecast: (forecast.days_left.mid, forecast.subject, forecast.resource))
        )
        return QuickAnswer(change, horizon, services, requests, resources, fit, total)

    def _design(self, change: Change) -> Topology:
        return changed(self.topology, change)

    def _stand(self, workers: int) -> tuple[Mapping[str, ServiceAvailability], tuple[Fit, ...], CostItem]:
        from meshlab.availability import availability
        from meshlab.planning.capacity import fits
        from meshlab.planning.cost import monthly_total

        design = self.design(Change(workers=workers))
        services = availability(design, top=1, seed=self.seed)
        return services, fits(design, self._growth.day), monthly_total(design, self._prices)

    def _measure(self, change: Change, load: float) -> tuple[Latency, ...]:
        precise = self._walked(Change(), 0.0, self.worlds)
        if change == Change() and not load:
            return tuple(precise.values())
        before = self._walked(Change(), 0.0, self.few)
        after = self._walked(change, load, self.few)
        return tuple(
            held_against(precise[kind], before[kind], latency) if kind in precise else latency
            for kind, latency in after.items()
        )

    def _walk(self, change: Change, load: float, worlds: int) -> Mapping[str, Latency]:
        from meshlab.planning.latency import REQUESTS, NoSuchRequest, latency

        design = self.design(change)
        latencies = {}
        for kind in REQUESTS:
            try:
                latencies[kind] = latency(design, kind, load=load, samples=worlds, seed=self.seed)
            except NoSuchRequest:
                continue
        return latencies

    def _prospects(self, workers: int) -> tuple[Prospect, ...]:
        from meshlab.planning.capacity.forecast import prospects_in

        reusable = self._ahead(0) if workers else ()
        return prospects_in(self.design(Change(workers=workers)), self._growth, self._prices, reusable)
