"""A Raft group's failure tolerance during a step, and its probability of losing quorum."""

import math
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import product

from meshlab.model import Component, Topology
from meshlab.provision.guard.membership import QuorumImpact

_QUANTILE_COUNT = 9
"""The number of equally likely durations that approximate a step's duration distribution."""


@dataclass(frozen=True)
class QuorumMargin:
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
        if self.before < 0:
            return f"{self.group} has no confirmed quorum before this step"
        if self.meanwhile < 0:
            return f"{self.group} loses quorum during this step"
        margin = (
            f"without losing quorum, {self.group} can lose {self.before} more voters now,"
            f" {self.meanwhile} mid-step"
        )
        if not 0 < self.risk < 1:
            return margin
        return (
            f"{margin}; risk of losing quorum during the step: 1 in {_round_to_two_digits(1 / self.risk):,}"
        )


def compute_margin(impact: QuorumImpact) -> QuorumMargin:
    quorum = impact.members.quorum
    return QuorumMargin(
        impact.group.name,
        before=len(impact.serving_before) - quorum,
        meanwhile=len(impact.serving_during) - quorum,
        risk=_compute_risk(impact),
    )


def _compute_risk(impact: QuorumImpact) -> float:
    if len(impact.serving_during) < impact.members.quorum:
        return 1.0
    durations = [
        impact.step.duration.quantile((index + 0.5) / _QUANTILE_COUNT) for index in range(_QUANTILE_COUNT)
    ]
    topology = impact.membership.topology
    risks = [
        compute_quorum_loss_probability(topology, impact.serving_during, impact.members.quorum, duration)
        for duration in durations
    ]
    return sum(risks) / _QUANTILE_COUNT


def compute_quorum_loss_probability(
    topology: Topology, voters: frozenset[str], quorum: int, duration_s: float
) -> float:
    """Return the probability that fewer than `quorum` voters survive for `duration_s`, without repairs.

    It sums over every combination of failed hosts, zones and sites. Within one, machines fail independently.
    """
    machines = [topology.machine(name) for name in sorted(voters)]
    domains = sorted(
        {domain for machine in machines for domain in (machine.host, machine.zone, machine.site) if domain}
    )
    total = 0.0
    domain_risks = [_compute_failure_probability(topology[domain], duration_s) for domain in domains]
    for failure_flags, probability in _enumerate_outcomes(domain_risks):
        failed_domains = {
            domain for domain, has_failed in zip(domains, failure_flags, strict=True) if has_failed
        }
        survivor_distribution = [1.0]  # Entry n is the probability that exactly n voters are up.
        for machine in machines:
            is_in_failed_domain = bool({machine.host, machine.zone, machine.site} & failed_domains)
            survival = 0.0 if is_in_failed_domain else 1.0 - _compute_failure_probability(machine, duration_s)
            if_down = [*survivor_distribution, 0.0]
            if_up = [0.0, *survivor_distribution]
            survivor_distribution = [
                down * (1 - survival) + up * survival for down, up in zip(if_down, if_up, strict=True)
            ]
        total += probability * sum(survivor_distribution[:quorum])
    return total


def _enumerate_outcomes(probabilities: list[float]) -> Iterator[tuple[tuple[bool, ...], float]]:
    for failed in product((False, True), repeat=len(probabilities)):
        yield failed, math.prod(p if lost else 1 - p for p, lost in zip(probabilities, failed, strict=True))


def _compute_failure_probability(component: Component, duration_s: float) -> float:
    rate = component.reliability.rate if component.reliability else 0.0
    return -math.expm1(-rate * duration_s)


def _round_to_two_digits(value: float) -> int:
    """Round to two significant digits."""
    digits = max(0, int(math.log10(value)) - 1)
    return int(round(value / 10**digits) * 10**digits)
