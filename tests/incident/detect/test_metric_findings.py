"""Tests of the detectors that read Prometheus metrics: gaps, failed scrapes, alerts and latency."""

from __future__ import annotations

import json
from collections.abc import Sequence

import pytest
from detector_harness import mentions, run_detectors

from meshlab.incident.detect import metric_gaps, metric_symptoms, shifts
from meshlab.incident.detect.etcd import peers

LEADER_CHANGES = "etcd_server_leader_changes_seen_total"
LOST_PEERS = "etcd_network_disconnected_peers_total"
START_TIME = 1_777_690_800
"""2026-05-02 03:00 UTC. Samples are 30 s apart."""


def make_series(
    metric: str, *values: int | None, target: str = "192.0.2.1:2381", **labels: str
) -> dict[str, object]:
    samples = [
        [START_TIME + 30 * index, str(value)] for index, value in enumerate(values) if value is not None
    ]
    return {"metric": {"__name__": metric, "instance": target, **labels}, "values": samples}


def make_query_file(*all_series: dict[str, object]) -> dict[str, str]:
    data = {"resultType": "matrix", "result": all_series}
    return {"query.json": json.dumps({"status": "success", "data": data})}


def make_gap(before: int, after: int) -> Sequence[int | None]:
    return [before] * 4 + [None] * 8 + [after] * 4


def test_unchanged_counter_rules_out_events_in_gap() -> None:
    (finding,) = run_detectors(
        metric_gaps.detect_metric_gaps, make_query_file(make_series(LEADER_CHANGES, *make_gap(7, 7)))
    )
    assert (finding.kind, finding.component, finding.state) == ("observation-gap", "etcd", None)
    assert mentions(
        finding, "etcd", "03:01:30Z", "03:06:00Z", "4 min 30 s", "unknown", LEADER_CHANGES, "7", "not change"
    )


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (7, 9, "7 to 9 during the gap"),
        (7, 1, "7 to 1: its process restarted during the gap"),
        (1, 1, "unknown"),
    ],
    ids=["increased", "reset", "possibly reset"],
)
def test_counter_change_across_gap_is_described(before: int, after: int, expected: str) -> None:
    (finding,) = run_detectors(
        metric_gaps.detect_metric_gaps, make_query_file(make_series(LEADER_CHANGES, *make_gap(before, after)))
    )
    assert finding.text.endswith(expected)


def test_recording_rule_does_not_fill_gap() -> None:
    quantile = make_series("etcd_disk_wal_fsync_duration_seconds:p99", *[0] * 16)
    (finding,) = run_detectors(
        metric_gaps.detect_metric_gaps,
        make_query_file(make_series(LEADER_CHANGES, *make_gap(7, 7)), quantile),
    )
    assert mentions(finding, "4 min 30 s")


def test_alert_starting_in_gap_is_listed() -> None:
    fires = make_series(
        "ALERTS", *[None] * 8, 1, 1, 1, alertname="etcdManyLeaders", alertstate="firing", target=""
    )
    before = make_series("ALERTS", 1, 1, 1, alertname="etcdSlow", alertstate="firing", target="")
    (finding,) = run_detectors(
        metric_gaps.detect_metric_gaps,
        make_query_file(make_series(LEADER_CHANGES, *make_gap(7, 7)), fires, before),
    )
    assert finding.text.endswith(": etcdManyLeaders")


def test_one_missing_series_is_not_a_gap() -> None:
    other = make_series("etcd_server_has_leader", *[1] * 16)
    assert not run_detectors(
        metric_gaps.detect_metric_gaps, make_query_file(make_series(LEADER_CHANGES, *make_gap(7, 7)), other)
    )


def test_gap_of_one_member_names_that_member() -> None:
    others = [make_series(LEADER_CHANGES, *[7] * 16, target=f"192.0.2.{number}:2381") for number in (2, 3)]
    (finding,) = run_detectors(
        metric_gaps.detect_metric_gaps, make_query_file(make_series(LEADER_CHANGES, *make_gap(7, 7)), *others)
    )
    assert finding.component == "192.0.2.1"


def test_failed_scrapes_show_prometheus_was_running() -> None:
    scraped = make_series("up", *[1] * 4, *[0] * 8, *[1] * 4)
    (finding,) = run_detectors(
        metric_gaps.detect_metric_gaps, make_query_file(make_series(LEADER_CHANGES, *make_gap(7, 7)), scraped)
    )
    assert mentions(finding, "unknown", "scrapes failed")


def test_gap_of_all_members_names_etcd() -> None:
    members = [
        make_series(LEADER_CHANGES, *make_gap(7, 7), target=f"192.0.2.{number}:2381") for number in (1, 2, 3)
    ]
    load = make_series("node_load1", *[7] * 16, target="192.0.2.1:9100")
    (finding,) = run_detectors(metric_gaps.detect_metric_gaps, make_query_file(*members, load))
    assert finding.component == "etcd"


def make_up_series(job: str, target: str, *values: int) -> dict[str, object]:
    return make_series("up", *values, target=target, job=job)


def test_simultaneous_gaps_are_merged() -> None:
    all_series = (
        make_series("node_load1", *make_gap(1, 1), target=f"192.0.2.{n}:9100", job="node")
        for n in range(1, 9)
    )
    assert [
        finding.component
        for finding in run_detectors(metric_gaps.detect_metric_gaps, make_query_file(*all_series))
    ] == ["8 targets"]


def test_has_leader_gauge_shows_missing_leader() -> None:
    (finding,) = run_detectors(
        metric_symptoms.detect_metric_symptoms,
        make_query_file(make_series("etcd_server_has_leader", 1, 1, 0, 0)),
    )
    assert (finding.kind, finding.component) == ("no-leader", "192.0.2.1")
    assert not run_detectors(
        metric_symptoms.detect_metric_symptoms,
        make_query_file(make_series("etcd_server_has_leader", 1, 1, 1)),
    )


def test_never_scraped_job_is_an_observation_gap() -> None:
    proxy = make_up_series("kube-proxy", "192.0.2.1:10249", 0, 0, 0)
    kubelet = make_up_series("kubelet", "192.0.2.1:10250", 1, 1, 1)
    (finding,) = run_detectors(metric_symptoms.detect_scrape_failures, make_query_file(proxy, kubelet))
    assert (finding.kind, finding.component, finding.state) == ("observation-gap", "kube-proxy", None)


def test_all_targets_down_is_a_lost_machine() -> None:
    failing = (
        make_up_series("kubelet", "192.0.2.1:1", 1, 0, 0),
        make_up_series("node", "192.0.2.1:2", 1, 0, 0),
    )
    (finding,) = run_detectors(
        metric_symptoms.detect_scrape_failures,
        make_query_file(*failing, make_up_series("node", "192.0.2.2:2", 1, 1, 1)),
    )
    assert (finding.component, finding.fault) == ("192.0.2.1", "machine-lost")


def test_down_alert_with_targets_up_is_false_alarm() -> None:
    fires = make_series("ALERTS", 1, 1, alertname="MembersDown", alertstate="firing", target="", job="etcd")
    (finding,) = run_detectors(
        metric_symptoms.detect_false_alerts,
        make_query_file(fires, make_up_series("etcd", "192.0.2.1:2381", 1, 1)),
    )
    assert finding.kind == "false-alarm"
    assert not run_detectors(
        metric_symptoms.detect_false_alerts,
        make_query_file(fires, make_up_series("etcd", "192.0.2.1:2381", 1, 0)),
    )


def test_pod_at_cpu_limit_is_throttled() -> None:
    cpu = [0.1, 0.2, 0.98, 0.99]
    (finding,) = run_detectors(
        shifts.detect_shifts,
        make_query_file(make_series("container_cpu_of_limit", *cpu, target="", pod="vault-0")),
    )
    assert (finding.kind, finding.component) == ("throttled", "vault-0")


def make_cluster_metrics(
    *extra_series: dict[str, object], second_up: Sequence[int] = (1, 1, 1, 0, 0, 0)
) -> dict[str, str]:
    """Return the metrics of three members that have a leader. `second_up` is the second one's ``up`` series."""
    up = {"192.0.2.1:2381": [1] * 6, "192.0.2.2:2381": second_up, "192.0.2.3:2381": [1] * 6}
    return make_query_file(
        *(make_series("up", *values, target=target) for target, values in up.items()),
        *(
            make_series("etcd_server_has_leader", *(value or None for value in values), target=target)
            for target, values in up.items()
        ),
        *extra_series,
    )


@pytest.mark.parametrize(
    "noticed",
    [
        make_series(LEADER_CHANGES, 1, 1, 1, 2, 2, 2),
        make_series(LOST_PEERS, None, None, None, 1, 1, 1, Remote="59"),
    ],
    ids=["leader change", "new disconnect counter"],
)
def test_scrape_failure_with_peer_event_is_a_lost_peer(noticed: dict[str, object]) -> None:
    (lost,) = run_detectors(peers.detect_lost_peers_in_metrics, make_cluster_metrics(noticed))
    assert (lost.kind, lost.component, lost.end) == ("peer-lost", "192.0.2.2", None)
    assert lost.start[0] < START_TIME + 60 < START_TIME + 90 <= lost.start[1]
    (recovered,) = run_detectors(
        peers.detect_lost_peers_in_metrics, make_cluster_metrics(noticed, second_up=(1, 1, 1, 0, 1, 1))
    )
    assert recovered.end is not None


def test_scrape_failure_alone_is_not_a_lost_peer() -> None:
    long_ago = make_series(LOST_PEERS, *[1] * 6, Remote="59")
    assert (
        run_detectors(
            peers.detect_lost_peers_in_metrics,
            make_cluster_metrics(make_series(LEADER_CHANGES, *[1] * 6), long_ago, second_up=(1, 0, 0, 0)),
        )
        == []
    )
