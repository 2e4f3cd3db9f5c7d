"""How many requests a Service can take: with nothing down, and while it keeps N+1."""

from bisect import bisect_left

from meshlab.model.resolved_design import ResolvedDesign
from meshlab.simulate.requests.model import ChainRequests, Demand
from meshlab.simulate.verdict.losses import Level
from meshlab.simulate.verdict.row import LossRow, Status
from meshlab.simulate.verdict.table import get_loss_table

_RATE_STEPS = 256
"""A rate that a timeout or `max-latency` limits is found to this fraction of the highest within `max-load`."""


def find_request_limit(design: ResolvedDesign, service: str) -> float | None:
    """Return the requests per second that fill a Service with nothing down; None if unknown, or if it does not run."""
    table = get_loss_table(design.upgraded)
    if service not in table.design.topology:
        return None
    rows = table.list_rows(service, Level.NONE)
    return (rows[0].max_rate or None) if rows else None


def find_max_rate(design: ResolvedDesign, service: str) -> float | None:
    """Return the highest requests per second at which a Service has N+1; None if a replica's limit is unknown.

    Examples
    --------
    >>> import meshlab
    >>> from meshlab.model.resolved_design import resolve
    >>> cluster = meshlab.load("hardened").update("tron", requests_per_second=900, max_requests_per_second=1000)
    >>> find_max_rate(resolve(cluster.topology), "tron")
    800.0
    """
    rows = get_loss_table(design).evaluate(service).rows
    full_rates = [row.max_rate for row in rows if row.max_rate is not None]
    if not rows or len(full_rates) < len(rows):
        return None
    usual = rows[0]
    highest = usual.chain.load.max_load * min(full_rates)

    def fails(step: int) -> bool:
        demand = Demand(highest * step / _RATE_STEPS, design=design)
        chain = ChainRequests(usual.cluster, usual.chain.service, demand)
        trials = (LossRow(chain, row.cluster, row.losses, design.coverage) for row in rows)
        return any(trial.status is Status.FAILS for trial in trials)

    if not highest or not fails(_RATE_STEPS):
        return highest
    return highest * bisect_left(range(1, _RATE_STEPS), True, key=fails) / _RATE_STEPS
