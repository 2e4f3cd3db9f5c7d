"""Model the time in which replicas run, but fail so many requests that the chain is down, as basic events.

- "overload (S, 30% of the day)": the rate is too high for what some single failures leave of Service S. It is an
  outage only together with one of those failures, or by itself if S cannot carry that rate with nothing down.
- "overload (S, until an operator ends it)": retries keep S overloaded after such a failure has been repaired.

`meshlab.simulate.availability.chains.overload_downtime` finds them. They also cover a timeout that no answer meets.
"""

from collections.abc import Iterable
from typing import NamedTuple

from meshlab.model import Reliability
from meshlab.simulate.availability.trees.formula import Formula, Works, all_of, any_of

_LABEL = "overload"


class Overload(NamedTuple):
    """An event that takes a chain down during any of its `triggers`, or by itself if it has none."""

    event: str
    reliability: Reliability
    triggers: tuple[str, ...] = ()


def name_overload(service: str, duration: str) -> str:
    """Return the name of an event. It contains spaces, so it is never the name of a component."""
    return f"{_LABEL} ({service}, {duration})"


def is_overload(event: str) -> bool:
    """Return whether an event is an overload."""
    return event.startswith(f"{_LABEL} (")


def add_overloads(formula: Formula, overloads: Iterable[Overload]) -> Formula:
    """Return a formula that is also false during these overloads."""
    conditions = [
        any_of([Works(event), all_of(map(Works, triggers))]) if triggers else Works(event)
        for event, _, triggers in overloads
    ]
    return all_of([formula, *conditions]) if conditions else formula
