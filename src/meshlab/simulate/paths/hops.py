"""A request as a list of hops, and its summary: quantiles, failures and the share of each hop."""

from __future__ import annotations

import math
from dataclasses import asdict, dataclass
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Literal

from meshlab.model.states import classify_failed_share

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

Kind = Literal["network", "disk", "quorum", "queue", "processor"]


@dataclass(frozen=True)
class Hop:
    """One stage of a request. `seconds` has one value per sample, which is infinite if the request fails there."""

    name: str
    kind: Kind
    seconds: NDArray[np.float64]
    source: str = ""


@dataclass(frozen=True)
class Share:
    """A hop's mean in seconds, and its share of the mean and of the slowest 1 %, among the requests that succeed."""

    name: str
    kind: str
    mean: float
    of_mean: float
    of_slowest: float
    source: str


@dataclass(frozen=True)
class Quantile:
    """A quantile in seconds, with its 95 % confidence interval from the order statistics."""

    value: float
    low: float
    high: float


@dataclass(frozen=True)
class Latency:
    """The latency of one kind of request at a load, in seconds.

    The quantiles cover all requests, and a failed request counts as infinitely slow.

    Attributes
    ----------
    failing
        The fraction of requests that fail.
    causes
        Why they fail, most frequent first.
    saturated
        The stage that cannot keep up with the load, or an empty string.
    most
        The requests per second at which the first stage saturates; 0 if no request can succeed, and NaN if the limit
        of a chain is unknown.
    notes
        What the estimate assumes or leaves out for this request.
    """

    request: str
    load: float
    p50: Quantile
    p95: Quantile
    p99: Quantile
    dominant: str
    shares: tuple[Share, ...]
    failing: float
    saturated: str
    most: float
    method: str
    causes: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()

    def __eq__(self, other: object) -> bool:
        # The generated method finds two unknown limits unequal. Dictionaries take `math.nan` as equal to itself.
        return isinstance(other, Latency) and vars(self) == vars(other)

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data, with null for infinity."""
        document: dict[str, Any] = replace_infinities(asdict(self))
        return document


def latency_of(
    request: str, load: float, hops: list[Hop], *, most: float, saturated: str, method: str
) -> Latency:
    """Add up the hops of each sample, and summarise the totals."""
    import numpy as np

    total = np.sum([hop.seconds for hop in hops], axis=0)
    succeeded = np.isfinite(total)
    failing = float(np.mean(~succeeded))
    p50, p95, p99 = compute_percentiles(total)
    shares = _compute_shares(hops, total) if succeeded.any() else ()
    dominant = max(shares, key=lambda share: share.of_mean).name if shares else ""
    if not (shares or saturated):
        most = 0.0
    return Latency(
        request,
        load,
        p50,
        p95,
        p99,
        dominant=dominant,
        shares=shares,
        failing=failing,
        saturated=saturated,
        most=most,
        method=method,
    )


def _compute_shares(hops: list[Hop], total: NDArray[np.float64]) -> tuple[Share, ...]:
    import numpy as np

    succeeded = np.isfinite(total)
    successes = total[succeeded]
    is_slowest = successes >= np.quantile(successes, 0.99)
    mean_s = successes.mean()
    slowest_mean_s = successes[is_slowest].mean()

    def compute_share(hop: Hop) -> Share:
        seconds = hop.seconds[succeeded]
        hop_mean_s = float(seconds.mean())
        of_slowest = float(seconds[is_slowest].mean() / slowest_mean_s)
        return Share(
            hop.name,
            hop.kind,
            mean=hop_mean_s,
            of_mean=float(hop_mean_s / mean_s),
            of_slowest=of_slowest,
            source=hop.source,
        )

    return tuple(map(compute_share, hops))


def compute_percentiles(seconds: NDArray[np.float64]) -> tuple[Quantile, ...]:
    """Return p50, p95 and p99 of samples that may be infinite."""
    import numpy as np

    ordered = np.sort(seconds)
    return tuple(_find_quantile(ordered, probability) for probability in (0.5, 0.95, 0.99))


def _find_quantile(ordered: NDArray[np.float64], probability: float) -> Quantile:
    """Return a quantile. Its interval uses the normal approximation of the binomial distribution."""
    count = len(ordered)
    rank = count * probability
    margin = 1.96 * math.sqrt(rank * (1 - probability))
    low = max(0, math.floor(rank - margin))
    high = min(count - 1, math.ceil(rank + margin))
    return Quantile(float(ordered[min(count - 1, int(rank))]), float(ordered[low]), float(ordered[high]))


def format_failed_share(fraction: float) -> str:
    """Format a fraction of requests, without rounding it to none, to all, or to a share that has another state."""
    percent = 100 * fraction
    rounded = Decimal(f"{percent:.2g}")
    changes_state = classify_failed_share(float(rounded) / 100) is not classify_failed_share(fraction)
    if percent >= 99 or changes_state:
        return f"{math.floor(10 * percent) / 10:g} %"
    return f"{rounded:f} %"


def replace_infinities(value: Any) -> Any:
    """Return nested data with None in place of each number that JSON cannot represent."""
    if isinstance(value, dict):
        return {key: replace_infinities(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [replace_infinities(item) for item in value]
    return None if isinstance(value, float) and not math.isfinite(value) else value
