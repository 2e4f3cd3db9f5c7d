"""The result of `Cluster.availability` with an objective: how often each service would miss it in a month."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from meshlab.api.analysis.availability import Availability, list_leading_services
from meshlab.api.result import build_frame, format_name_list
from meshlab.availability.exact.promise import Promise, compute_budget
from meshlab.availability.exact.services import ServiceAvailability
from meshlab.model import Topology, Workload
from meshlab.model.chain_load import build_chain_load
from meshlab.model.scope import PARTIAL_RESULT

if TYPE_CHECKING:
    import pandas as pd

_SMALLEST_SHOWN = 1e-5


def format_objective(objective: float) -> str:
    """Format an objective as a percentage, with all its digits."""
    return f"{100 * objective:.12g} %"


def format_chance(probability: float) -> str:
    """Format a probability as a percentage with two digits."""
    if 0 < probability < _SMALLEST_SHOWN:
        return f"< {100 * _SMALLEST_SHOWN:g} %"
    return "100 %" if probability >= 0.995 else f"{100 * probability:.2g} %"


def get_promise(service: ServiceAvailability) -> Promise | None:
    """Return a service's promise; None if no objective was given, or no failure rate determines it."""
    return None if service.unknown else service.promise


def get_miss_probability(service: ServiceAvailability) -> float:
    """Return the probability of missing the objective in a month; NaN if it is unknown."""
    return promise.miss_probability if (promise := get_promise(service)) else math.nan


def format_miss(service: ServiceAvailability, *, with_interval: bool = False) -> str:
    """Format the share of months that miss the objective. Missing failure rates make it a lower bound."""
    if not (promise := get_promise(service)):
        return "unknown"
    text = format_chance(promise.miss_probability)
    if service.unrated and promise.miss_probability < 1:
        return f"at least {'0 %' if text.startswith('<') else text}"
    low, high = map(format_chance, promise.interval)
    return f"{text} ({low.removesuffix(' %')} to {high})" if with_interval and low != high else text


def describe_causes(service: ServiceAvailability, count: int = 1) -> str:
    """Name the failures that miss the objective most often, each with the share of months that it misses alone."""
    if not (promise := get_promise(service)):
        return "missing failure rates"
    if service.unavailability == 1:
        return "the design (never available)"
    threshold = max(_SMALLEST_SHOWN, promise.miss_probability / 100)
    causes = [cause for cause in promise.causes[:count] if cause.miss_probability >= threshold]
    texts = (f"{' + '.join(cause.events)}: {format_chance(cause.miss_probability)}" for cause in causes)
    return "; ".join(texts) or "none"


def list_promise_notes(
    topology: Topology, services: Mapping[str, ServiceAvailability], objective: float
) -> list[str]:
    """Return what the probabilities assume."""
    notes = [
        f"{format_objective(objective)} allows {compute_budget(objective) / 60:,.3g} minutes of downtime in a month. "
        "Failures and planned restarts come at random, independent times, and repairs follow the spec's distributions."
    ]
    chains = [w for w in topology.workloads if w.is_blockchain and w.name in services]
    notes += _list_overload_notes(topology, chains)
    if without_restarts := [chain.name for chain in chains if not chain.planned_restarts]:
        notes.append(
            f"No planned restarts are counted for {format_name_list(without_restarts)}. "
            "For monthly upgrades, set `planned-restarts: 12/y`."
        )
    return notes


def _list_overload_notes(topology: Topology, chains: Sequence[Workload]) -> list[str]:
    """Return the notes on chains that count as up with too few replicas for their peak, or perhaps too few."""
    notes, unknown = [], []
    for chain in (chain for chain in chains if chain.replicas > chain.min_ready):
        load = build_chain_load(topology, chain)
        if not load.is_known:
            unknown.append(chain.name)
        elif load.is_overloaded(chain.replicas):
            notes.append(f"{chain.name} counts as up, although its peak overloads all of its replicas.")
        elif load.is_overloaded(chain.min_ready):
            needed = next(count for count in range(1, chain.replicas + 1) if not load.is_overloaded(count))
            notes.append(
                f"{chain.name} counts as up with fewer than {needed} replicas, although its peak overloads them. "
                f"To count that as downtime, set `min-ready: {needed}`."
            )
    if unknown:
        notes.append(
            "A degraded or overloaded chain counts as up. To count the loss of a replica as downtime, raise "
            f"`min-ready` of {format_name_list(unknown)}."
        )
    return notes


class MonthlyAvailability(Availability):
    """Each service's availability, and its probability of missing a monthly `objective`."""

    def __init__(
        self,
        topology: Topology,
        service: str | None,
        seed: int,
        *,
        mission_s: float | None = None,
        objective: float,
    ) -> None:
        super().__init__(topology, service, seed, mission_s=mission_s, objective=objective)
        self.objective = objective

    def rank_services(self) -> list[str]:
        """Return the chains and then the other services, each with the most missed months first."""
        leading = set(list_leading_services(self._topology, self.services))

        def rank(name: str) -> tuple[bool, float]:
            promise = get_promise(self.services[name])
            return name not in leading, -promise.miss_probability if promise else math.inf

        return sorted(self.services, key=rank)

    @property
    def title(self) -> str:
        name = self.rank_services()[0]
        worst = self.services[name]
        objective = format_objective(self.objective)
        if not (promise := get_promise(worst)):
            return f"Whether {name} meets {objective} is unknown: the spec has no failure rates for it"
        title = f"{self._label(name)} misses {objective} in {format_miss(worst)} of months"
        if len(peers := list_leading_services(self._topology, self.services)) > 1:
            title += f", and no other {'service' if len(peers) == len(self.services) else 'chain'} more often"
        if worst.unavailability == 1:
            title += ". It is down even with no failures"
        elif promise.causes and promise.causes[0].miss_probability >= _SMALLEST_SHOWN:
            title += f". The main cause is {self._describe_events(promise.causes[0].events)}"
        return f"{title}. {PARTIAL_RESULT.removesuffix('.')}" if self.coverage.missing else title

    @property
    def model_notes(self) -> Sequence[str]:
        """The notes of ``meshlab availability --objective SHARE --json``."""
        return (*list_promise_notes(self._topology, self.services, self.objective), *super().model_notes)

    def to_frame(self) -> pd.DataFrame:
        """Return the frame of `Availability` with ``monthly_miss_probability``, from 0 to 1; NaN if unknown."""
        misses = [get_miss_probability(service) for service in self.services.values()]
        return super().to_frame().assign(monthly_miss_probability=misses)

    def miss_causes(self) -> pd.DataFrame:
        """Return up to ten minimal sets of failures for each service, those that miss the objective most often first.

        ``monthly_miss_probability`` counts only the outages of that set. The rows add up to less than the service's
        probability if short outages of different sets exceed the budget together.
        """
        rows = (
            (name, " + ".join(cause.events), cause.miss_probability, cause.outages_per_year)
            for name in self.rank_services()
            if (promise := get_promise(self.services[name]))
            for cause in promise.causes
        )
        columns = {
            "service": str,
            "components": str,
            "monthly_miss_probability": float,
            "outages_per_year": float,
        }
        return build_frame(rows, columns, 2)

    def _display_frame(self) -> pd.DataFrame:
        frame = self.to_frame().loc[self.rank_services(), ["availability", "downtime_min_per_year"]]
        services = [self.services[name] for name in frame.index]
        return frame.assign(
            months_missed=[format_miss(service, with_interval=True) for service in services],
            main_causes=[describe_causes(service, 2) for service in services],
        )
