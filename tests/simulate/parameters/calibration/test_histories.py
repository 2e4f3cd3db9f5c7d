"""Tests of calibration from synthetic timelines with known values, and of invalid timelines."""

from __future__ import annotations

import json
import math

import numpy as np
import pytest

from meshlab.model import Event, InputError, Interval, IntervalBuilder, Series, State, Timeline
from meshlab.model.spec import reference
from meshlab.model.timeline import Origin
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.parameters.calibration.histories import RecordedTimeline, fit_histories
from meshlab.simulate.parameters.calibration.steps import StepRun, fit_step_durations
from meshlab.simulate.parameters.calibration.timeline_file import parse_history
from meshlab.simulate.parameters.calibration_file import ParameterFit, UnfittedParameter

EPOCH = 1_760_000_000.0
YEAR = 31_557_600.0


def fit_timelines(*timelines: Timeline) -> dict[str, ParameterFit | UnfittedParameter]:
    cluster = reference()
    histories = [RecordedTimeline(timeline, f"{i}.json") for i, timeline in enumerate(timelines)]
    return {f.name: f for f in fit_histories(histories, cluster, Parameters.for_topology(cluster))}


def get_fit(results: dict[str, ParameterFit | UnfittedParameter], name: str) -> ParameterFit:
    result = results[name]
    assert isinstance(result, ParameterFit), result
    return result


def make_reboots(durations: list[float], origin: Origin = "executed") -> Timeline:
    lane = IntervalBuilder("master-1")
    now = 0.0
    for duration_s in durations:
        now += 1000.0
        lane.set_state(now, State.BOOTING, "reboot")
        now += duration_s
        lane.set_state(now, State.UP, "back")
    return Timeline(origin, now + 1000.0, tuple(lane.build(now + 1000.0)), epoch=EPOCH)


def test_fit_recovers_boot_time() -> None:
    rng = np.random.default_rng(1)
    result = get_fit(
        fit_timelines(make_reboots(list(40.0 * np.exp(0.2 * rng.standard_normal(30))))),
        "machine.master-1.boot",
    )
    assert result.value.a == pytest.approx(40.0, rel=0.15)  # 4 standard errors of 30 boots
    assert result.interval.low < 40.0 * 1.15 and result.count == 30
    assert result.replaced is not None and result.replaced.value.a == 90.0
    assert result.source.startswith("[M] median") and "0.json" in result.source


def test_single_boot_leaves_a_wide_interval() -> None:
    result = get_fit(fit_timelines(make_reboots([45.0])), "machine.master-1.boot")
    assert 45.0 < result.value.a < 90.0
    assert result.interval.high / result.interval.low > 1.5


def test_observed_boot_is_interval_censored() -> None:
    intervals = (
        Interval("master-1", State.UP, 0.0, 100.0),
        Interval("master-1", State.UNREACHABLE, 100.0, 150.0, "silent", uncertainty=0.5),
        Interval("master-1", State.BOOTING, 150.0, 180.0, "Talos stage booting", uncertainty=0.5),
        Interval("master-1", State.UP, 180.0, 300.0, "running and ready", uncertainty=0.5),
    )
    observed = Timeline("observed", 300.0, intervals, epoch=EPOCH)
    censored = get_fit(fit_timelines(observed), "machine.master-1.boot")
    exact = get_fit(fit_timelines(make_reboots([30.0])), "machine.master-1.boot")
    assert exact.value.a < censored.value.a < 90.0


@pytest.mark.parametrize("half", [0.0, 0.25])
def test_leaderless_periods_yield_election_time(half: float) -> None:
    """Elections have a median of 1.2 s and a sigma of 0.2. `half` is half the polling interval."""
    rng = np.random.default_rng(7)
    intervals = []
    now = 0.0
    for duration_s in 1.2 * np.exp(0.2 * rng.standard_normal(60)):
        intervals.append(Interval("etcd", State.UP, now, now + 50.0, "", (), half))
        intervals.append(Interval("etcd", State.NO_LEADER, now + 50.0, now + 50.0 + duration_s, "", (), half))
        now += 50.0 + duration_s
    intervals.append(Interval("etcd", State.UP, now, now + 50.0, "", (), half))
    result = get_fit(
        fit_timelines(Timeline("observed", now + 50.0, tuple(intervals), epoch=EPOCH)), "raft.etcd.leaderless"
    )
    assert result.value.a == pytest.approx(1.2, rel=0.12 if half == 0 else 0.2)
    assert result.interval.low < 1.2 * 1.05 and result.interval.high > 1.2 * 0.95
    assert result.replaced is None and "vague" in result.method


def test_unfinished_leaderless_period_is_not_fitted() -> None:
    intervals = (Interval("etcd", State.UP, 0, 50), Interval("etcd", State.NO_LEADER, 50, 60))
    result = fit_timelines(Timeline("observed", 60.0, intervals, epoch=EPOCH))["raft.etcd.leaderless"]
    assert isinstance(result, UnfittedParameter) and "no leaderless periods finished" in result.reason


def test_falling_lag_yields_catch_up_rate() -> None:
    """The lag falls by rate - 1/12 blocks/s. The true rate is 25, and the prior is 20 (5 to 50)."""
    rate = 25.0
    rng = np.random.default_rng(0)
    times = np.arange(100.0, 140.0, 0.5)
    lags = np.maximum(1000.0 - (rate - 1 / 12) * (times - 100.0), 0) + rng.normal(0, 2.0, len(times))
    intervals = (
        Interval("ethereum", State.UP, 0, 50),
        Interval("ethereum", State.DOWN, 50, 100),
        Interval("ethereum", State.SYNCING, 100, 140),
        Interval("ethereum", State.UP, 140, 200),
    )
    series = (Series("ethereum", "lag", "blocks", tuple(times), tuple(float(x) for x in lags)),)
    result = get_fit(
        fit_timelines(Timeline("observed", 200.0, intervals, (), series, EPOCH)), "ethereum.catch-up"
    )
    assert result.unit == "blocks/s"
    assert result.interval.low < 25.0 < result.interval.high
    without_lag = fit_timelines(Timeline("observed", 200.0, intervals, epoch=EPOCH))["ethereum.catch-up"]
    assert isinstance(without_lag, UnfittedParameter) and "block lag" in without_lag.reason


def make_observed_year(failures: list[tuple[float, float]], boots: bool = True) -> Timeline:
    lane = IntervalBuilder("master-1")
    events = []
    for start_s, duration_s in failures:
        lane.set_state(start_s, State.UNREACHABLE, "its Talos API is silent")
        if boots:
            events.append(Event(start_s + duration_s, "master-1", "master-1 has booted anew", "restart"))
        lane.set_state(start_s + duration_s, State.UP, "running and ready")
    return Timeline("observed", YEAR, tuple(lane.build(YEAR)), tuple(events), epoch=EPOCH)


def test_one_year_yields_failure_rate_and_repair_time() -> None:
    result = fit_timelines(make_observed_year([(1e6, 700.0), (9e6, 900.0), (2e7, 500.0)]))
    rate = get_fit(result, "machine.master-1.fails")
    assert rate.replaced is not None and rate.replaced.value.a * YEAR == pytest.approx(0.5)
    assert 0.5 < rate.value.a * YEAR < 3.0 and rate.count == 3
    repair = get_fit(result, "machine.master-1.repair")
    assert 500.0 < repair.value.a < 900.0 and repair.count == 3


def test_unreachable_without_reboot_is_not_a_failure() -> None:
    result = fit_timelines(make_observed_year([(1e6, 700.0)], boots=False))
    assert get_fit(result, "machine.master-1.fails").count == 0
    assert get_fit(result, "machine.master-1.fails").value.a * YEAR < 0.5
    assert "machine.master-1.repair" not in result


def test_short_recording_yields_no_failure_rate() -> None:
    short = make_observed_year([(100.0, 50.0)]).clipped(600.0)
    result = fit_timelines(short)["machine.master-1.fails"]
    assert isinstance(result, UnfittedParameter) and "too short" in result.reason


def test_predicted_overlapping_or_undated_is_rejected() -> None:
    with pytest.raises(InputError, match="a predicted timeline"):
        fit_timelines(make_reboots([30.0], "predicted"))
    with pytest.raises(InputError, match=r"1.json: overlaps 0.json"):
        fit_timelines(make_reboots([30.0]), make_reboots([30.0]))
    with pytest.raises(InputError, match="`epoch`"):
        fit_timelines(Timeline("observed", 10.0))


def test_timeline_of_another_cluster_is_rejected() -> None:
    other = Timeline("observed", 10.0, (Interval("node-7", State.UP, 0.0, 10.0),), epoch=EPOCH)
    with pytest.raises(InputError, match=r"0.json: none .* hybrid: node-7"):
        fit_timelines(other)


def make_timeline_json(**changes: object) -> str:
    interval = {"component": "etcd", "state": "up", "start_s": 0, "end_s": 10, "cause": ""}
    data = {"origin": "observed", "horizon_s": 20.0, "epoch": EPOCH, "intervals": [interval]}
    return json.dumps(data | changes, indent=1)


def make_interval(start: float, end: float, state: str = "up") -> dict[str, object]:
    return {"component": "etcd", "state": state, "start_s": start, "end_s": end}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            make_timeline_json(intervals=[make_interval(0, 5), make_interval(9, 7)]),
            r"t.json:16: etcd .* negative length \(-2 s\)",
        ),
        (
            make_timeline_json(intervals=[make_interval(0, 5), make_interval(3, 7, "down")]),
            r"t.json:12: .*etcd is down from 3 s, but up until 5 s",
        ),
        (
            make_timeline_json(intervals=[make_interval(0, 50)]),
            r"t.json:6: etcd: .*0 to 50 s is outside the 20 s",
        ),
        (make_timeline_json(intervals=[make_interval(0, 5, "fine")]), r"t.json:8: unknown state 'fine'"),
        (make_timeline_json(epoch=-5), r"t.json:4: epoch .* -5"),
        (
            make_timeline_json(
                series=[{"component": "tron", "quantity": "lag", "times_s": [1, 3, 2], "values": [0, 0, 0]}]
            ),
            r"tron, lag: the clock went back from 3 to 2 s",
        ),
        ("{", r"t.json:1: not JSON"),
        ("[]", r"t.json:1: not a timeline"),
    ],
)
def test_invalid_timeline_reports_file_and_line(text: str, message: str) -> None:
    with pytest.raises(InputError, match=message):
        parse_history(text, "t.json")


def test_timeline_round_trips() -> None:
    timeline = make_observed_year([(1e6, 700.0)])
    assert parse_history(timeline.to_json(), "t.json").timeline == timeline


def test_executed_steps_yield_duration_by_kind() -> None:
    rng = np.random.default_rng(2)
    durations_s = 5.0 * np.exp(0.3 * rng.standard_normal(40))
    runs = [
        StepRun("talos.reboot", EPOCH, EPOCH + t, "journal.sqlite", i + 1) for i, t in enumerate(durations_s)
    ]
    (result,) = fit_step_durations(runs, Parameters.defaults())
    assert result.name == "step.talos.reboot" and result.count == 40
    assert result.value.a == pytest.approx(5.0, rel=0.2)  # 4 standard errors
    assert result.evidence[0].date == "2025-10-09" and not math.isnan(result.value.b)


def test_negative_step_duration_reports_its_row() -> None:
    with pytest.raises(
        InputError, match=r"journal.sqlite:9: .*ended 2 s before it began: the clock was set back"
    ):
        list(
            fit_step_durations(
                [StepRun("talos.reboot", 5.0, 3.0, "journal.sqlite", 9)], Parameters.defaults()
            )
        )
