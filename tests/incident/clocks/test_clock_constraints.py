"""Test each constraint extractor separately, mostly on a clock that is 573 s behind."""

from __future__ import annotations

import pytest
from clock_lines import AlignedLogs, contains_time, make_record, parse_utc

from meshlab.incident.clocks.constraints.table import EXTRACTORS

SKEWED_TIME = "2026-03-11T09:00:48.5Z"
TRUE_TIME = "2026-03-11T09:10:21.5"
"""The true time at which master-1's clock reads `SKEWED_TIME`."""


def format_vote(candidate: str, voter: str, term: int = 7) -> str:
    log = "[logterm: 6, index: 41"
    return f"{voter} {log}, vote: 0] cast MsgVote for {candidate} {log}] at term {term}"


def test_vote_order_bounds_offset():
    logs = (
        AlignedLogs()
        .add_file(
            "a.log",
            "master-2",
            [
                make_record(
                    "2026-03-11T09:10:21.4Z",
                    "b2 became candidate at term 7",
                    "etcd",
                    "campaign",
                    term=7,
                    member="b2",
                ),
                make_record("2026-03-11T09:10:21.6Z", "b2 received MsgVoteResp from a1 at term 7", "etcd"),
            ],
        )
        .add_file(
            "b.log", "master-3", [make_record("2026-03-11T09:10:21.5Z", format_vote("b2", "c3"), "etcd")]
        )
        .add_file("c.log", "master-1", [make_record(SKEWED_TIME, format_vote("b2", "a1"), "etcd")])
    )
    assert contains_time(logs.get_interval("c.log:1"), TRUE_TIME, 1.0)
    assert logs.get_summary("c.log")["how"] == "found"


def test_election_precedes_follower_reports():
    leader_fields = {"program": "etcd", "kind": "leader-known", "leader": "b2"}
    logs = (
        AlignedLogs()
        .add_file(
            "a.log",
            "master-2",
            [make_record("2026-03-11T09:10:21.4Z", "", "etcd", "election", term=7, member="b2")],
        )
        .add_file(
            "b.log",
            "master-3",
            [make_record("2026-03-11T09:10:21.4Z", "", **leader_fields, term=7, member="c3")],
        )
        .add_file("c.log", "master-1", [make_record(SKEWED_TIME, "", **leader_fields, term=7, member="a1")])
    )
    low, _ = logs.get_interval("c.log:1")
    assert parse_utc(TRUE_TIME) - 2 < low < parse_utc(TRUE_TIME)


def test_two_shared_compactions_reveal_offset():
    text = "compact tree index, revision {}"
    synchronized = [
        make_record("2026-03-11T09:10:21.5Z", text.format(812), "etcd"),
        make_record("2026-03-11T09:15:21.5Z", text.format(990), "etcd"),
    ]
    logs = (
        AlignedLogs()
        .add_file("a.log", "master-2", synchronized)
        .add_file("b.log", "master-3", synchronized)
        .add_file(
            "c.log",
            "master-1",
            [
                make_record(SKEWED_TIME, text.format(812), "etcd"),
                make_record("2026-03-11T09:05:48.5Z", text.format(990), "etcd"),
            ],
        )
    )
    assert contains_time(logs.get_interval("c.log:1"), TRUE_TIME, 3.0)


def test_replayed_membership_changes_are_ignored():
    def make_replay_records(when: str) -> list:
        start = [make_record(when, "newRaft a1 [peers: []]", "etcd")]
        return start + [
            make_record(when, f"added member {n}", "etcd", "membership", **{"added-peer-id": n})
            for n in "abc"
        ]

    logs = (
        AlignedLogs()
        .add_file("a.log", "master-2", make_replay_records("2026-03-11T04:00:00.5Z"))
        .add_file("b.log", "master-1", make_replay_records(SKEWED_TIME))
    )
    assert contains_time(logs.get_interval("b.log:1"), SKEWED_TIME[:-1], 2.1)


def test_audit_ids_link_clocks():
    request = {"program": "kube-apiserver", "kind": "change", "audit_id": "6f2b1b0e"}
    other = {**request, "audit_id": "77aa01c3"}
    logs = (
        AlignedLogs()
        .add_file(
            "a.log",
            "master-2",
            [
                make_record("2026-03-11T09:10:21.5Z", "", **request),
                make_record("2026-03-11T09:20:21.5Z", "", **other),
            ],
        )
        .add_file(
            "b.log",
            "master-1",
            [make_record(SKEWED_TIME, "", **request), make_record("2026-03-11T09:10:48.5Z", "", **other)],
        )
    )
    low, high = logs.get_interval("b.log:1")
    assert high - low < 13
    assert low <= parse_utc(TRUE_TIME) <= high


def test_boot_precedes_observed_boot_id():
    samples = [make_record("2026-03-11T09:10:25Z", "", "meshlab", "sample", answer={"boot_id": "7c1d"})]
    logs = (
        AlignedLogs()
        .add_file("samples.jsonl", "", samples)
        .add_file(
            "journal",
            "master-1",
            [make_record("2026-03-11T11:30:00Z", "booted", "kernel", "booted", boot="7c1d")],
        )
    )
    assert logs.get_interval("journal:1")[0] < logs.get_interval("samples.jsonl:1")[1]


def test_talosctl_time_reveals_offset():
    """The table has no timestamp of its own but still corrects the machine's logs."""
    times = {"node_time": parse_utc("2026-03-11T09:01:12"), "server_time": parse_utc("2026-03-11T09:10:45")}
    logs = (
        AlignedLogs()
        .add_file("time.txt", "master-1", [make_record("", "573 s behind", "talos", "clock", **times)])
        .add_file("a.log", "master-1", [make_record(SKEWED_TIME, "x", "etcd")])
    )
    assert contains_time(logs.get_interval("a.log:1"), TRUE_TIME, 1.1)
    assert logs.get_summary("a.log")["how"] == "measured"


def test_etcd_drift_warning_reveals_offset():
    """The member that warns is ahead (probing_status.go). At one second apart, either clock may be correct."""
    drift = {"peer": "8e1f", "off": "1.071440218s"}
    logs = (
        AlignedLogs()
        .add_file(
            "a.log",
            "master-1",
            [make_record("2026-02-11T10:33:15.8Z", "", "etcd", "follower", term=42, member="8e1f")],
        )
        .add_file(
            "b.log", "master-2", [make_record("2026-02-11T10:33:44.1Z", "too high", "etcd", "clock", **drift)]
        )
    )
    (low, high), (other_low, other_high) = (logs.get_summary(name)["offset_s"] for name in ("a.log", "b.log"))
    assert (low + high) / 2 > 0.3 > -0.3 > (other_low + other_high) / 2


@pytest.mark.parametrize(
    "fields", [{"offset": 573.0}, {"offset": "9m33s"}, {"off": "-9m33s"}, {"offset": -573.0, "way": "fast"}]
)
def test_logged_ntp_offset_is_applied(fields):
    """chronyd and Talos log how far the clock is behind, and geth how far it is ahead."""
    logs = AlignedLogs().add_file(
        "a.log", "master-1", [make_record(SKEWED_TIME, "off", "chronyd", "clock", **fields)]
    )
    assert contains_time(logs.get_interval("a.log:1"), TRUE_TIME, 1.2)


def test_scraped_node_time_reveals_offset():
    scraped = {"metric": "node_time_seconds", "value": parse_utc("2026-03-11T09:00:49")}
    logs = (
        AlignedLogs()
        .add_file(
            "query.json",
            "",
            [make_record("2026-03-11T09:10:21Z", "", "prometheus", "sample", "master-1", **scraped)],
        )
        .add_file("a.log", "master-1", [make_record(SKEWED_TIME, "x", "etcd")])
        .add_file("b.log", "master-2", [make_record("2026-03-11T09:10:21Z", "x", "etcd")])
    )
    assert contains_time(logs.get_interval("a.log:1"), TRUE_TIME, 5.2)


def test_not_yet_valid_certificate_bounds_offset():
    """The message includes the verifier's time zone, which the timestamp lacks."""
    text = "x509: certificate … is not yet valid: current time 2026-03-11T11:00:48+02:00 is before 2026-03-11T09:10:21Z"
    logs = AlignedLogs().add_file(
        "a.log", "master-1", [make_record("2026-03-11 11:00:48.5", text, "client", "certificate")]
    )
    low, high = logs.get_interval("a.log:1")
    assert parse_utc("2026-03-11T09:10:19") < low
    assert high < parse_utc("2026-03-11T09:27:00")


def test_every_extractor_selects_records():
    assert all(extractor.kinds or extractor.text_pattern for extractor in EXTRACTORS)


def make_election_logs(election_times: dict[str, list[str]], last: dict[str, str]) -> AlignedLogs:
    """Build each member's log: an election of b2 at each given time, followed by a final line."""
    logs = AlignedLogs()
    for member, timestamps in election_times.items():
        lines = []
        for term, at in enumerate(timestamps, 7):
            when = f"2026-03-11T09:{at}Z"
            if member == "b2":
                text = f"b2 became candidate at term {term}"
                lines.append(make_record(when, text, "etcd", "campaign", term=term, member="b2"))
            else:
                lines.append(make_record(when, format_vote("b2", member, term), "etcd"))
        logs.add_file(
            f"{member}.log", member, [*lines, make_record(f"2026-03-11T09:{last[member]}Z", "last", "etcd")]
        )
    return logs


ELECTION_TIMES = ["10:00.000", "10:04.000"]
LAST_LINE_TIMES = dict.fromkeys(("a1", "b2", "c3"), "10:08.000")


@pytest.mark.parametrize("last", ["20:08.000", "00:08.000"])
def test_jump_after_last_election_widens_interval(last: str):
    logs = make_election_logs(dict.fromkeys(LAST_LINE_TIMES, ELECTION_TIMES), LAST_LINE_TIMES | {"a1": last})
    low, high = logs.get_interval("a1.log:3")
    assert all(low <= parse_utc(f"2026-03-11T09:{at}") <= high for at in (last, "10:08"))
    assert (
        contains_time(logs.get_interval("a1.log:2"), "2026-03-11T09:10:04", 1.0)
        and not logs.get_summary("a1.log")["steps"]
    )
    assert any("may have been stepped" in message for message in logs.corrections.contradictions)


def test_gap_outlasted_by_another_log_is_not_a_step():
    logs = make_election_logs(
        dict.fromkeys(LAST_LINE_TIMES, ELECTION_TIMES),
        LAST_LINE_TIMES | {"a1": "20:08.000", "b2": "21:00.000"},
    )
    assert contains_time(logs.get_interval("a1.log:3"), "2026-03-11T09:20:08", 1.0)


def test_vote_before_its_request_widens_interval():
    logs = make_election_logs(
        dict.fromkeys(LAST_LINE_TIMES, ELECTION_TIMES) | {"a1": ["10:00.000", "10:02.000"]},
        LAST_LINE_TIMES | {"a1": "10:06.000"},
    )
    assert contains_time(logs.get_interval("a1.log:1"), "2026-03-11T09:10:00", 5.0)
    assert contains_time(logs.get_interval("a1.log:2"), "2026-03-11T09:10:04", 5.0)


def test_pause_equal_to_offset_is_not_a_certain_step():
    lines = [make_record("2026-03-11T09:00:00.000Z", "behind", "chronyd", "clock", offset=8.0)]
    lines += [make_record(f"2026-03-11T09:00:{second:02}.000Z", "tick", "app") for second in (2, 11)]
    logs = AlignedLogs().add_file("a.log", "m", lines)
    assert all(
        contains_time(logs.get_interval("a.log:3"), f"2026-03-11T09:00:{second}", 10.0) for second in (11, 19)
    )
    assert not logs.get_summary("a.log")["steps"]
