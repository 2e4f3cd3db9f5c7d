"""The constraints that a design must meet, and the checks that find violations."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict, dataclass, field
from datetime import date
from difflib import get_close_matches
from typing import Any

from meshlab.base.units import UnitError, humanize_duration, parse_with_unit
from meshlab.capacity.explore.dimensions import DIMENSIONS
from meshlab.capacity.explore.measures import COMPARED_REQUEST_TYPES, DAYS_PER_MONTH, DesignMetrics
from meshlab.capacity.forecast import fits
from meshlab.capacity.forecast.exhaustion import list_exhaustions
from meshlab.model import InputError, Problem, Topology
from meshlab.model.reference_date import today
from meshlab.simulate.input_samples import CONFIDENCE

MINUTES_PER_YEAR = 525_960.0
VARY_HINT = "; try --vary "


@dataclass(frozen=True)
class Limits:
    """Constraints on every design: `horizon` in months, `budget` in USD per month, p99 latencies in seconds."""

    horizon: float = 24.0
    budget: float = float("inf")
    availability: dict[str, float] = field(default_factory=dict)
    """The minimum availability by service, as a fraction."""
    latency: dict[str, float] = field(default_factory=dict)
    """The maximum p99 latency by request type; in a search of the chains, by chain or by group of users."""


@dataclass(frozen=True)
class ConstraintViolation:
    """A violated constraint, with the design's value and the limit. ``by`` is the excess as a fraction of the limit."""

    constraint: str
    value: float
    limit: float
    reason: str
    by: float = 0.0

    @property
    def label(self) -> str:
        """The violation in a few words, for a table."""
        return "does not fit" if self.constraint == "fits" else self.constraint

    def to_dict(self) -> dict[str, Any]:
        """Return JSON-compatible data; an infinite excess becomes None."""
        return {**asdict(self), "by": self.by if self.by < float("inf") else None}


def parse_limits(
    horizon: float,
    budget: float | None,
    min_availability: Iterable[str],
    max_latency: Iterable[str],
    services: Iterable[str],
    latency_names: Iterable[str] = (),
) -> Limits:
    """Parse ``SERVICE=0.999`` and ``KIND=50ms`` arguments. A kind is a request type, or one of `latency_names`.

    Raises
    ------
    InputError
        A service or request type is unknown, or a value is not a valid fraction or duration.
    """
    problems: list[Problem] = []
    availability = _parse_assignments(
        "--min-availability",
        arguments=min_availability,
        valid_names=tuple(services),
        unit_kind="share",
        example="0.999",
        problems=problems,
    )
    latency_s = _parse_assignments(
        "--max-latency",
        arguments=max_latency,
        valid_names=(*COMPARED_REQUEST_TYPES, *latency_names),
        unit_kind="duration",
        example="50ms",
        problems=problems,
    )
    if problems:
        raise InputError(problems)
    return Limits(horizon, float("inf") if budget is None else budget, availability, latency_s)


def _parse_assignments(
    option: str,
    arguments: Iterable[str],
    valid_names: tuple[str, ...],
    unit_kind: Any,
    example: str,
    problems: list[Problem],
) -> dict[str, float]:
    values: dict[str, float] = {}
    for argument in arguments:
        location = f"{option} {argument}"
        name, _, text = argument.partition("=")
        if name not in valid_names:
            suggestions = get_close_matches(name, valid_names, n=1)
            hint = (
                f"did you mean {suggestions[0]!r}?"
                if suggestions
                else f"choose from {', '.join(valid_names)}"
            )
            problems.append(Problem(location, 0, 0, f"unknown name {name!r}", hint))
            continue
        try:
            values[name] = parse_with_unit(text, unit_kind)
        except UnitError as error:
            problems.append(Problem(location, 0, 0, str(error), f"use {name}={example}"))
            continue
        if unit_kind == "share" and not 0 < values[name] < 1:
            problems.append(
                Problem(location, 0, 0, "availability must be between 0 and 1", f"use {name}={example}")
            )
    return values


def find_violations(
    topology: Topology,
    measures: DesignMetrics,
    constraints: Limits,
    current_metrics: DesignMetrics,
    day: date | None = None,
) -> tuple[ConstraintViolation, ...]:
    """Return the constraints that a design violates. The first is the reason for its rejection.

    Capacity shortfalls, added unpriced items, overloads and unserved requests come first, in that order, because
    they make the other metrics unreliable. The rest are sorted by their excess relative to the limit.
    """
    shortfall = next((fit for fit in fits(topology, day) if not fit.fits), None)
    violations = []
    if shortfall:
        excess = max(0.0, shortfall.used / shortfall.available - 1) if shortfall.available else float("inf")
        violations.append(
            ConstraintViolation(
                "fits", shortfall.used, shortfall.available, f"does not fit: {shortfall.reason}", excess
            )
        )
    for item, count in measures.unpriced.items():
        existing_count = current_metrics.unpriced.get(item, 0.0)
        if count > existing_count:
            reason = f"cost unknown: the design adds {count - existing_count:g} of an unpriced item ({item})"
            excess = count / existing_count - 1 if existing_count else float("inf")
            violations.append(ConstraintViolation("price", count, existing_count, reason, excess))
    for checks in (
        _check_load(measures),
        _check_requests_served(measures, current_metrics),
        _check_limits(topology, measures, constraints, day or today()),
    ):
        failed_checks = (check for check in checks if check.by > 0)
        violations += sorted(failed_checks, key=lambda check: -check.by)
    return tuple(violations)


def find_lost_quorums(topology: Topology) -> tuple[ConstraintViolation, ...]:
    """Return a violation for each Raft group that has no quorum today, because its voters are NotReady.

    It applies to every variant of the design too: a group without quorum cannot add or remove a member.
    """
    violations = []
    for group in topology.raft_groups:
        down = [voter for voter in group.voters if voter in topology.not_ready]
        if len(down) > group.tolerance:
            reason = (
                f"{group.name} has no quorum today (NotReady: {', '.join(down)}); "
                "restore it before changing the design, as `meshlab advise` describes"
            )
            ready_count = len(group.voters) - len(down)
            missing_share = 1 - ready_count / group.quorum
            violations.append(ConstraintViolation("quorum", ready_count, group.quorum, reason, missing_share))
    return tuple(violations)


_VARY_ARGUMENTS = (
    ("uplink", "uplink=1Gbps,10Gbps"),
    ("memory", "worker-memory=1x,1.5x"),
    ("memory", "worker-size=1x,2x"),
    ("cores", "worker-size=1x,2x"),
)
"""Resources, each with a ``--vary`` argument that adds more of it, in order of preference."""


def suggest_dimension(topology: Topology, measures: DesignMetrics, constraints: Limits) -> str:
    """Return a ``--vary`` argument for the resource that runs out too early, or an empty string."""
    if measures.exhaustion_quantile(1 - CONFIDENCE) >= constraints.horizon:
        return ""
    for resource, argument in _VARY_ARGUMENTS:
        name, _, _ = argument.partition("=")
        if measures.first_exhausted.endswith(resource) and DIMENSIONS[name].today(topology):
            return argument
    return ""


def _check_requests_served(
    measures: DesignMetrics, current_metrics: DesignMetrics
) -> Iterable[ConstraintViolation]:
    """Yield the request types that always fail in this design, although the current one serves them."""
    for kind, latency in measures.latency.items():
        current = current_metrics.latency.get(kind)
        if latency.failing == 1 and not latency.saturated and current and current.failing < 1:
            reason = f"every {kind} request fails"
            yield ConstraintViolation(f"serves {kind}", value=0.0, limit=1.0, reason=reason, by=1.0)


def _check_load(measures: DesignMetrics) -> Iterable[ConstraintViolation]:
    for kind, latency in measures.latency.items():
        if latency.saturated:
            reason = (
                f"overloaded: {latency.saturated} cannot sustain {latency.load:,g} {kind} requests per second; "
                f"the maximum is {latency.most:,.0f}"
            )
            # A load exactly at the maximum is still a violation, so keep the excess positive.
            excess = max(latency.load / latency.most - 1, 1e-9)
            yield ConstraintViolation(f"load {kind}", latency.most, latency.load, reason, excess)


def _is_generic_limit(topology: Topology, measures: DesignMetrics, constraints: Limits, day: date) -> bool:
    """Return whether only a built-in estimate of etcd's or Vault's data runs out. No fix covers such an estimate."""
    groups = (group.name for group in topology.raft_groups)
    members = (workload.name for workload in topology.workloads if workload.group)
    if not measures.first_exhausted.startswith(tuple(f"{name}'s " for name in (*groups, *members))):
        return False
    return not list_exhaustions(topology, day, round(constraints.horizon * DAYS_PER_MONTH), 1.0)


def _check_limits(
    topology: Topology, measures: DesignMetrics, constraints: Limits, day: date
) -> Iterable[ConstraintViolation]:
    """Yield a possible violation for each limit. It is a real one only if its excess, `by`, is positive."""
    for service, minimum in constraints.availability.items():
        unavailability = measures.downtime[service].point
        max_unavailability = 1 - minimum
        reason = (
            f"{service} availability is {1 - unavailability:.5%} "
            f"({unavailability * MINUTES_PER_YEAR:,.0f} minutes of downtime per year), "
            f"below the required {minimum:.5%} ({max_unavailability * MINUTES_PER_YEAR:,.0f} minutes)"
        )
        excess = unavailability / max_unavailability - 1
        yield ConstraintViolation(f"min-availability {service}", 1 - unavailability, minimum, reason, excess)
    for kind, limit in constraints.latency.items():
        if measures.latency[kind].saturated:
            continue  # already reported as an overload
        if not measures.latency[kind].is_finite:
            failing = measures.latency[kind].failing
            reason = (
                f"{failing:.1%} of {kind} requests fail, so the p99 is not within {humanize_duration(limit)}"
            )
            max_failing = 0.01  # with more, the p99 is a failed request
            yield ConstraintViolation(
                f"max-latency {kind}", failing, max_failing, reason, failing / max_failing
            )
            continue
        value = measures.latency[kind].p99
        reason = (
            f"{kind} p99 latency is {humanize_duration(value)}, above the limit of {humanize_duration(limit)}"
        )
        yield ConstraintViolation(f"max-latency {kind}", value, limit, reason, value / limit - 1)
    if constraints.budget < float("inf"):
        value = measures.cost_mid
        reason = f"costs {value:,.0f} USD per month (median), above the budget of {constraints.budget:,.0f}"
        yield ConstraintViolation("budget", value, constraints.budget, reason, value / constraints.budget - 1)
    months = measures.exhaustion_quantile(1 - CONFIDENCE)
    first_exhausted_resource = measures.first_exhausted
    if months < constraints.horizon and not _is_generic_limit(topology, measures, constraints, day):
        reason = (
            f"{first_exhausted_resource} has a {1 - CONFIDENCE:.0%} chance of running out "
            f"within {months:.1f} months, before the "
            f"{constraints.horizon:.4g}-month horizon"
        )
        if suggestion := suggest_dimension(topology, measures, constraints):
            reason += VARY_HINT + suggestion
        excess = constraints.horizon / max(months, 1e-9) - 1
        yield ConstraintViolation("horizon", months, constraints.horizon, reason, excess)
