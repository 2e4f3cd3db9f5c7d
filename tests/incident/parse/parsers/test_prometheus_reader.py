"""Prometheus series are summarized as segments, and missing samples as gaps."""

from __future__ import annotations

import math
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fakes.malformed_input import corrupted_lines, mistyped_objects
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.prometheus import PrometheusParser, split_segments

NAN = math.nan


def parse_series(name: str, *values: float | str, **labels: str) -> list[LogRecord]:
    """Parse a series with one sample every 10 s from 1000 s. A dash marks a missing sample."""
    samples = [[1000 + 10 * index, str(value)] for index, value in enumerate(values) if value != "-"]
    result = {"metric": {"__name__": name, "instance": "m1:2381", **labels}, "values": samples}
    data = {"resultType": "matrix", "result": [result]}
    return list(PrometheusParser().parse_item({"status": "success", "data": data}) or ())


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
def test_segments_split_on_value_or_trend_change(values, expected):
    segments = split_segments([(float(index), float(value)) for index, value in enumerate(values)])
    assert [(segment.begin, segment.end, segment.trend) for segment in segments] == expected


@given(st.lists(st.integers(0, 3).map(float) | st.just(NAN), min_size=1, max_size=40))
def test_segments_cover_all_samples(values):
    segments = list(split_segments([(float(index), value) for index, value in enumerate(values)]))
    assert (segments[0].begin, segments[-1].end) == (0.0, len(values) - 1.0)
    assert all(0 <= after.begin - segment.end <= 1 for segment, after in pairwise(segments))


def test_missing_samples_are_a_gap_and_not_a_change():
    before, gap, after = parse_series("etcd_server_leader_changes_seen_total", 7, 7, 7, "-", "-", "-", 7, 7)
    assert (gap.kind, gap.timestamp, gap.duration_s) == ("gap", (1060.0, 1e-3, ""), 40.0)
    assert "unknown" in gap.text
    assert (gap.fields["target"], gap.fields["step_s"]) == ("m1:2381", 10.0)
    assert [before.kind, after.kind] == ["sample", "sample"]


def test_single_missing_sample_is_not_a_gap():
    assert [record.kind for record in parse_series("etcd_server_has_leader", 1, 1, "-", 1, 1)] == ["sample"]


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
    ],
)
def test_known_metrics_are_classified(name, values, kinds):
    assert [record.kind for record in parse_series(name, *values)] == kinds


@pytest.mark.parametrize(
    ("name", "values", "is_shifted"),
    [
        ("container_cpu_of_limit", (0.1, 0.2, 0.95, 0.99), True),
        ("container_cpu_of_limit", (0.8, 0.7, 0.85, 0.8), False),
        ("istio_request_way_seconds", (0.003, 0.001, 0.3, 0.2), True),
        ("istio_request_way_seconds", (0.3, 0.2, 0.3, 0.2), False),
        ("widgets", [10] * 20 + [90] * 20, True),
        ("widgets", [10] * 20 + [900] + [10] * 19, False),
        ("widgets", ([10] * 20 + [90] * 8) * 5, False),
        ("widgets", [10] * 20 + ["+Inf", "NaN", "1e308", "x"] * 5, False),
        ("requests_total", [*range(0, 2000, 100)] * 2, False),
        ("requests_total", [*range(0, 2000, 100)] + [2000] * 20, True),
        ("latency_seconds", [2] * 20 + [0.1] * 20, False),
        ("memory_bytes", [1e6] * 20 + [9e6] * 20, False),
        ("node_memory_MemAvailable_bytes", [9e9] * 20 + [1e9] * 20, True),
    ],
)
def test_series_is_compared_with_its_past(name, values, is_shifted):
    assert any("shift" in record.fields for record in parse_series(name, *values)) is is_shifted


def test_time_valued_metric_sets_timestamp():
    (record,) = parse_series("process_start_time_seconds", 777.25, 777.25)
    assert (record.kind, record.timestamp, record.subject) == ("started", (777.25, 1.0, ""), "m1:2381")


def test_inactive_alert_is_not_a_gap():
    first, second = parse_series("ALERTS", 1, 1, "-", "-", "-", 1, alertname="Late", alertstate="firing")
    assert (first.kind, first.text, first.duration_s) == ("unhealthy", "the alert Late fires", 10.0)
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
def test_text_sample_timestamp_is_optional(line, value, seconds):
    record = PrometheusParser().parse_line(line)
    assert record is not None
    assert (record.fields["value"], record.timestamp and record.timestamp.seconds) == (value, seconds)


def test_prose_is_not_a_metric():
    assert PrometheusParser().parse_line("Files 12") is None


RESPONSES = [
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
def test_alerts_and_targets_are_parsed(index, kind):
    (record,) = PrometheusParser().parse_item(RESPONSES[index]) or ()
    assert record.kind == kind


@given(
    corrupted_lines(
        ['node_memory_free{instance="m1:9100"} 9.6e+09 1772694069250', "# HELP up Whether", "up 1"]
    )
)
def test_malformed_lines_do_not_raise(line):
    PrometheusParser().parse_line(line)


@given(mistyped_objects(RESPONSES))
def test_malformed_objects_do_not_raise(item):
    list(PrometheusParser().parse_item(item) or ())
