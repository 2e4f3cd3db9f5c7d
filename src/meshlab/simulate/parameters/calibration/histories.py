"""Fit boot times, leaderless periods, blockchain sync speed, failures and repairs to recorded timelines.

A history is one `RecordedTimeline`: the states of components over time, either observed on a cluster or
recorded while a plan was executed.
"""

import datetime
import itertools
import math
import statistics
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from meshlab.base.distribution import Distribution
from meshlab.base.errors import InputError
from meshlab.model.components import Component, Machine
from meshlab.model.states import State
from meshlab.model.timeline import Interval, Timeline
from meshlab.model.topology import Topology
from meshlab.simulate.parameters.calibration.durations import DurationPrior, MeasuredDuration, fit_durations
from meshlab.simulate.parameters.calibration.rates import RatePrior
from meshlab.simulate.parameters.calibration_file import FitEvidence, ParameterFit, UnfittedParameter
from meshlab.simulate.parameters.parameter import Parameter
from meshlab.simulate.parameters.table import Parameters


@dataclass(frozen=True)
class RecordedTimeline:
    """A Timeline with the file that it was read from."""

    timeline: Timeline
    file: str

    @property
    def date(self) -> str:
        epoch = self.timeline.epoch
        return (
            "no date"
            if epoch is None
            else datetime.datetime.fromtimestamp(epoch, datetime.UTC).date().isoformat()
        )


DurationObservation = tuple[RecordedTimeline, MeasuredDuration, Interval]


def check_histories(histories: Sequence[RecordedTimeline]) -> None:
    """Check that the timelines can be used together as measurements.

    Raises
    ------
    InputError
        A timeline is predicted or planned, is observed but undated, or overlaps another for the same components.
    """
    for history in histories:
        timeline = history.timeline
        if timeline.origin not in ("observed", "executed"):
            raise InputError.single(
                history.file,
                f"a {timeline.origin} timeline contains no measurements",
                "use a timeline recorded from a cluster (origin: observed or executed)",
            )
        if timeline.epoch is None and timeline.origin == "observed":
            raise InputError.single(
                history.file, "the timeline has no start time", "set `epoch` to a Unix timestamp"
            )
    dated = [(history, epoch) for history in histories if (epoch := history.timeline.epoch) is not None]
    for (first, first_start), (second, second_start) in itertools.combinations(dated, 2):
        end = min(first_start + first.timeline.horizon, second_start + second.timeline.horizon)
        overlap_s = end - max(first_start, second_start)
        shared_names = sorted(set(first.timeline.components) & set(second.timeline.components))
        if first.timeline.origin == second.timeline.origin and overlap_s > 1e-3 and shared_names:
            raise InputError.single(
                second.file,
                f"overlaps {first.file} by {overlap_s:.3g} s for {shared_names[0]}, which would be counted twice",
                "pass only one of the two files",
            )


def fit_histories(
    histories: Sequence[RecordedTimeline], topology: Topology, table: Parameters
) -> Iterator[ParameterFit | UnfittedParameter]:
    """Fit the parameters of every component that the timelines cover."""
    check_histories(histories)
    for history in histories:
        components = history.timeline.components
        if components and not any(name in topology for name in components):
            raise InputError.single(
                history.file,
                f"none of the timeline's components is in {topology.name}: {', '.join(components[:3])}",
                "check that the timeline was recorded on this cluster",
            )
    for machine in topology.machines:
        boots = [boot for history in histories for boot in _find_boots(history, machine.name)]
        meaning = "time from power-on or reboot to running"
        yield from _fit_duration(f"machine.{machine.name}.boot", boots, table, "boots", meaning)
    for group in topology.raft_groups:
        periods = [p for history in histories for p in _find_leaderless_periods(history, group.name)]
        meaning = "time with quorum but no leader (informational; not used by the simulator)"
        yield from _fit_duration(
            f"raft.{group.name}.leaderless", periods, table, "leaderless periods", meaning
        )
    for workload in topology.workloads:
        if workload.is_blockchain:
            yield from _fit_catch_up_rate(histories, workload.name, workload.role, table)
    for component in topology:
        if component.reliability is not None:
            yield from _fit_reliability(histories, component)


def _find_boots(history: RecordedTimeline, machine: str) -> Iterator[DurationObservation]:
    """Yield a machine's boot durations.

    In an executed timeline, a boot lasts from the API call until the machine is back. In an observed one it is
    only bounded, because the Talos API responds late in a boot: it lies between the time seen booting and the
    whole downtime.
    """
    for outage in _iter_outages(history.timeline, machine):
        boot_intervals = [interval for interval in outage if interval.state is State.BOOTING]
        is_executed = history.timeline.origin == "executed"
        # Skip an outage already in progress at time 0, unless the executed plan began with this boot.
        if not boot_intervals or (
            outage[0].start <= 0 and not (is_executed and outage[0] is boot_intervals[0])
        ):
            continue
        has_finished = outage[-1].end < history.timeline.horizon - 1e-9
        booting_s = sum(interval.length for interval in boot_intervals)
        if is_executed:
            measurement = MeasuredDuration(booting_s, booting_s if has_finished else math.inf)
            yield history, measurement, boot_intervals[0]
            continue
        uncertainty = boot_intervals[0].uncertainty + _get_end_uncertainty(history.timeline, outage[-1])
        downtime_s = outage[-1].end - outage[0].start + outage[0].uncertainty + uncertainty
        low = max(booting_s - uncertainty, 0.0)
        yield history, MeasuredDuration(low, downtime_s if has_finished else math.inf), boot_intervals[0]


def _find_leaderless_periods(history: RecordedTimeline, group: str) -> Iterator[DurationObservation]:
    """Yield the leaderless periods that began with a leader loss during the recording."""
    intervals = history.timeline.get_intervals(group)
    for previous_interval, interval in itertools.pairwise(intervals):
        if (
            interval.state is not State.NO_LEADER
            or not previous_interval.state.serving
            or previous_interval.end < interval.start - 1e-6
        ):
            continue
        next_state = history.timeline.state_at(group, interval.end)
        uncertainty = interval.uncertainty + _get_end_uncertainty(history.timeline, interval)
        # A worse state or the end of the recording censors it.
        high = interval.length + uncertainty if next_state and next_state.serving else math.inf
        measurement = MeasuredDuration(max(interval.length - uncertainty, 0.0), high)
        yield history, measurement, interval


def _get_end_uncertainty(timeline: Timeline, interval: Interval) -> float:
    return next(
        (i.uncertainty for i in timeline.get_intervals(interval.component) if i.start >= interval.end - 1e-9),
        0.0,
    )


def _iter_outages(timeline: Timeline, component: str) -> Iterator[list[Interval]]:
    """Yield each run of adjacent intervals in which a component is not serving."""
    outage: list[Interval] = []
    for interval in timeline.get_intervals(component):
        if outage and (interval.state.serving or interval.start > outage[-1].end + 1e-6):
            yield outage
            outage = []
        if not interval.state.serving:
            outage.append(interval)
    if outage:
        yield outage


def _fit_duration(
    name: str,
    observations: Sequence[DurationObservation],
    table: Parameters,
    label: str,
    meaning: str,
) -> Iterator[ParameterFit | UnfittedParameter]:
    """Fit a duration parameter. Yield nothing if no observation is usable."""
    usable_observations = [
        (history, measurement, interval)
        for history, measurement, interval in observations
        if measurement.high > 0 and not (measurement.low <= 0 and measurement.high == math.inf)
    ]
    if not usable_observations:
        return
    previous = table.rows.get(name)
    measurements = [measurement for _, measurement, _ in usable_observations]
    if not any(measurement.high < math.inf for measurement in measurements):
        yield UnfittedParameter(
            name,
            f"no {label} finished during the recording ({len(measurements)} started)",
            str(_summarize_evidence(usable_observations, label)[0]),
        )
        return
    ends = sorted(
        measurement.high if measurement.high < math.inf else measurement.low for measurement in measurements
    )
    prior = (
        DurationPrior.from_parameter(previous)
        if previous
        else DurationPrior.vague(max(ends[len(ends) // 2], 1e-3))
    )
    try:
        posterior = fit_durations(measurements, prior)
    except ValueError as error:
        raise InputError.single(usable_observations[0][0].file, f"{name}: {error}") from None
    censored_count = sum(1 for measurement in measurements if measurement.high == math.inf)
    method = f"lognormal posterior; prior: {'previous value' if previous else 'vague'}" + (
        f"; {censored_count} unfinished when the recording ended" if censored_count else ""
    )
    yield ParameterFit(
        name, posterior.value, "s", "median", posterior.median, method,
        _summarize_evidence(usable_observations, label), previous,
        meaning=meaning if previous is None or not previous.meaning else previous.meaning,
    )  # fmt: skip


def _summarize_evidence(observations: Sequence[DurationObservation], label: str) -> tuple[FitEvidence, ...]:
    by_file: dict[str, list[DurationObservation]] = {}
    for observation in observations:
        by_file.setdefault(observation[0].file, []).append(observation)
    return tuple(
        FitEvidence(file, _describe_observations(group, label), len(group), group[0][0].date)
        for file, group in by_file.items()
    )


def _describe_observations(observations: Sequence[DurationObservation], label: str) -> str:
    times = ", ".join(
        f"{i.start:.1f} s" + (f" [{i.evidence[0]}]" if i.evidence else "") for _, _, i in observations[:3]
    )
    return f"{label} (of {observations[0][2].component} at {times}{', …' if len(observations) > 3 else ''})"


def _fit_catch_up_rate(
    histories: Sequence[RecordedTimeline], workload: str, role: str, table: Parameters
) -> Iterator[ParameterFit | UnfittedParameter]:
    """Fit a blockchain node's sync speed: the rate at which its lag falls, plus the chain's growth rate."""
    name = f"{role}.catch-up"
    growth_rate = 1 / table.value(f"{role}.block-time")
    rates: list[DurationObservation] = []
    sync_count = 0
    for history in histories:
        for interval in history.timeline.get_intervals(workload):
            if interval.state is not State.SYNCING:
                continue
            sync_count += 1
            regression = _fit_lag_slope(history.timeline, workload, interval)
            if regression is None:
                continue
            slope, error = regression
            if slope < 0:
                # 1.645 standard errors on either side form a 90 % interval.
                low = growth_rate - slope - 1.645 * error
                high = growth_rate - slope + 1.645 * error
                is_exact = error <= 1e-6 * abs(slope)
                measurement = (
                    MeasuredDuration.exactly(growth_rate - slope)
                    if is_exact
                    else MeasuredDuration(max(low, 1e-9), high)
                )
                rates.append((history, measurement, interval))
    if sync_count and not rates:
        yield UnfittedParameter(
            name, f"{workload} was syncing {sync_count} times, but no decreasing block lag was recorded"
        )
    for fit in _fit_duration(
        name, rates, table, "catch-up periods", "blockchain sync speed in blocks/second"
    ):
        if isinstance(fit, ParameterFit):
            method = f"{fit.method}; rate of lag decrease plus chain growth of {growth_rate:.4g} blocks/s"
            yield replace(fit, unit="blocks/s", method=method)


def _fit_lag_slope(timeline: Timeline, component: str, interval: Interval) -> tuple[float, float] | None:
    """Return the least-squares slope of the lag (blocks/s) within an interval, and its standard error."""
    points = [
        (time, value)
        for series in timeline.series
        if series.component == component and series.quantity == "lag"
        for time, value in zip(series.times, series.values, strict=True)
        if interval.start <= time <= interval.end and value > 0
    ]
    if len(points) < 4:
        return None
    times, lags = zip(*points, strict=True)
    if min(times) == max(times):
        return None
    slope, intercept = statistics.linear_regression(times, lags)
    residual_squares = math.fsum((lag - intercept - slope * time) ** 2 for time, lag in points)
    time_squares = len(points) * statistics.pvariance(times)
    return slope, math.sqrt(residual_squares / (len(points) - 2) / time_squares)


def _fit_reliability(
    histories: Sequence[RecordedTimeline], component: Component
) -> Iterator[ParameterFit | UnfittedParameter]:
    """Fit a component's failure rate and repair time, if it was observed for long enough."""
    reliability = component.reliability
    assert reliability is not None
    name = f"{component.kind}.{component.name}"
    observed_histories = [
        history
        for history in histories
        if history.timeline.origin == "observed" and component.name in history.timeline.components
    ]
    if not observed_histories or reliability.rate <= 0:
        return
    exposure = math.fsum(
        interval.length
        for history in observed_histories
        for interval in history.timeline.get_intervals(component.name)
        if interval.state.serving
    )
    failures: list[tuple[RecordedTimeline, list[Interval]]] = []
    evidence = []
    for history in observed_histories:
        outages = list(_find_failures(history.timeline, component))
        failures += [(history, outage) for outage in outages]
        what = f"failures of {component.name} in {history.timeline.horizon:.0f} s"
        evidence.append(FitEvidence(history.file, what, len(outages), history.date))
    prior = RatePrior.from_bounds(reliability.rate, reliability.low, reliability.high)
    if prior.is_informative(exposure):
        rate = prior.estimate_posterior(len(failures), exposure)
        previous_row = Parameter(
            f"{name}.fails", Distribution.constant(reliability.rate), "1/s", reliability.low, reliability.high,
            reliability.source,
        )  # fmt: skip
        yield ParameterFit(
            previous_row.name, Distribution.constant(float(f"{rate.mid:.6g}")), "1/s", "rate", rate,
            f"{len(failures)} failures in {exposure:.6g} s; prior: the spec's rate, "
            f"weighted as {prior.failures:.2g} " f"failures in {prior.exposure:.3g} s",
            tuple(evidence), previous_row, meaning="failures per second of operation",
        )  # fmt: skip
    elif failures:
        yield UnfittedParameter(
            f"{name}.fails",
            f"{exposure:.0f} s of observation is too short to update the spec's failure rate (weighted as "
            f"{prior.exposure:.3g} s); incident recordings overstate how often failures occur",
            str(evidence[0]),
        )
    observations: list[DurationObservation] = []
    for history, outage in failures:
        length = outage[-1].end - outage[0].start
        uncertainty = outage[0].uncertainty + _get_end_uncertainty(history.timeline, outage[-1])
        has_finished = outage[-1].end < history.timeline.horizon - 1e-9
        high = length + uncertainty if has_finished else math.inf
        measurement = MeasuredDuration(max(length - uncertainty, 0.0), high)
        observations.append((history, measurement, outage[0]))
    if observations and prior.is_informative(exposure):
        value = reliability.repair
        row = Parameter.from_distribution(f"{name}.repair", value, "s", value.source or reliability.source)
        yield from _fit_duration(
            row.name, observations, Parameters({row.name: row}), "repairs", "time from failure to recovery"
        )


def _find_failures(timeline: Timeline, component: Component) -> Iterator[list[Interval]]:
    """Yield the outages caused by a failure of the component itself.

    A machine that was unreachable but did not reboot may only have been partitioned. A graceful shutdown is not
    a failure either.
    """
    for outage in _iter_outages(timeline, component.name):
        previous_state = (
            timeline.state_at(component.name, outage[0].start - 1e-6) if outage[0].start > 0 else None
        )
        if previous_state is None or not previous_state.serving:
            continue
        if isinstance(component, Machine):
            start = outage[0].start
            end = outage[-1].end
            restarted = any(
                event.component == component.name
                and event.kind == "restart"
                and start <= event.time <= end + 5.0
                for event in timeline.events
            )
            if "shutting down" in outage[0].cause or not (
                restarted or any(i.state is State.BOOTING for i in outage)
            ):
                continue
        yield outage
