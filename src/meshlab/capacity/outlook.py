"""Order the findings of a capacity forecast by their date. The first is the headline of `capacity` and of its panel."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date, timedelta
from functools import cached_property
from typing import NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.capacity.forecast.demand import RESOURCES
from meshlab.capacity.forecast.fits import Fit
from meshlab.capacity.forecast.forecast import Resource, summarise_capacity
from meshlab.capacity.forecast.headroom import Headroom
from meshlab.capacity.report.formatting import DAYS, MOST_YEARS
from meshlab.model.scheduling.excepted_pods import PINNED

_DAY_S = 86_400


class DatedFinding(NamedTuple):
    """A sentence about something that fails in `days`, which are infinite if it does not within the horizon."""

    days: float
    text: str
    is_warning: bool = True
    next_step: str = ""


@dataclass(frozen=True)
class CapacityPrediction:
    """The results of a forecast that starts on `day`. `resources` begins with the one that runs out first."""

    headroom: Headroom
    fits: Sequence[Fit]
    resources: Sequence[Resource]
    day: date
    horizon_s: float

    @cached_property
    def findings(self) -> list[DatedFinding]:
        """Whatever fails first, and then the other findings."""
        limit = self.headroom.first_limit
        findings = [DatedFinding(limit.days, text) for text in self.headroom.sentences]
        if self.shortages:
            step = "Next: use a larger machine, or move or resize the workloads that do not fit"
            findings.append(DatedFinding(0.0, f"Does not fit: {self.shortages[0]}", next_step=step))
        resource = self._find_first_runout()
        if resource and resource.days_left.mid < limit.days:
            findings.append(self._describe_runout(resource))
        return sorted(findings, key=lambda finding: finding.days)

    @cached_property
    def shortages(self) -> list[str]:
        """What does not fit today, without the Pending pods that are exceptions."""
        excepted = {pods.workload for pods in self.headroom.exceptions if pods.kind != PINNED}
        reasons = {fit.reason for fit in self.fits if fit.machine in excepted}
        summary = summarise_capacity(self.fits, self.resources)
        return [text for text in summary.shortages if text not in reasons]

    def _describe_runout(self, resource: Resource) -> DatedFinding:
        days = resource.days_left.mid
        when = f"in {humanize_duration(round(_DAY_S * days))}"
        if days <= (date.max - self.day).days:
            when += f", around {self.day + timedelta(days)}"
        text = f"First to run out: {resource.noun} of {resource.subject}, {when}"
        if days > self.horizon_s / _DAY_S:  # Beyond the horizon, a runout does not limit the answer.
            return DatedFinding(math.inf, text, is_warning=False)
        return DatedFinding(days, f"{text}; then {resource.consequence}", is_warning=False)

    def _find_first_runout(self) -> Resource | None:
        """Return the resource that runs out first, of those that the headroom has not dated."""
        dated_nodes = {name for pool in self.headroom.pools if pool.date for name in pool.machines}
        for resource in self.resources:
            # DAYS is days per year. A "generic" size is a default estimate, not this cluster's.
            if resource.days_left.mid >= max(MOST_YEARS * DAYS, self.horizon_s / _DAY_S):
                break
            has_pool_date = (
                resource.subject in dated_nodes
                and resource.resource in RESOURCES
                and resource.rests_on in ("measured", "synthetic")
            )
            has_own_date = any(
                item.date and (item.subject, item.resource) == (resource.subject, resource.resource)
                for item in self.headroom.exhaustions
            )
            if resource.fits and not resource.generic and not (has_pool_date or has_own_date):
                return resource
        return None
