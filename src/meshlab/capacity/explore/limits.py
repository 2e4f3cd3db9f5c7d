"""The constraints that a design must meet, and the checks that find violations."""

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import date
from typing import Any

from meshlab.base.units import UnitError, parse_with_unit
from meshlab.capacity.explore.dimensions import DIMENSIONS, suggest_choice
from meshlab.capacity.explore.measures import COMPARED_REQUEST_TYPES, DAYS_PER_MONTH, TimeLeft
from meshlab.capacity.forecast import fits
from meshlab.capacity.forecast.exhaustion import list_exhaustions
from meshlab.model import InputError, Problem, Topology
from meshlab.simulate.input_samples import CONFIDENCE
from meshlab.simulate.latency import Latency


@dataclass(frozen=True)
class Limits:
    """Constraints on every design: `horizon` in months, `budget` in USD per month, p99 latencies in seconds."""

    horizon: float = 24.0
    budget: float = float("inf")
    availability: dict[str, float] = field(default_factory=dict)
    """By service its minimum availability, and by chain the minimum share of requests that succeed."""
    latency: dict[str, float] = field(default_factory=dict)
    """The maximum p99 latency by request type, by chain or by group of users."""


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

    def parse(
        option: str, arguments: Iterable[str], names: tuple[str, ...], unit_kind: Any
    ) -> dict[str, float]:
        example = "0.999" if unit_kind == "share" else "50ms"
        values: dict[str, float] = {}
        for argument in arguments:
            name, _, text = argument.partition("=")
            where, usage = f"{option} {argument}", f"use {name}={example}"
            if name not in names:
                problems.append(Problem(where, 0, 0, f"unknown name {name!r}", suggest_choice(name, names)))
                continue
            try:
                values[name] = parse_with_unit(text, unit_kind)
            except UnitError as error:
                problems.append(Problem(where, 0, 0, str(error), usage))
                continue
            if unit_kind == "share" and not 0 < values[name] < 1:
                problems.append(Problem(where, 0, 0, "availability must be between 0 and 1", usage))
        return values

    availability = parse("--min-availability", min_availability, tuple(services), "share")
    latency_s = parse("--max-latency", max_latency, (*COMPARED_REQUEST_TYPES, *latency_names), "duration")
    if problems:
        raise InputError(problems)
    return Limits(horizon, float("inf") if budget is None else budget, availability, latency_s)


def check_fit(topology: Topology, day: date) -> Iterator[ConstraintViolation]:
    """Yield the first resource of which a design needs more than it has."""
    if fit := next((fit for fit in fits(topology, day) if not fit.fits), None):
        excess = max(0.0, fit.used / fit.available - 1) if fit.available else math.inf
        yield ConstraintViolation("fits", fit.used, fit.available, f"does not fit: {fit.reason}", excess)


def check_prices(
    unpriced: Mapping[str, float], allowed: Mapping[str, float]
) -> Iterator[ConstraintViolation]:
    """Yield each unpriced item of which a design has more than is `allowed`. It would only look cheap."""
    for item, count in unpriced.items():
        limit = allowed.get(item, 0.0)
        if count > limit:
            reason = f"cost unknown: the design adds {count - limit:g} of an unpriced item ({item})"
            yield ConstraintViolation("price", count, limit, reason, count / limit - 1 if limit else math.inf)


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


def suggest_dimension(topology: Topology, time_left: TimeLeft, limits: Limits) -> str:
    """Return a ``--vary`` argument for the resource that runs out too early, or an empty string."""
    if time_left.quantile(1 - CONFIDENCE) >= limits.horizon:
        return ""
    for resource, argument in _VARY_ARGUMENTS:
        name, _, _ = argument.partition("=")
        if time_left.resource.endswith(resource) and DIMENSIONS[name].today(topology):
            return argument
    return ""


def check_requests(
    latencies: Mapping[str, Latency], today: Mapping[str, Latency]
) -> Iterator[ConstraintViolation]:
    """Yield the request types that overload a design, and those that always fail in it but not `today`."""
    for kind, latency in latencies.items():
        if latency.saturated:
            reason = (
                f"overloaded: {latency.saturated} cannot sustain {latency.load:,g} {kind} requests per second; "
                f"the maximum is {latency.most:,.0f}"
            )
            excess = latency.load / latency.most - 1
            yield ConstraintViolation(f"load {kind}", latency.most, latency.load, reason, excess)
        elif latency.failing == 1 and kind in today and today[kind].failing < 1:
            yield ConstraintViolation(f"serves {kind}", 0.0, 1.0, f"every {kind} request fails", by=1.0)


def check_horizon(
    topology: Topology, time_left: TimeLeft, limits: Limits, day: date
) -> Iterator[ConstraintViolation]:
    """Yield the resource that may run out before the horizon."""
    months = time_left.quantile(1 - CONFIDENCE)
    if months >= limits.horizon or _is_generic_limit(topology, time_left, limits, day):
        return
    reason = (
        f"{time_left.resource} has a {100 * (1 - CONFIDENCE):.0f} % chance of running out within {months:.1f} months, "
        f"before the {limits.horizon:.4g}-month horizon"
    )
    if suggestion := suggest_dimension(topology, time_left, limits):
        reason += f"; try --vary {suggestion}"
    yield ConstraintViolation(
        "horizon", months, limits.horizon, reason, limits.horizon / max(months, 1e-9) - 1
    )


def _is_generic_limit(topology: Topology, time_left: TimeLeft, limits: Limits, day: date) -> bool:
    """Return whether only a built-in estimate of etcd's or Vault's data runs out. No fix covers such an estimate."""
    groups = (group.name for group in topology.raft_groups)
    members = (workload.name for workload in topology.workloads if workload.group)
    if not time_left.resource.startswith(tuple(f"{name}'s " for name in (*groups, *members))):
        return False
    return not list_exhaustions(topology, day, round(limits.horizon * DAYS_PER_MONTH), 1.0)
