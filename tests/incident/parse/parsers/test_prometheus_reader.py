"""Prometheus series are summarized as segments, and missing samples as gaps."""

from __future__ import annotations

import math
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fakes.spoiled_lines import misfitting, spoiled
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.prometheus import Prometheus, stretches

NAN = math.nan


def series(name: str, *values: float | str, **labels: str) -> list[LogRecord]:
    """Parse a series with one sample every 10 s from 1000 s. A dash marks a missing sample."""
    samples = [[1000 + 10 * index, str(value)] for index, value in enumerate(values) if value != "-"]
    result = {"metric": {"__name__": name, "instance": "m1:2381", **labels}, "values": samples}
    data = {"resultType": "matrix", "result": [result]}
    return list(Prometheus().item({"status": "success", "data": data}) or ())


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ((7, 7, 7), [(0, 2, "same")]),
        ((7, 7, 8, 8), [(0, 1, "same"), (2, 3, "same")]),
        ((1, 2, 3, 4, 5), [(0, 4, "rises")]),
        ((1, 2, 3, 4, 3, 2, 1), [(0, 3, "rises"), (4, 6, "falls")]),
        ((3, 5, 4, 6, 5, 7), [(0, 5, "varies")]),
        ((1, 2, 3, 3, 3), [(0, 2, "rises"), (2, 4, "same")]),
        ((1, NAN, NAN, 1), [(0, 0, ""), (1, 2, "same"), (3, 3, "")]),
    ],
)
def test_a_stretch_lasts_as_long_as_the_value_or_its_direction(values, expected):
    segments = stretches([(float(index), float(value)) for index, value in enumerate(values)])
    assert [(segment.begin, segment.end, segment.way) for segment in segments] == expected


@given(st.lists(st.integers(0, 3).map(float) | st.just(NAN), min_size=1, max_size=40))
def test_stretches_hold_every_sample_and_follow_one_another(values):
    segments = list(stretches([(float(index), value) for index, value in enumerate(values)]))
    assert (segments[0].begin, segments[-1].end) == (0.0, len(values) - 1.0)
    assert all(0 <= after.begin - segment.end <= 1 for segment, after in pairwise(segments))


def test_missing_samples_are_a_gap_and_not_a_change():
    before, gap, after = series("etcd_server_leader_changes_seen_total", 7, 7, 7, "-", "-", "-", 7, 7)
    assert (gap.kind, gap.stamp, gap.took) == ("gap", (1060.0, 1e-3, ""), 40.0)
    assert "unknown" in gap.text
    assert (gap.fields["target"], gap.fields["step_s"]) == ("m1:2381", 10.0)
    assert [before.kind, after.kind] == ["sample", "sample"]


def test_one_sample_that_is_late_is_no_gap():
    assert [record.kind for record in series("etcd_server_has_leader", 1, 1, "-", 1, 1)] == ["sample"]


@pytest.mark.parametrize(
    ("name", "values", "kinds"),
    [
        ("etcd_server_has_leader", (1, 1, 0, 0), ["sample", "no-leader"]),
        ("etcd_server_leader_changes_seen_total", (7, 7, 8, 8), ["sample", "leader-known"]),
        (
            "etcd_server_leader_changes_seen_total",
            (7, 7, "-", "-", "-", 8, 8),
            ["sample", "gap", "leader-known"],
        ),
        ("etcd_disk_wal_fsync_duration_seconds:p99", (0.01, 0.9, 0.01), ["sample", "slow-disk", "sample"]),
        ("etcd_disk_wal_fsync_duration_seconds:p99", ("+Inf", "+Inf"), ["sample"]),
        ("etcd_disk_wal_fsync_duration_seconds:p99", ("NaN", "NaN"), ["gap"]),
        ("node_vmstat_oom_kill", (0, 0, 1, 1), ["sample", "oom-kill"]),
        ("node_filesystem_avail_bytes", (9, 9, 0, 0), ["sample", "nospace"]),
        ("up", (1, 1, 0, 0), ["sample", "unhealthy"]),
        ("container_cpu_of_limit", (0.1, 0.2, 0.95, 0.99), ["sample", "throttled"]),
        ("container_cpu_of_limit", (0.8, 0.7, 0.85, 0.8), ["sample"]),
        ("istio_request_way_seconds", (0.003, 0.001, 0.3, 0.2), ["sample", "slow"]),
        ("istio_request_way_seconds", (0.3, 0.2, 0.3, 0.2), ["sample"]),
    ],
)
def test_metrics_that_decide_say_what_they_mean(name, values, kinds):
    assert [record.kind for record in series(name, *values)] == kinds


def test_a_metric_whose_value_is_a_time_says_when_it_was():
    (record,) = series("process_start_time_seconds", 777.25, 777.25)
    assert (record.kind, record.stamp, record.of) == ("started", (777.25, 1.0, ""), "m1:2381")


def test_an_alert_that_is_silent_is_no_gap():
    first, second = series("ALERTS", 1, 1, "-", "-", "-", 1, alertname="Late", alertstate="firing")
    assert (first.kind, first.text, first.took) == ("unhealthy", "the alert Late fires", 10.0)
    assert second.kind == "unhealthy"


@pytest.mark.parametrize(
    ("line", "value", "seconds"),
    [
        ("etcd_server_id 7", 7.0, None),
        ('node_memory_free{instance="m1:9100"} 9.6e+09 1772694069250', 9.6e9, 1_772_694_069.25),
        ('node_memory_free{a="}"} 1 1772694069.250', 1.0, 1_772_694_069.25),
        ('node_memory_free{a="b"} => 7 @[1772694069.25]', 7.0, 1_772_694_069.25),
    ],
)
def test_text_has_a_time_only_where_one_is_written(line, value, seconds):
    record = Prometheus().line(line)
    assert record is not None
    assert (record.fields["value"], record.stamp and record.stamp.seconds) == (value, seconds)


def test_two_words_are_no_metric():
    assert Prometheus().line("Files 12") is None


ANSWERS = [
    {
        "status": "success",
        "data": {"result": [{"metric": {"__name__": "up"}, "values": [[1, "1"], [2, "0"]]}]},
    },
    {"status": "success", "data": {"result": [{"metric": {}, "value": [1.5, "NaN"]}]}},
    {"status": "error", "errorType": "timeout", "error": "query timed out"},
    {
        "status": "success",
        "data": {
            "alerts": [{"labels": {"alertname": "A"}, "state": "firing", "activeAt": "2026-03-05T07:01:09Z"}]
        },
    },
    {
        "status": "success",
        "data": {"activeTargets": [{"labels": {"instance": "m1"}, "health": "down", "lastError": "EOF"}]},
    },
]


@pytest.mark.parametrize(("index", "kind"), [(3, "unhealthy"), (4, "unhealthy")])
def test_alerts_and_targets_are_read_too(index, kind):
    (record,) = Prometheus().item(ANSWERS[index]) or ()
    assert record.kind == kind


@given(spoiled(['node_memory_free{instance="m1:9100"} 9.6e+09 1772694069250', "# HELP up Whether", "up 1"]))
def test_no_line_is_too_spoiled_to_be_read(line):
    Prometheus().line(line)


@given(misfitting(ANSWERS))
def test_no_object_is_too_spoiled_to_be_read(item):
    list(Prometheus().item(item) or ())
