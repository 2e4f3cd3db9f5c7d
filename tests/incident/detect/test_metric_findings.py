"""Tests of the detectors that read Prometheus metrics: gaps, failed scrapes, alerts and latency."""

from __future__ import annotations

import json
from collections.abc import Sequence

import pytest
from found_in import found, mentions

from meshlab.incident.detect import measures, metrics, ways
from meshlab.incident.detect.etcd import peers

CHANGES = "etcd_server_leader_changes_seen_total"
LOST_PEERS = "etcd_network_disconnected_peers_total"
BEGIN = 1_777_690_800
"""2026-05-02 03:00 UTC. Samples are 30 s apart."""


def series(
    metric: str, *values: int | None, target: str = "192.0.2.1:2381", **labels: str
) -> dict[str, object]:
    samples = [[BEGIN + 30 * index, str(value)] for index, value in enumerate(values) if value is not None]
    return {"metric": {"__name__": metric, "instance": target, **labels}, "values": samples}


def answer(*all_series: dict[str, object]) -> dict[str, str]:
    data = {"resultType": "matrix", "result": all_series}
    return {"query.json": json.dumps({"status": "success", "data": data})}


def gap(before: int, after: int) -> Sequence[int | None]:
    return [before] * 4 + [None] * 8 + [after] * 4


def test_a_counter_that_is_the_same_before_and_after_a_gap_says_that_nothing_happened() -> None:
    (finding,) = found(metrics.unmeasured, answer(series(CHANGES, *gap(7, 7))))
    assert (finding.kind, finding.component, finding.state) == ("observation-gap", "etcd", None)
    assert mentions(
        finding, "etcd", "03:01:30Z", "03:06:00Z", "4 min 30 s", "unknown", CHANGES, "7", "not change"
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
    (finding,) = found(metrics.unmeasured, answer(series(CHANGES, *gap(before, after))))
    assert finding.text.endswith(expected)


def test_what_is_computed_over_a_window_does_not_fill_a_gap() -> None:
    quantile = series("etcd_disk_wal_fsync_duration_seconds:p99", *[0] * 16)
    (finding,) = found(metrics.unmeasured, answer(series(CHANGES, *gap(7, 7)), quantile))
    assert mentions(finding, "4 min 30 s")


def test_an_alert_that_begins_in_a_gap_rests_on_no_data() -> None:
    fires = series(
        "ALERTS", *[None] * 8, 1, 1, 1, alertname="etcdManyLeaders", alertstate="firing", target=""
    )
    before = series("ALERTS", 1, 1, 1, alertname="etcdSlow", alertstate="firing", target="")
    (finding,) = found(metrics.unmeasured, answer(series(CHANGES, *gap(7, 7)), fires, before))
    assert finding.text.endswith(": etcdManyLeaders")


def test_a_metric_that_is_missing_where_others_are_not_is_no_gap() -> None:
    other = series("etcd_server_has_leader", *[1] * 16)
    assert not found(metrics.unmeasured, answer(series(CHANGES, *gap(7, 7)), other))


def test_one_member_of_three_that_is_not_measured_is_not_etcd() -> None:
    others = [series(CHANGES, *[7] * 16, target=f"192.0.2.{number}:2381") for number in (2, 3)]
    (finding,) = found(metrics.unmeasured, answer(series(CHANGES, *gap(7, 7)), *others))
    assert finding.component == "192.0.2.1"


def test_who_gets_no_answer_is_there() -> None:
    scraped = series("up", *[1] * 4, *[0] * 8, *[1] * 4)
    (finding,) = found(metrics.unmeasured, answer(series(CHANGES, *gap(7, 7)), scraped))
    assert mentions(finding, "unknown", "scrapes failed")


def test_all_members_without_a_sample_are_etcd() -> None:
    members = [series(CHANGES, *gap(7, 7), target=f"192.0.2.{number}:2381") for number in (1, 2, 3)]
    load = series("node_load1", *[7] * 16, target="192.0.2.1:9100")
    (finding,) = found(metrics.unmeasured, answer(*members, load))
    assert finding.component == "etcd"


def up(job: str, target: str, *values: int) -> dict[str, object]:
    return series("up", *values, target=target, job=job)


def test_a_gap_that_many_targets_have_at_once_is_one() -> None:
    all_series = (
        series("node_load1", *gap(1, 1), target=f"192.0.2.{n}:9100", job="node") for n in range(1, 9)
    )
    assert [finding.component for finding in found(metrics.unmeasured, answer(*all_series))] == ["8 targets"]


def test_a_gauge_says_outright_that_nobody_leads() -> None:
    (finding,) = found(measures.troubles, answer(series("etcd_server_has_leader", 1, 1, 0, 0)))
    assert (finding.kind, finding.component) == ("no-leader", "192.0.2.1")
    assert not found(measures.troubles, answer(series("etcd_server_has_leader", 1, 1, 1)))


def test_what_was_never_read_beside_others_of_its_machine_is_asked_in_a_wrong_way() -> None:
    proxy = up("kube-proxy", "192.0.2.1:10249", 0, 0, 0)
    kubelet = up("kubelet", "192.0.2.1:10250", 1, 1, 1)
    (finding,) = found(measures.unread, answer(proxy, kubelet))
    assert (finding.kind, finding.component, finding.state) == ("observation-gap", "kube-proxy", None)


def test_a_machine_that_nothing_is_read_of_any_more_is_away() -> None:
    failing = up("kubelet", "192.0.2.1:1", 1, 0, 0), up("node", "192.0.2.1:2", 1, 0, 0)
    (finding,) = found(measures.unread, answer(*failing, up("node", "192.0.2.2:2", 1, 1, 1)))
    assert (finding.component, finding.fault) == ("192.0.2.1", "machine-lost")


def test_an_alert_about_what_is_there_is_a_false_alarm() -> None:
    fires = series("ALERTS", 1, 1, alertname="MembersDown", alertstate="firing", target="", job="etcd")
    (finding,) = found(measures.false_alarms, answer(fires, up("etcd", "192.0.2.1:2381", 1, 1)))
    assert finding.kind == "false-alarm"
    assert not found(measures.false_alarms, answer(fires, up("etcd", "192.0.2.1:2381", 1, 0)))


def test_a_pod_that_begins_to_use_up_its_processor_is_throttled() -> None:
    cpu = [0.1, 0.2, 0.98, 0.99]
    (finding,) = found(
        measures.troubles, answer(series("container_cpu_of_limit", *cpu, target="", pod="vault-0"))
    )
    assert (finding.kind, finding.component) == ("throttled", "vault-0")


def way(caller: str, called: str, *seconds: float) -> dict[str, object]:
    labels = {"client": caller, "server": called}
    return series("traces_service_graph_request_way_seconds", *seconds, target="", **labels)


QUICK = (0.002, 0.003, 0.001, 0.002)
LATE = (0.002, 0.003, 0.25, 0.26)


@pytest.mark.parametrize(
    ("late", "component"),
    [
        ([("shop", "cart"), ("till", "cart")], "cart"),
        ([("shop", "cart"), ("shop", "till")], "shop"),
        ([("till", "bank")], "bank"),
        ([("shop", "cart")], "shop--cart"),
    ],
    ids=["all inbound", "all outbound", "only path to callee", "single pair"],
)
def test_the_part_at_which_all_slow_ways_meet_has_a_slow_network(
    late: list[tuple[str, str]], component: str
) -> None:
    pairs = [("shop", "cart"), ("shop", "till"), ("till", "cart"), ("till", "bank")]
    files = answer(*(way(*pair, *(LATE if pair in late else QUICK)) for pair in pairs))
    (finding,) = found(ways.slow, files)
    assert (finding.component, finding.fault) == (component, "slow-way")


def test_a_member_of_etcd_whose_peers_are_all_far_of_a_sudden_is_named() -> None:
    def make_rtt_series(one: str, other: str) -> dict[str, object]:
        seconds = LATE if "192.0.2.3" in (one, other) else QUICK
        return series(
            "etcd_network_peer_round_trip_time_seconds:p99", *seconds, target=f"{one}:2381", To=other
        )

    members = [f"192.0.2.{number}" for number in (1, 2, 3)]
    (finding,) = found(
        ways.slow, answer(*(make_rtt_series(a, b) for a in members for b in members if a != b))
    )
    assert finding.component == "192.0.2.3"


def three_members(*more: dict[str, object], away: Sequence[int] = (1, 1, 1, 0, 0, 0)) -> dict[str, str]:
    """Return the metrics of three members that have a leader. `second_up` is the second one's ``up`` series."""
    up = {"192.0.2.1:2381": [1] * 6, "192.0.2.2:2381": away, "192.0.2.3:2381": [1] * 6}
    return answer(
        *(series("up", *values, target=target) for target, values in up.items()),
        *(
            series("etcd_server_has_leader", *(value or None for value in values), target=target)
            for target, values in up.items()
        ),
        *more,
    )


@pytest.mark.parametrize(
    "noticed",
    [series(CHANGES, 1, 1, 1, 2, 2, 2), series(LOST_PEERS, None, None, None, 1, 1, 1, Remote="59")],
    ids=["leader change", "new disconnect counter"],
)
def test_a_member_that_is_not_read_while_others_notice_is_away(noticed: dict[str, object]) -> None:
    (lost,) = found(peers.by_metrics, three_members(noticed))
    assert (lost.kind, lost.component, lost.end) == ("peer-lost", "192.0.2.2", None)
    assert lost.start[0] < BEGIN + 60 < BEGIN + 90 <= lost.start[1]
    (recovered,) = found(peers.by_metrics, three_members(noticed, away=(1, 1, 1, 0, 1, 1)))
    assert recovered.end is not None


def test_a_member_that_is_not_read_while_nobody_misses_it_is_no_fault() -> None:
    long_ago = series(LOST_PEERS, *[1] * 6, Remote="59")
    assert (
        found(peers.by_metrics, three_members(series(CHANGES, *[1] * 6), long_ago, away=(1, 0, 0, 0))) == []
    )
