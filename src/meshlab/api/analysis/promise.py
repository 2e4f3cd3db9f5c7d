"""The result of `Cluster.availability` with an objective: how often each service would miss it in a month."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING

from meshlab.api.analysis import availability_tables as tables
from meshlab.api.analysis.availability import Availability
from meshlab.api.analysis.downtime_causes import describe_main_cause, label_service
from meshlab.api.promise_text import (
    SMALLEST_SHOWN,
    describe_causes,
    format_miss,
    format_objective,
    get_miss_probability,
    get_promise,
    list_leading_services,
    list_promise_notes,
)
from meshlab.api.result import build_frame, build_text_frame
from meshlab.model import Topology
from meshlab.simulate.availability.exact.promise import MONTH_S
from meshlab.simulate.availability.trees.client_faults import find_main_cause

if TYPE_CHECKING:
    import pandas as pd


class MonthlyAvailability(Availability):
    """Each service's availability, and its probability of missing a monthly `objective`."""

    _period_s = MONTH_S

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

    def _describe_worst(self) -> str:
        name = self.rank_services()[0]
        worst = self.services[name]
        objective = format_objective(self.objective)
        if not (promise := get_promise(worst)):
            return (
                f"whether {name} meets {objective} is unknown, because the spec has no failure rates for it"
            )
        title = f"{label_service(self._topology, name)} misses {objective} in {format_miss(worst)} of months"
        if len(peers := list_leading_services(self._topology, self.services)) > 1:
            title += f", and no other {'service' if len(peers) == len(self.services) else 'chain'} more often"
        if worst.unavailability == 1:
            title += "; it is down even with no failures"
        elif promise.causes and promise.causes[0].miss_probability >= SMALLEST_SHOWN:
            events, _ = find_main_cause((cause.events, cause.miss_probability) for cause in promise.causes)
            title += f"; {describe_main_cause(self._topology, events)}"
        return title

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
        rows = []
        for name in self.rank_services():
            service = self.services[name]
            rows.append(
                [
                    name,
                    format_miss(service, with_interval=True),
                    tables.format_downtime(service),
                    tables.format_outage_risk(service),
                    tables.format_halts(service),
                    describe_causes(service),
                ]
            )
        columns = ["service", "months missed (90 % range)", "minutes down per year"]
        return build_text_frame([*columns, "outage risk", tables.HALTS_HEADING, "main cause"], rows)

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        return {"downtime": super()._display_frame(), **super()._detail_frames()}
