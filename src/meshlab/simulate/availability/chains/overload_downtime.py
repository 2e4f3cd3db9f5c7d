"""When a chain is down although enough replicas run, because they fail nearly all of its requests.

The table of losses says after which single failures that happens at the peak. The failed share falls with the rate,
so a bisection of the daily cycle gives the part of the day in which it does.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import lru_cache, partial

from meshlab.base.units import UNITS
from meshlab.model import Distribution, Reliability
from meshlab.model.resolved_design import ResolvedDesign
from meshlab.model.states import State, classify_failed_share
from meshlab.simulate.availability.chains.daily_cycle import DailyCycle
from meshlab.simulate.availability.chains.single_failures import list_failure_classes
from meshlab.simulate.availability.trees.overloads import Overload, name_overload
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.requests.endpoints import SettledInstant
from meshlab.simulate.requests.model import find_modelled_service
from meshlab.simulate.verdict.row import LossRow
from meshlab.simulate.verdict.table import get_loss_table

_DAY_S = UNITS["duration"]["d"]
_ALWAYS = Reliability(1.0, Distribution.constant(1e20))
"""An event whose unavailability is exactly 1."""
_RECENT_CHAINS = 256


@lru_cache(maxsize=_RECENT_CHAINS)
def find_overloads(design: ResolvedDesign, name: str) -> tuple[Overload, ...]:
    """Return the overloads that take a service down. Only a chain with a known request rate has any."""
    service = find_modelled_service(design.topology, name)
    if service is None or not design.get_load(service.main).get_rate():
        return ()
    usual = get_loss_table(design).settle()[service.main.name]
    return tuple(_ChainDay(usual).iter_overloads()) if usual.is_available else ()


class _ChainDay:
    """One chain at the rates of a day. `usual` is its row of no loss, and a `level` is a share of the peak rate."""

    def __init__(self, usual: LossRow) -> None:
        self._usual = usual
        self._service = usual.chain.service
        self._levels = DailyCycle(usual.chain.callers.daily_low).levels

    def iter_overloads(self) -> Iterator[Overload]:
        usual = self._usual
        if usual_share := self._measure_share(partial(self._is_down, usual)):
            yield self._build_overload(usual_share)
        triggers_by_share: dict[float, list[str]] = defaultdict(list)
        collapses_per_s = 0.0
        for failures in list_failure_classes(usual.cluster, self._service):
            if not failures.row.is_available:
                continue
            if (share := self._measure_share(partial(self._is_down, failures.row))) > usual_share:
                triggers_by_share[share] += failures.events
            collapse_share = self._measure_share(partial(self._stays_down, failures.row))
            failures_per_s = sum(rates.failure_rate for rates in failures.events.values())
            collapses_per_s += max(collapse_share - usual_share, 0.0) * failures_per_s
        for share, triggers in triggers_by_share.items():
            yield self._build_overload(share)._replace(triggers=tuple(triggers))
        if collapses_per_s:
            intervention = Parameters.defaults().distribution("overload.intervention")
            event = name_overload(usual.service, "until an operator ends it")
            yield Overload(event, Reliability(collapses_per_s, intervention))

    def _build_overload(self, share: float) -> Overload:
        """Return the event of the busiest `share` of each day."""
        if share == 1:
            return Overload(name_overload(self._usual.service, "all day"), _ALWAYS)
        daily = Reliability(1 / ((1 - share) * _DAY_S), Distribution.constant(share * _DAY_S))
        return Overload(name_overload(self._usual.service, f"{share:.0%} of the day"), daily)

    def _measure_share(self, applies: Callable[[float], bool]) -> float:
        """Return the share of the day for which a condition is true, which it is from some level upwards."""
        levels = self._levels
        if not applies(levels[0]):
            return 0.0
        count = bisect_left(levels, True, lo=1, key=lambda level: not applies(level))
        # The levels are equally far apart in time, and the condition ends halfway between two of them.
        return 1.0 if count == len(levels) else (count - 0.5) / (len(levels) - 1)

    def _is_down(self, row: LossRow, level: float, *, overloaded: bool = False) -> bool:
        chain = self._usual.chain.scale(level)
        period = chain.settle(SettledInstant(row.cluster, self._service), overloaded=overloaded)
        return classify_failed_share(chain.compute_failed_fraction(period)) is State.DOWN

    def _stays_down(self, row: LossRow, level: float) -> bool:
        """Return whether a failure fills the queues, and they keep the chain down after its repair."""
        period = self._usual.chain.scale(level).settle(SettledInstant(row.cluster, self._service))
        return bool(period.step.overloaded) and self._is_down(self._usual, level, overloaded=True)
