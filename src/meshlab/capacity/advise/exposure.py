"""Estimate the exposure of a recovery action for a Raft group.

The exposure is the time that the action takes, together with the probability that another failure causes a loss
of quorum during that time.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.model import Distribution, Estimate

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.capacity.advise.quorum_status import CriticalComponent

SAMPLE_COUNT = 20_000


@dataclass(frozen=True)
class Exposure:
    """The duration of a recovery action, and the probability that quorum is lost before it completes.

    ``risk.mid`` is the expectation at the failure rates of the spec; ``low`` and ``high`` are the expectations at
    the ends of the rates' intervals (all low, all high: an outer bound).
    """

    seconds: Estimate
    risk: Estimate


def estimate_exposure(
    durations: Sequence[Distribution], critical_components: Sequence[CriticalComponent], *, seed: int = 0
) -> Exposure | None:
    """Estimate the exposure of consecutive steps with the given `durations`; return None if there are none.

    Notes
    -----
    During the T seconds of the action, critical components fail as a Poisson process of rate r, so quorum is
    lost with probability 1 - E[exp(-r T)]. Pairs of failures that only break quorum together are ignored,
    because they are of second order in r T. A test compares the result with a simulation of all failures.
    """
    import numpy as np

    if not durations:
        return None
    rng = np.random.Generator(np.random.Philox(key=[seed, len(durations)]))
    total_s = np.zeros(SAMPLE_COUNT)
    for duration in durations:
        total_s = total_s + np.asarray(duration.sample(rng, SAMPLE_COUNT))
    method = f"{SAMPLE_COUNT} samples, seed {seed}"
    rates = [critical.reliability for critical in critical_components]
    low = _compute_loss_probability(sum(item.low or item.rate for item in rates), total_s)
    mid = _compute_loss_probability(sum(item.rate for item in rates), total_s)
    high = _compute_loss_probability(sum(item.high or item.rate for item in rates), total_s)
    return Exposure(
        Estimate.from_samples(total_s, method=method),
        Estimate(low, mid, high, 0.9, f"1 - E[exp(-rate x time)], {method}"),
    )


def _compute_loss_probability(rate: float, durations_s: NDArray[np.float64]) -> float:
    import numpy as np

    value = float(np.mean(-np.expm1(-rate * durations_s)))
    return value if math.isfinite(value) else 1.0
