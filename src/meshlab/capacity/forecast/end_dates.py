"""Search for the first day on which a node pool lacks N+1 capacity, and describe the cause.

A `basis` is the measure by which pods are sized: their requests, or their measured use.
"""

from bisect import bisect_left
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from meshlab.base.units import humanize_bytes
from meshlab.capacity.forecast.checks import MEDIAN, CapacityCheck
from meshlab.capacity.forecast.demand import MEASURED_USE
from meshlab.capacity.forecast.shortfalls import Shortfall
from meshlab.capacity.progress import StepCounter
from meshlab.model import Topology
from meshlab.model.scheduling.redundancy import first_few

_FAST_GROWTH = 0.95
_SLOW_GROWTH = 0.05
_RESOURCE_NOUNS = {"cores": "CPU", "pods": "pod slots"}


@dataclass(frozen=True)
class EndDays:
    """The days until a pool lacks N+1 capacity; None is beyond the horizon.

    `by_basis` is at median growth. `basis` and `shortfall` describe the earliest of those days, which is `median`.
    """

    by_basis: dict[str, int | None]
    median: int | None = None
    earliest: int | None = None
    latest: int | None = None
    basis: str = ""
    shortfall: Shortfall | None = None


class EndDateSearch:
    """Bisects the days up to `last_day`, which assumes that more demand never fits better."""

    def __init__(self, check: CapacityCheck, bases: Sequence[str], last_day: int, steps: StepCounter) -> None:
        self._check = check
        self._bases = bases
        self._last_day = last_day
        self._steps = steps

    @staticmethod
    def count_steps(bases: Sequence[str]) -> int:
        """Return how many steps `search` reports for one pool."""
        return len(bases) + 2

    def search(self, pool: str) -> EndDays:
        """Return the end of one pool's N+1 capacity at median, fast and slow growth."""
        by_basis = {}
        for basis in self._bases:
            self._steps.begin(f"N+1 of {pool}, {basis}")
            by_basis[basis] = self.find_first_day(pool, [basis], MEDIAN, 0, self._last_day)
        ends = {basis: days for basis, days in by_basis.items() if days is not None}
        self._steps.begin(f"N+1 of {pool}, fast growth")
        if not ends:
            return EndDays(
                by_basis, earliest=self.find_first_day(pool, self._bases, _FAST_GROWTH, 0, self._last_day)
            )
        basis = min(ends, key=ends.__getitem__)
        median = ends[basis]
        shortfall = next(self._check.iter_shortfalls(basis, MEDIAN, median, pool))
        if not median:
            return EndDays(by_basis, median=0, earliest=0, latest=0, basis=basis, shortfall=shortfall)
        # The basis that fails first is the quickest to test.
        bases = sorted(self._bases, key=lambda other: other != basis)
        earliest = self.find_first_day(pool, bases, _FAST_GROWTH, 0, median - 1)
        self._steps.begin(f"N+1 of {pool}, slow growth")
        latest = self.find_first_day(pool, bases, _SLOW_GROWTH, median, self._last_day)
        earliest = median if earliest is None else earliest
        return EndDays(by_basis, median, earliest, latest, basis=basis, shortfall=shortfall)

    def find_first_day(
        self, pool: str, bases: Sequence[str], quantile: float, first: int, last: int
    ) -> int | None:
        """Return the first day from `first` to `last` without capacity, or None.

        Trying every loss is slow. So each round bisects one known shortfall, and then tries every loss a day earlier.
        """
        check = self._check
        first_day = None
        if MEASURED_USE in bases:
            day = _bisect(first, last + 1, lambda days: check.find_node_shortfall(quantile, days, pool))
            if day <= last:
                first_day, last = day, day - 1
        for basis in bases:
            while first <= last and (shortfall := check.find_pod_shortfall(basis, quantile, last, pool)):
                first_day = _bisect(first, last, partial(check.repeats_shortfall, shortfall, basis, quantile))
                last = first_day - 1
        return first_day


def _bisect(first: int, end: int, is_short: Callable[[int], object]) -> int:
    """Return the first day before `end` that is short, or `end`. Today is tried first, as a likely answer."""
    if first >= end or is_short(first):
        return min(first, end)
    return bisect_left(range(end), True, lo=first + 1, key=lambda days: bool(is_short(days)))


def describe_shortfall(shortfall: Shortfall, topology: Topology) -> str:
    """Describe a shortfall and the loss that causes it."""
    no_loss = "even without a further loss" if topology.not_ready else "even with every node up"
    condition = f"if {shortfall.domain} {shortfall.name} is lost" if shortfall.domain else no_loss
    noun = " and ".join(_RESOURCE_NOUNS.get(resource, resource) for resource in shortfall.resources)
    if shortfall.pods:
        names = (
            first_few(list(shortfall.pods))
            if len(shortfall.pods) <= 3
            else f"{len(shortfall.pods)} workloads"
        )
        return f"{condition}, pods of {names} stay Pending for lack of {noun or 'an eligible node'}"
    if shortfall.exhausted_machine:
        return f"{shortfall.exhausted_machine} runs out of {noun} {condition}"
    return f"{condition}, the other nodes have too little {noun}"


def format_amount(resource: str, amount: float) -> str:
    """Return an amount of cores or memory as text."""
    return f"{amount:.3g} cores" if resource == "cores" else f"{humanize_bytes(amount)} of memory"
