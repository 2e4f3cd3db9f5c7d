"""Set the measured errors and p99 of each chain against the range that the model predicts for them."""

import math
from dataclasses import dataclass

import numpy as np

from meshlab.capacity.chains import ChainSummary
from meshlab.model import Topology
from meshlab.model.inputs import Outcome
from meshlab.simulate.availability.long_run import estimate_yearly_requests, sample_chain_year
from meshlab.simulate.paths.hops import format_failed_share

_QUANTILES = (0.05, 0.95)
_SMALLEST_SHARE = 1e-6
"""An exported rate of errors is rounded, so a smaller share looks like none."""
_P99_MARGIN = 1.25
"""The model gives one p99 for each group of users. A measured one may differ from those by this factor."""
_BUSY_LOAD = 0.5
"""Above this load, the queue is a large part of the p99."""


@dataclass(frozen=True)
class CheckedOutcome:
    """A measured value with its prediction and range, which are NaN if unknown. `inputs` would explain a gap."""

    outcome: Outcome
    predicted: float
    low: float
    high: float
    inputs: str

    @property
    def is_outside(self) -> bool:
        return self.outcome.value < self.low or self.outcome.value > self.high

    def format(self, value: float) -> str:
        return f"{value:,.0f} ms" if self.outcome.quantity == "p99" else format_failed_share(value)

    def describe(self) -> str:
        outcome = self.outcome
        noun = "p99" if outcome.quantity == "p99" else "share of failed requests"
        text = f"The measured {noun} of {outcome.subject}, {self.format(outcome.value)},"
        if math.isnan(self.predicted):
            return f"{text} has no prediction"
        expected = f"the predicted {self.format(self.low)} to {self.format(self.high)}"
        if not self.is_outside:
            return f"{text} is within {expected}"
        side = "above" if outcome.value > self.high else "below"
        return f"{text} is {side} {expected}: correct {self.inputs}"


def check_outcomes(topology: Topology, chain: ChainSummary) -> list[CheckedOutcome]:
    """Return the outcomes of a chain that were measured on the machines that it has in this design."""
    workload = chain.workload
    return [
        _check_p99(outcome, chain) if outcome.quantity == "p99" else _check_errors(outcome, chain, topology)
        for outcome in topology.inputs.outcomes
        if outcome.subject == workload.name and sorted(outcome.machines) == sorted(workload.machines)
    ]


def _check_p99(outcome: Outcome, chain: ChainSummary) -> CheckedOutcome:
    """Predict the p99 with nothing down, at the rate at which it was measured."""
    row = chain.table.settle().get(chain.service)
    if row is None:
        return CheckedOutcome(outcome, math.nan, math.nan, math.nan, "")
    level = (
        outcome.rate / row.chain.rate if outcome.rate and row.chain.rate and len(chain.members) == 1 else 1
    )
    requests = row.chain.scale(level)
    groups = ("", *(origin.name for origin in requests.origins))
    p99s = [1000 * requests.measure_latency(requests.usual, group).p99_s for group in groups]
    inputs = ["`service-time`"]
    if row.load is None or level * row.load > _BUSY_LOAD:
        inputs.append("`max-requests-per-second`")
    if row.cluster.topology.users:
        inputs.append("the `latency` of the users")
    return CheckedOutcome(
        outcome, p99s[0], min(p99s) / _P99_MARGIN, max(p99s) * _P99_MARGIN, " or ".join(inputs)
    )


def _check_errors(outcome: Outcome, chain: ChainSummary, topology: Topology) -> CheckedOutcome:
    """Predict the failed share over the measured days, which may hold no outage at all, or a long one.

    Outages arrive at random and have exponential lengths, so the sum of a given number of them is gamma distributed.
    """
    name, service = chain.workload.name, chain.availability
    year = estimate_yearly_requests(topology, {name: service}).get(name) if service else None
    if service is None or year is None or math.isnan(year.outage):
        return CheckedOutcome(outcome, math.nan, math.nan, math.nan, "")
    draws = sample_chain_year(topology, name, year)
    steady = max(year.degraded + year.failover - sum(year.by_event.values()), 0.0)
    shares = draws.failed_fractions
    if outage_count := service.outages_per_year * outcome.days / 365.25:
        generator = np.random.default_rng(0)
        luck = generator.gamma(generator.poisson(outage_count, len(shares))) / outage_count
        shares = np.minimum(steady + (shares - steady).clip(min=0.0) * luck, 1.0)
    low, high = np.quantile(shares, _QUANTILES)
    low = low if low > _SMALLEST_SHARE else 0.0
    high = max(high, np.quantile(draws.failed_fractions, _QUANTILES[1]))
    if outcome.median > high or outcome.value < steady:  # The difference is there on an ordinary day too.
        inputs = "`max-requests-per-second` or `request-timeout`"
    else:
        weights = {
            label: np.cov(factors, draws.failed_fractions)[0, 1] / (factors.std() or 1)
            for label, factors in draws.inputs.items()
        }
        inputs = (
            f"the failure rates, first {max(weights, key=weights.__getitem__)}"
            if weights
            else "`fails` and `repair`"
        )
    return CheckedOutcome(outcome, year.failed_fraction, float(low), float(high), inputs)
