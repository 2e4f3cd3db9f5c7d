"""How near a raft group comes to losing its quorum while a step works: its margin, and the chance that more fails."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import product

from meshlab.model import Component, Topology
from meshlab.provision.guard.case import Case

_POINTS = 9
"""How many equally likely durations stand for the whole spread of a step's."""


@dataclass(frozen=True)
class Margin:
    """One raft group around a step.

    Parameters
    ----------
    before, meanwhile
        How many more voters could be lost without losing the quorum; below zero there is none.
    risk
        The probability that it loses its quorum while the step works, because machines, zones or sites of other voters
        fail in that time. Networks, software and people are not in it.
    """

    group: str
    before: int
    meanwhile: int
    risk: float

    def __str__(self) -> str:
        before = max(0, self.before)
        meanwhile = max(0, self.meanwhile)
        margin = (
            f"without losing quorum, {self.group} can lose {before} more voters now, {meanwhile} mid-step"
        )
        if not 0 < self.risk < 1:
            return margin
        return f"{margin}; risk of losing quorum during the step: 1 in {_round(1 / self.risk):,}"

    def to_dict(self) -> dict[str, float | str]:
        return {"group": self.group, "before": self.before, "meanwhile": self.meanwhile, "risk": self.risk}


def margin(case: Case) -> Margin:
    """Gives the margin of one group around a step, and the risk while it works."""
    quorum = case.members.quorum
    return Margin(case.group.name, len(case.before) - quorum, len(case.left) - quorum, _risk(case))


def _risk(case: Case) -> float:
    if len(case.left) < case.members.quorum:
        return 1.0
    spans = [case.step.duration.quantile((n + 0.5) / _POINTS) for n in range(_POINTS)]
    return (
        sum(lost_within(case.membership.topology, case.left, case.members.quorum, s) for s in spans) / _POINTS
    )


def lost_within(topology: Topology, voters: frozenset[str], quorum: int, seconds: float) -> float:
    """Gives the probability that fewer than a quorum of these voters are up at the end, none being mended meanwhile."""
    machines = [topology.machine(name) for name in sorted(voters)]
    places = sorted({place for m in machines for place in (m.host, m.zone, m.site) if place})
    total = 0.0
    for failed, chance in _outcomes([_fails(topology[place], seconds) for place in places]):
        gone = {place for place, lost in zip(places, failed, strict=True) if lost}
        up = [1.0]  # by number of voters that are up
        for machine in machines:
            works = (
                0.0 if {machine.host, machine.zone, machine.site} & gone else 1.0 - _fails(machine, seconds)
            )
            up = [
                (up[n] if n < len(up) else 0.0) * (1 - works) + (up[n - 1] if n else 0.0) * works
                for n in range(len(up) + 1)
            ]
        total += chance * sum(up[:quorum])
    return total


def _outcomes(chances: list[float]) -> Iterator[tuple[tuple[bool, ...], float]]:
    for failed in product((False, True), repeat=len(chances)):
        yield failed, math.prod(c if lost else 1 - c for c, lost in zip(chances, failed, strict=True))


def _fails(component: Component, seconds: float) -> float:
    rate = component.reliability.rate if component.reliability else 0.0
    return -math.expm1(-rate * seconds)


def _round(value: float) -> int:
    """Gives a number with two digits that count."""
    digits = max(0, int(math.log10(value)) - 1)
    return int(round(value / 10**digits) * 10**digits)
