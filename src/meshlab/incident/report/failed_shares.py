"""The share of each chain's requests that failed in a replay, beside the measured share."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from meshlab.incident.detect.formatting import join_names
from meshlab.incident.impact.service import format_duration

if TYPE_CHECKING:
    from meshlab.incident.report.comparison import Comparison


class FailedShare(NamedTuple):
    """The shares of a chain's requests in the `duration_s` for which they were measured."""

    chain: str
    predicted: float
    measured: float
    duration_s: float


def list_failed_shares(comparison: Comparison) -> list[FailedShare]:
    """Return the shares of each chain whose requests were measured."""
    shares = []
    for chain, compared in comparison.requests.items():
        measured = compared.measured
        if measured is None or not np.isfinite(measured.shares).any():
            continue
        is_known = np.isfinite(measured.shares)
        is_counted = np.isfinite(measured.offered[is_known]).all()
        weights = (measured.offered if is_counted else measured.seconds)[is_known]
        predicted, observed = (
            float(np.average((failed_s / measured.seconds)[is_known], weights=weights))
            for failed_s in (compared.predicted_s, compared.observed_s)
        )
        shares.append(FailedShare(chain, predicted, observed, float(measured.seconds[is_known].sum())))
    return shares


def describe_failed_shares(shares: list[FailedShare]) -> str:
    """Return the prediction and the measurement in one sentence.

    Examples
    --------
    >>> describe_failed_shares([FailedShare("tron", 0.32, 0.3, 75), FailedShare("solana", 0, 0, 75)])
    'Over 1 min 15 s, meshlab predicted that 32 % of the requests to tron would fail, and 30 % did.'
    """
    if not shares:
        return "The evidence counts no requests, so the predicted failures cannot be checked."
    duration = format_duration(max(share.duration_s for share in shares))
    failing = [share for share in shares if share.predicted or share.measured]
    if not failing:
        return f"Over {duration}, meshlab predicted no failures, and the evidence shows none."
    predicted = join_names(
        f"{_format_share(one.predicted)} of the requests to {one.chain}" for one in failing
    )
    measured = join_names(_format_share(one.measured) for one in failing)
    return f"Over {duration}, meshlab predicted that {predicted} would fail, and {measured} did."


def _format_share(share: float) -> str:
    return f"{100 * share:.0f} %" if share >= 0.1 else f"{100 * share:.2g} %"
