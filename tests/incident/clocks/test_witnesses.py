"""Test each constraint extractor separately, mostly on a clock that is 573 s behind."""

from __future__ import annotations

import pytest
from clock_lines import Evidence, holds, instant, said

from meshlab.incident.clocks.constraints.table import WITNESSES

OFF = "2026-03-11T09:00:48.5Z"
TRUE = "2026-03-11T09:10:21.5"
"""The true time at which master-1's clock reads `SKEWED_TIME`."""


def votes(candidate: str, voter: str, term: int = 7) -> str:
    log = "[logterm: 6, index: 41"
    return f"{voter} {log}, vote: 0] cast MsgVote for {candidate} {log}] at term {term}"


def test_a_vote_is_asked_for_before_it_is_given_and_counted_after():
    logs = (
        Evidence()
        .file(
            "a.log",
            "master-2",
            [
                said(
                    "2026-03-11T09:10:21.4Z",
                    "b2 became candidate at term 7",
                    "etcd",
                    "campaign",
                    term=7,
                    member="b2",
                ),
                said("2026-03-11T09:10:21.6Z", "b2 received MsgVoteResp from a1 at term 7", "etcd"),
            ],
        )
        .file("b.log", "master-3", [said("2026-03-11T09:10:21.5Z", votes("b2", "c3"), "etcd")])
        .file("c.log", "master-1", [said(OFF, votes("b2", "a1"), "etcd")])
    )
    assert holds(logs.when("c.log:1"), TRUE, 1.0)
    assert logs.told("c.log")["how"] == "found"


def test_a_leader_is_elected_before_anybody_else_says_that_it_leads():
    leader_fields = {"program": "etcd", "kind": "leader-known", "leader": "b2"}
    logs = (
        Evidence()
        .file(
            "a.log", "master-2", [said("2026-03-11T09:10:21.4Z", "", "etcd", "election", term=7, member="b2")]
        )
        .file("b.log", "master-3", [said("2026-03-11T09:10:21.4Z", "", **leader_fields, term=7, member="c3")])
        .file("c.log", "master-1", [said(OFF, "", **leader_fields, term=7, member="a1")])
    )
    low, _ = logs.when("c.log:1")
    assert instant(TRUE) - 2 < low < instant(TRUE)


def test_members_compact_to_a_revision_within_a_moment_and_two_times_are_no_coincidence():
    text = "compact tree index, revision {}"
    synchronized = [
        said("2026-03-11T09:10:21.5Z", text.format(812), "etcd"),
        said("2026-03-11T09:15:21.5Z", text.format(990), "etcd"),
    ]
    logs = (
        Evidence()
        .file("a.log", "master-2", synchronized)
        .file("b.log", "master-3", synchronized)
        .file(
            "c.log",
            "master-1",
            [said(OFF, text.format(812), "etcd"), said("2026-03-11T09:05:48.5Z", text.format(990), "etcd")],
        )
    )
    assert holds(logs.when("c.log:1"), TRUE, 3.0)


def test_a_member_that_starts_applies_old_changes_again_and_its_clock_is_not_off_for_it():
    def make_replay_records(when: str) -> list:
        start = [said(when, "newRaft a1 [peers: []]", "etcd")]
        return start + [
            said(when, f"added member {n}", "etcd", "membership", **{"added-peer-id": n}) for n in "abc"
        ]

    logs = (
        Evidence()
        .file("a.log", "master-2", make_replay_records("2026-03-11T04:00:00.5Z"))
        .file("b.log", "master-1", make_replay_records(OFF))
    )
    assert holds(logs.when("b.log:1"), OFF[:-1], 2.1)


def test_a_request_has_one_id_in_all_audit_logs():
    request = {"program": "kube-apiserver", "kind": "change", "audit_id": "6f2b1b0e"}
    other = {**request, "audit_id": "77aa01c3"}
    logs = (
        Evidence()
        .file(
            "a.log",
            "master-2",
            [said("2026-03-11T09:10:21.5Z", "", **request), said("2026-03-11T09:20:21.5Z", "", **other)],
        )
        .file("b.log", "master-1", [said(OFF, "", **request), said("2026-03-11T09:10:48.5Z", "", **other)])
    )
    low, high = logs.when("b.log:1")
    assert high - low < 13
    assert low <= instant(TRUE) <= high


def test_a_machine_booted_before_our_observer_saw_its_boot_id():
    samples = [said("2026-03-11T09:10:25Z", "", "meshlab", "sample", answer={"boot_id": "7c1d"})]
    logs = (
        Evidence()
        .file("samples.jsonl", "", samples)
        .file(
            "journal", "master-1", [said("2026-03-11T11:30:00Z", "booted", "kernel", "booted", boot="7c1d")]
        )
    )
    assert logs.when("journal:1")[0] < logs.when("samples.jsonl:1")[1]


def test_talosctl_shows_a_machines_time_beside_that_of_an_ntp_server():
    """The table has no timestamp of its own but still corrects the machine's logs."""
    times = {"node_time": instant("2026-03-11T09:01:12"), "server_time": instant("2026-03-11T09:10:45")}
    logs = (
        Evidence()
        .file("time.txt", "master-1", [said("", "573 s behind", "talos", "clock", **times)])
        .file("a.log", "master-1", [said(OFF, "x", "etcd")])
    )
    assert holds(logs.when("a.log:1"), TRUE, 1.1)
    assert logs.told("a.log")["how"] == "measured"


def test_etcd_warns_where_its_clock_is_ahead_of_a_peers():
    """The member that warns is ahead (probing_status.go). At one second apart, either clock may be correct."""
    drift = {"peer": "8e1f", "off": "1.071440218s"}
    logs = (
        Evidence()
        .file(
            "a.log",
            "master-1",
            [said("2026-02-11T10:33:15.8Z", "", "etcd", "follower", term=42, member="8e1f")],
        )
        .file("b.log", "master-2", [said("2026-02-11T10:33:44.1Z", "too high", "etcd", "clock", **drift)])
    )
    (low, high), (other_low, other_high) = (logs.told(name)["offset_s"] for name in ("a.log", "b.log"))
    assert (low + high) / 2 > 0.3 > -0.3 > (other_low + other_high) / 2


@pytest.mark.parametrize(
    "fields", [{"offset": 573.0}, {"offset": "9m33s"}, {"off": "-9m33s"}, {"offset": -573.0, "way": "fast"}]
)
def test_who_asks_an_ntp_server_says_by_how_much_the_clock_is_off(fields):
    """chronyd and Talos log how far the clock is behind, and geth how far it is ahead."""
    logs = Evidence().file("a.log", "master-1", [said(OFF, "off", "chronyd", "clock", **fields)])
    assert holds(logs.when("a.log:1"), TRUE, 1.2)


def test_prometheus_stamps_what_a_machines_clock_showed():
    scraped = {"metric": "node_time_seconds", "value": instant("2026-03-11T09:00:49")}
    logs = (
        Evidence()
        .file(
            "query.json",
            "",
            [said("2026-03-11T09:10:21Z", "", "prometheus", "sample", "master-1", **scraped)],
        )
        .file("a.log", "master-1", [said(OFF, "x", "etcd")])
        .file("b.log", "master-2", [said("2026-03-11T09:10:21Z", "x", "etcd")])
    )
    assert holds(logs.when("a.log:1"), TRUE, 5.2)


def test_who_refuses_a_certificate_as_not_valid_yet_is_behind_its_issuer():
    """The message includes the verifier's time zone, which the timestamp lacks."""
    text = "x509: certificate … is not yet valid: current time 2026-03-11T11:00:48+02:00 is before 2026-03-11T09:10:21Z"
    logs = Evidence().file(
        "a.log", "master-1", [said("2026-03-11 11:00:48.5", text, "client", "certificate")]
    )
    low, high = logs.when("a.log:1")
    assert instant("2026-03-11T09:10:19") < low
    assert high < instant("2026-03-11T09:27:00")


def test_every_witness_has_something_to_look_at():
    assert all(extractor.kinds or extractor.words for extractor in WITNESSES)


def elections(shown: dict[str, list[str]], last: dict[str, str]) -> Evidence:
    """Build each member's log: an election of b2 at each given time, followed by a final line."""
    logs = Evidence()
    for member, timestamps in shown.items():
        lines = []
        for term, at in enumerate(timestamps, 7):
            when = f"2026-03-11T09:{at}Z"
            if member == "b2":
                text = f"b2 became candidate at term {term}"
                lines.append(said(when, text, "etcd", "campaign", term=term, member="b2"))
            else:
                lines.append(said(when, votes("b2", member, term), "etcd"))
        logs.file(f"{member}.log", member, [*lines, said(f"2026-03-11T09:{last[member]}Z", "last", "etcd")])
    return logs


TWICE = ["10:00.000", "10:04.000"]
ENDS = dict.fromkeys(("a1", "b2", "c3"), "10:08.000")


@pytest.mark.parametrize("last", ["20:08.000", "00:08.000"])
def test_a_log_that_leaps_after_the_last_election_has_both_times_and_says_so(last: str):
    logs = elections(dict.fromkeys(ENDS, TWICE), ENDS | {"a1": last})
    low, high = logs.when("a1.log:3")
    assert all(low <= instant(f"2026-03-11T09:{at}") <= high for at in (last, "10:08"))
    assert holds(logs.when("a1.log:2"), "2026-03-11T09:10:04", 1.0) and not logs.told("a1.log")["steps"]
    assert any("may have been stepped" in message for message in logs.settled.contradictions)


def test_a_silence_that_another_log_outlasts_is_a_silence():
    logs = elections(dict.fromkeys(ENDS, TWICE), ENDS | {"a1": "20:08.000", "b2": "21:00.000"})
    assert holds(logs.when("a1.log:3"), "2026-03-11T09:20:08", 1.0)


def test_a_vote_two_seconds_before_its_request_is_not_passed_over():
    logs = elections(
        dict.fromkeys(ENDS, TWICE) | {"a1": ["10:00.000", "10:02.000"]}, ENDS | {"a1": "10:06.000"}
    )
    assert holds(logs.when("a1.log:1"), "2026-03-11T09:10:00", 5.0)
    assert holds(logs.when("a1.log:2"), "2026-03-11T09:10:04", 5.0)


def test_a_pause_as_long_as_the_offset_is_not_taken_for_a_clock_correction():
    lines = [said("2026-03-11T09:00:00.000Z", "behind", "chronyd", "clock", offset=8.0)]
    lines += [said(f"2026-03-11T09:00:{second:02}.000Z", "tick", "app") for second in (2, 11)]
    logs = Evidence().file("a.log", "m", lines)
    assert all(holds(logs.when("a.log:3"), f"2026-03-11T09:00:{second}", 10.0) for second in (11, 19))
    assert not logs.told("a.log")["steps"]
