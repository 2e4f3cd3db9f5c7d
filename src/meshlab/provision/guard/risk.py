"""A Raft group's failure tolerance during a step, and its probability of losing quorum."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import product

from meshlab.model import Component, Topology
from meshlab.provision.guard.case import Case

_POINTS = 9
"""The number of equally likely durations that approximate a step's duration distribution."""


@dataclass(frozen=True)
class Margin:
    """A Raft group's failure tolerance around a step.

    Parameters
    ----------
    before, meanwhile
        How many more voters can fail without losing quorum, before and during the step. Negative without quorum.
    risk
        The probability of losing quorum during the step through machine, zone or site failures. Network,
        software and human failures are not included.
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
    quorum = case.members.quorum
    return Margin(case.group.name, len(case.before) - quorum, len(case.left) - quorum, _risk(case))


def _risk(case: Case) -> float:
    if len(case.left) < case.members.quorum:
        return 1.0
    durations = [case.step.duration.quantile((index + 0.5) / _POINTS) for index in range(_POINTS)]
    topology = case.membership.topology
    risks = [lost_within(topology, case.left, case.members.quorum, duration) for duration in durations]
    return sum(risks) / _POINTS


def lost_within(topology: Topology, voters: frozenset[str], quorum: int, seconds: float) -> float:
    """Return the probability that fewer than `quorum` voters survive for `duration_s`, without repairs."""
    machines = [topology.machine(name) for name in sorted(voters)]
    domains = sorted(
        {domain for machine in machines for domain in (machine.host, machine.zone, machine.site) if domain}
    )
    total = 0.0
    for failed, probability in _outcomes([_fails(topology[domain], seconds) for domain in domains]):
        failed_domains = {domain for domain, lost in zip(domains, failed, strict=True) if lost}
        up = [1.0]  # up[n] is the probability that exactly n voters are up
        for machine in machines:
            survival = (
                0.0
                if {machine.host, machine.zone, machine.site} & failed_domains
                else 1.0 - _fails(machine, seconds)
            )
            up = [
                (up[n] if n < len(up) else 0.0) * (1 - survival) + (up[n - 1] if n else 0.0) * survival
                for n in range(len(up) + 1)
            ]
        total += probability * sum(up[:quorum])
    return total


def _outcomes(chances: list[float]) -> Iterator[tuple[tuple[bool, ...], float]]:
    for failed in product((False, True), repeat=len(chances)):
        yield failed, math.prod(p if lost else 1 - p for p, lost in zip(chances, failed, strict=True))


def _fails(component: Component, seconds: float) -> float:
    rate = component.reliability.rate if component.reliability else 0.0
    return -math.expm1(-rate * seconds)


def _round(value: float) -> int:
    """Round to two significant digits."""
    digits = max(0, int(math.log10(value)) - 1)
    return int(round(value / 10**digits) * 10**digits)
