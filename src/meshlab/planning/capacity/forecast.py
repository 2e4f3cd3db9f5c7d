"""When each limited resource runs out: (limit - used now) / growth a day, in many worlds at once."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass
from datetime import date
from typing import TYPE_CHECKING, Any

from meshlab.model import Estimate, Topology
from meshlab.model.units import size
from meshlab.planning.capacity.claims import DAY, Claim, claims
from meshlab.planning.capacity.fits import need
from meshlab.planning.sampling import WORLDS, Worlds
from meshlab.planning.tables import growth, rests_on

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.planning.cost.price_sampling import Draws


@dataclass(frozen=True)
class Resource:
    """The forecast for one limited resource of a machine or group.

    ``used`` and ``limit`` are in `unit`; ``days_left`` is infinite without growth. ``within_horizon`` is the
    probability of running out within the horizon, and ``consequence`` the effect. ``source`` and ``growth_source``
    cite usage and growth; ``rests_on`` rates the growth data (:func:`~meshlab.planning.tables.rests_on`).
    """

    subject: str
    resource: str
    unit: str
    used: Estimate
    limit: float
    days_left: Estimate
    within_horizon: float
    consequence: str
    users: tuple[str, ...]
    source: str
    growth_source: str
    rests_on: str

    @property
    def fits(self) -> bool:
        """Whether current usage, at the top of its 90 % interval, is within the limit."""
        return self.used.high <= self.limit

    @property
    def generic(self) -> bool:
        """Whether this is a database whose size is a bundled estimate rather than known for this cluster."""
        return self.resource in ("database quota", "volume") and "[E]" in self.source

    @property
    def reason(self) -> str:
        """The shortfall, with demand and capacity; empty if the resource fits."""
        if self.fits:
            return ""

        def show(value: float) -> str:
            if self.unit == "B":
                return size(value)
            return f"{value / 1e6:.4g} Mbps" if self.unit == "bps" else f"{value:.4g}"

        of = "" if self.unit == self.resource else "of "

        low, used, high = (show(value) for value in (self.used.low, self.used.mid, self.used.high))
        used += "" if low == high else f" ({low} to {high})"
        return f"{need(self.users)} {used} {of}{self.resource}, {self.subject} has {show(self.limit)}"

    def to_dict(self) -> dict[str, Any]:
        """Return JSON-compatible data; infinite days become None."""
        days = {key: _finite(value) for key, value in asdict(self.days_left).items()}
        return {
            **asdict(self),
            "users": list(self.users),
            "days_left": days,
            "fits": self.fits,
            "generic": self.generic,
            "reason": self.reason,
        }


@dataclass(frozen=True)
class Prospect:
    """One limited resource with the days until it is used up in every world; ask it as often as there are questions."""

    claim: Claim
    days: NDArray[np.float64]
    used: Estimate
    days_left: Estimate

    def within(self, days: float) -> float:
        """Gives the probability that it is used up within so many days."""
        import numpy as np

        return float(np.mean(self.days <= days))

    def quantiles(self, *shares: float) -> tuple[float, ...]:
        """Gives the days at which the probability reaches these shares; infinite for never."""
        import numpy as np

        # Quantiles of a sample with infinities must not interpolate between a number and infinity.
        return tuple(float(x) for x in np.quantile(self.days, shares, method="lower"))

    def resource(self, horizon: float) -> Resource:
        """Gives the answer for a horizon in seconds."""
        claim = self.claim
        return Resource(
            claim.subject,
            claim.resource,
            claim.unit,
            self.used,
            claim.limit,
            self.days_left,
            self.within(horizon / DAY),
            claim.consequence,
            claim.users,
            claim.source,
            "; ".join(claim.growth_sources),
            "measured" if claim.measured else rests_on(claim.growth_sources),
        )


def forecast(
    topology: Topology,
    *,
    horizon: float = 730 * DAY,
    samples: int = WORLDS,
    seed: int = 0,
    day: date | None = None,
) -> tuple[Resource, ...]:
    """Forecast when each limited resource runs out, from measurements, the user's rows and ``data/growth.csv``.

    Growth is linear in each sample: intervals reflect uncertainty in the rate, not daily noise.

    Parameters
    ----------
    horizon
        Planning period for ``within_horizon``, in seconds.
    samples, seed
        Monte Carlo sample count and seed. All resources share each sample's workload size, growth and wear.
    day
        Date to which data sizes are projected (default: today).
    """
    return tuple(one.resource(horizon) for one in each_prospect(topology, samples, seed, day))


def prospects(
    topology: Topology, *, samples: int = WORLDS, seed: int = 0, day: date | None = None
) -> tuple[Prospect, ...]:
    """Gives every limited resource in all its worlds, for those who ask about more than one horizon."""
    return tuple(each_prospect(topology, samples, seed, day))


def each_prospect(topology: Topology, samples: int, seed: int, day: date | None) -> Iterator[Prospect]:
    """Yield the `prospects` one at a time, so that their samples need not all be in memory."""
    from meshlab.planning.cost.price_sampling import Draws

    for claim in claims(topology, Worlds(growth(topology), samples, seed, day), Draws(samples, seed)):
        yield _prospect(claim, f"{samples} samples, seed {seed}")


def prospects_in(
    topology: Topology, worlds: Worlds, sent: Draws, known: Iterable[Prospect] = ()
) -> tuple[Prospect, ...]:
    """Gives the same in worlds that are drawn already.

    Parameters
    ----------
    sent
        What the control plane itself sends, in as many worlds of the same seed.
    known
        Those of another design in the same worlds: what is alike in both is not computed again.
    """
    method = f"{worlds.count} samples, seed {worlds.seed}"
    there = {(one.claim.subject, one.claim.resource): one for one in known}
    found = []
    for claim in claims(topology, worlds, sent):
        one = there.get((claim.subject, claim.resource))
        found.append(one if one is not None and _alike(one.claim, claim) else _prospect(claim, method))
    return tuple(found)


def _alike(one: Claim, other: Claim) -> bool:
    import numpy as np

    words = ("unit", "limit", "consequence", "users", "source", "growth_sources")
    return (
        all(getattr(one, name) == getattr(other, name) for name in words)
        and np.array_equal(one.used, other.used)
        and np.array_equal(one.daily, other.daily)
    )


def first_exhausted(topology: Topology, worlds: Worlds, sent: Draws) -> tuple[NDArray[np.float64], str]:
    """Gives the days until the first resource is used up, world by world, and which one that mostly is."""
    import numpy as np

    found = list(claims(topology, worlds, sent))
    if not found:
        return np.full(worlds.count, np.inf), "nothing"
    days = np.array([_days(claim) for claim in found])
    first = np.bincount(days.argmin(axis=0), minlength=len(found)).argmax()
    return days.min(axis=0), f"{found[first].subject}'s {found[first].resource}"


def _days(claim: Claim) -> NDArray[np.float64]:
    import numpy as np

    room = np.maximum(claim.limit - claim.used, 0.0)
    with np.errstate(divide="ignore", invalid="ignore"):
        return np.where(claim.daily > 0, room / claim.daily, np.where(room > 0, np.inf, 0.0))


def _prospect(claim: Claim, method: str) -> Prospect:
    import numpy as np

    days = _days(claim)
    low, mid, high = (float(x) for x in np.quantile(days, [0.05, 0.5, 0.95], method="lower"))
    return Prospect(claim, days, _used(claim.used, method), Estimate(low, mid, high, 0.9, method))


def _used(worlds: NDArray[np.float64], method: str) -> Estimate:
    first = float(worlds[0])
    if float(worlds.min()) == float(worlds.max()):
        return Estimate(first, first, first, 0.9, "from the spec")
    return Estimate.of(worlds, method=method)


def _finite(value: Any) -> Any:
    return None if value == float("inf") else value
