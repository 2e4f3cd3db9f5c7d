"""The monthly uptime and the latency that each group of users can be promised."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache

from meshlab.simulate.availability import ServiceAvailability
from meshlab.simulate.availability.chains.year import ChainYear, FailedShares
from meshlab.simulate.availability.exact.promise import MONTH_S, compute_budget
from meshlab.simulate.availability.exact.services import availability
from meshlab.simulate.verdict.losses import Loss
from meshlab.simulate.verdict.row import LossRow
from meshlab.simulate.verdict.table import LossTable

OBJECTIVES = (0.99999, 0.9999, 0.9995, 0.999, 0.995, 0.99, 0.98, 0.95)
MAX_MISS_PROBABILITY = 0.05


@dataclass(frozen=True)
class GroupPromise:
    """What one group of users gets from one chain, with upgraded clients and while its network runs.

    Attributes
    ----------
    failed_fraction
        The expected share of the group's requests that fails; None if failure rates are missing.
    objective
        The highest of `OBJECTIVES` that is met in the long run, and missed in a month with a probability of at most
        `MAX_MISS_PROBABILITY`; None if there is none.
    p99_s
        The latency at the peak rate while nothing has failed.
    worst_p99_s, worst_loss
        The same after the worst of the losses that the chain must survive; infinite if 1 % of the requests fail then.
        It is `NO_LOSS` if none makes the requests slower.
    """

    group: str
    chain: str
    failed_fraction: float | None
    objective: float | None
    p99_s: float
    worst_p99_s: float
    worst_loss: Loss

    def to_dict(self) -> dict[str, str | float | None]:
        return {
            "group": self.group,
            "chain": self.chain,
            "monthly_uptime": self.objective,
            "failed_request_fraction": self.failed_fraction,
            "p99_ms": 1000 * self.p99_s,
            "p99_after_loss_ms": 1000 * self.worst_p99_s,
        }


def list_promises(table: LossTable, services: Mapping[str, ServiceAvailability]) -> tuple[GroupPromise, ...]:
    """Return the promises by group, in the order of the spec's `users`; none without those."""
    if not table.design.topology.users:
        return ()
    promises: list[GroupPromise] = []
    for finding in table.evaluate_all():
        if finding.rows and (result := services.get(finding.service)):
            promises += _iter_promises(finding.rows, result.upgraded or result)
    groups = list(dict.fromkeys(promise.group for promise in promises))
    return tuple(sorted(promises, key=lambda promise: groups.index(promise.group)))


def _iter_promises(rows: Sequence[LossRow], result: ServiceAvailability) -> Iterator[GroupPromise]:
    """Yield a chain's promise to each group. `rows` are those of its N+1 finding."""
    usual = rows[0]
    topology = usual.cluster.topology
    year = ChainYear(usual.cluster, usual.chain.service)

    @cache
    def compute_outage_risk(objective: float) -> float:
        answer = availability(topology, result.service, top=0, samples=1, objective=objective)[result.service]
        return answer.promise.miss_probability if answer.promise else 1.0

    def is_rarely_missed(objective: float, shares: FailedShares) -> bool:
        allowed_risk = MAX_MISS_PROBABILITY - _compute_failure_risk(year, shares, objective)
        # The risk of an outage takes much longer to compute.
        return allowed_risk >= 0 and compute_outage_risk(objective) <= allowed_risk

    for group in (origin.name for origin in year.at_peak.origins):
        shares = year.estimate_shares(result.stopped_unavailability, group)
        failed = min(result.stopped_unavailability + shares.degraded + shares.failover, 1.0)
        achievable = (
            objective
            for objective in OBJECTIVES
            if failed <= 1 - objective and is_rarely_missed(objective, shares)
        )
        p99_by_loss = {row.loss: row.measure_p99_s(group) for row in rows}
        worst = max(p99_by_loss, key=p99_by_loss.__getitem__)
        yield GroupPromise(
            group=group,
            chain=result.service,
            failed_fraction=None if result.unknown else failed,
            objective=None if result.unknown else next(achievable, None),
            p99_s=p99_by_loss[usual.loss],
            worst_p99_s=p99_by_loss[worst],
            worst_loss=worst,
        )


def _compute_failure_risk(year: ChainYear, shares: FailedShares, objective: float) -> float:
    """Return how often in a month a failure that causes no downtime fails more requests than an objective allows."""
    rates = {
        event: rate.failure_rate for failures in year.survived for event, rate in failures.events.items()
    }
    costly = (
        event for event, share in shares.by_event.items() if share / rates[event] > compute_budget(objective)
    )
    return MONTH_S * sum(rates[event] for event in costly)
