"""Test timestamps that lack a zone, year or date, or that span a clock step."""

from __future__ import annotations

import math

from clock_lines import Evidence, holds, said


def test_a_kill_in_syslog_and_journal_tells_the_zone_of_syslog():
    """Syslog is two hours ahead, so the OOM kill would otherwise appear two hours late."""
    text = "Out of memory: Killed process 2107 (validator) total-vm:77120417kB, anon-rss:51204kB"
    logs = (
        Evidence()
        .file(
            "journal.jsonl",
            "worker-1",
            [said("2026-07-14T05:44:02.330118Z", text[:70], "kernel", "oom-kill")],
        )
        .file(
            "syslog",
            "worker-1",
            [
                said("Jul 14 07:44:02", text, "kernel", "oom-kill"),
                said("Jul 14 08:52:58", "another", "kernel"),
            ],
        )
    )
    assert holds(logs.when("syslog:1"), "2026-07-14T05:44:02.330", 3.1)
    assert holds(logs.when("syslog:2"), "2026-07-14T06:52:58.500", 3.1)
    assert logs.told("syslog")["how"] == "found"


def test_a_local_stamp_around_a_stamp_of_utc_is_ahead_by_its_zone_and_another_program_tells_the_year():
    logs = Evidence().file(
        "syslog",
        "worker-2",
        [
            [said("Apr 17 17:42:41", ""), said("Apr 17 15:42:41.012", "cache is synced", "lighthouse")],
            said("Apr 17 17:42:50", "Started cleanup", "systemd"),
            said("2026-04-17T15:42:49.722581Z", "connected", "reth"),
        ],
    )
    assert holds(logs.when("syslog:1"), "2026-04-17T15:42:41.012", 2.1)
    assert holds(logs.when("syslog:2"), "2026-04-17T15:42:50.500", 3.1)


def test_a_log_with_times_of_day_passes_midnight_and_has_its_date_from_the_nodes_own_answer():
    logs = (
        Evidence()
        .file("nodeinfo.json", "", [said("2026-02-09T00:00:12.336Z", "at block 7", "java-tron", "state")])
        .file(
            "tron.log",
            "",
            [
                said("13:07:41.330", "bad block", "java-tron"),
                said("23:59:59.998", "cache", "java-tron"),
                said("00:00:01.120", "discovery", "java-tron"),
                said("23:59:59.999", "a line that came late", "java-tron"),
                said("00:00:09.336", "bad block again", "java-tron"),
            ],
        )
    )
    assert holds(logs.when("tron.log:1"), "2026-02-08T13:07:41.330", 2.1)
    assert holds(logs.when("tron.log:3"), "2026-02-09T00:00:01.120", 2.1)
    assert holds(logs.when("tron.log:4"), "2026-02-08T23:59:59.999", 2.1)
    assert holds(logs.when("tron.log:5"), "2026-02-09T00:00:09.336", 2.1)


def test_a_viewers_clock_without_date_and_zone_is_read_by_the_deletion_that_the_api_server_noted():
    deletes = {"verb": "delete", "object": "node/master-2"}
    logs = (
        Evidence()
        .file(
            "audit.log",
            "master-1",
            [said("2026-08-20T05:53:36.052Z", "delete", "audit", "deleted", **deletes)],
        )
        .file("ccm.txt", "", [said("08:53:36.051", "Deleting Node master-2", "ccm", "deleted", **deletes)])
    )
    assert holds(logs.when("ccm.txt:1"), "2026-08-20T05:53:36.051", 10.1)


def test_a_log_without_a_year_passes_new_year():
    logs = (
        Evidence()
        .file("etcd.log", "master-1", [said("2026-01-01T00:10:00.5Z", "up", "etcd")])
        .file(
            "kubelet.log",
            "master-1",
            [said("Dec 31 23:59:59.5", "a", "kubelet"), said("Jan 1 00:00:01.5", "b", "kubelet")],
        )
    )
    assert holds(logs.when("kubelet.log:1"), "2025-12-31T23:59:59.5", 2.2)
    assert holds(logs.when("kubelet.log:2"), "2026-01-01T00:00:01.5", 2.2)


def test_what_nothing_dates_has_no_time():
    logs = Evidence().file("tron.log", "", [said("13:07:41.330", "bad block", "java-tron")])
    assert logs.when("tron.log:1") == (-math.inf, math.inf)


def test_a_host_log_of_which_nothing_says_the_zone_may_be_of_any():
    logs = Evidence(year=2026).file("syslog", "worker-1", [said("Jul 14 07:44:02", "x", "kernel")])
    low, high = logs.when("syslog:1")
    assert high - low > 24 * 3600
    assert "--zone" in logs.told("syslog")["why"]


def test_the_users_zone_is_that_of_host_logs_and_programs_in_containers_write_utc():
    logs = (
        Evidence(zone="Europe/Berlin", year=2026)
        .file(
            "syslog",
            "worker-1",
            [said("Jul 14 07:44:02", "x", "kernel"), said("Dec 14 07:44:02", "x", "kernel")],
        )
        .file("etcd.log", "master-1", [said("2026-07-14 05:44:02.5", "y", "etcd")])
    )
    assert holds(logs.when("syslog:1"), "2026-07-14T05:44:02.5", 3.1)
    assert holds(logs.when("syslog:2"), "2026-12-14T06:44:02.5", 3.1)
    assert holds(logs.when("etcd.log:1"), "2026-07-14T05:44:02.5", 2.2)


def test_summer_time_ends_within_a_log():
    """Local time goes back from 03:00 to 02:00 while UTC continues."""
    lines = [("Oct 25 02:59:58", "2026-10-25T00:59:58"), ("Oct 25 02:00:01", "2026-10-25T01:00:01")]
    logs = Evidence(zone="Europe/Berlin", year=2026)
    logs.file("syslog", "worker-1", [said(local, f"line {local}", "cron") for local, _ in lines])
    for number, (_, utc) in enumerate(lines, 1):
        assert holds(logs.when(f"syslog:{number}"), utc, 3.1)


def test_a_clock_that_ntp_sets_back_by_eight_hours_was_off_before_and_is_right_after():
    """ntpd logs the step before making it, and then syslog jumps backward."""
    lines = [
        said("Sep 12 18:28:03", "one", "cron"),
        said("Sep 12 18:28:14", "clock_step -28821.440207 s", "ntpd", "clock-step", by_s=-28821.440207),
        said("Sep 12 10:27:53", "two", "cron"),
        said("Sep 12 10:30:00", "three", "cron"),
    ]
    logs = Evidence(zone="UTC", year=2026).file("syslog", "worker-1", lines)
    assert holds(logs.when("syslog:1"), "2026-09-12T10:27:42", 3.1)
    assert holds(logs.when("syslog:4"), "2026-09-12T10:30:00.5", 3.1)
    (step,) = logs.told("syslog")["steps"]
    low, high = step["by_s"]
    assert low <= -28821.44 <= high


def test_a_machine_that_began_in_1970_is_told_the_time_by_ntp():
    """Talos without a real-time clock logs ``adjusting time (jump) by 498016h7m20s``."""
    step_s = 498016 * 3600 + 7 * 60 + 20
    lines = [
        said("1970-01-01T00:00:15.5Z", "service[etcd](Waiting)", "talos"),
        said("2026-10-24T16:07:36.5Z", "adjusting time (jump)", "talos", "clock-step", by_s=step_s),
        said("2026-10-24T16:07:37.5Z", "service[etcd](Running)", "talos"),
    ]
    logs = Evidence().file("dmesg", "master-3", lines)
    assert holds(logs.when("dmesg:1"), "2026-10-24T16:07:35.5", 3.1)
    assert holds(logs.when("dmesg:3"), "2026-10-24T16:07:37.5", 3.1)


def test_the_clock_of_a_kubelet_in_local_time_is_known_by_the_journal_beside_it():
    logs = (
        Evidence()
        .file(
            "journal",
            "worker-3",
            [
                [
                    said("2026-06-05T11:28:07.451601Z", ""),
                    said("Jun 5 19:28:07.451495", "failed to update lease", "kubelet"),
                ]
            ],
        )
        .file("kubelet.log", "worker-3", [said("Jun 5 19:28:07.451495", "failed to update lease", "kubelet")])
    )
    assert holds(logs.when("journal:1"), "2026-06-05T11:28:07.451495", 2.1)
    assert holds(logs.when("kubelet.log:1"), "2026-06-05T11:28:07.451495", 2.1)


def test_the_header_of_a_journal_says_the_zone_of_its_lines():
    header = said("", "Logs begin", "journald", zone="+02:00")
    logs = Evidence(year=2026).file("journal.txt", "", [header, said("Mar 11 11:10:21", "a line", "sshd")])
    assert holds(logs.when("journal.txt:2"), "2026-03-11T09:10:21", 3.0)


def test_a_kubelet_in_local_time_is_known_by_when_its_node_was_given_up():
    put = 'failed to update lease: Put "https://api/namespaces/kube-node-lease/leases/worker-1": timed out'
    node_unknown = {"kind": "unhealthy", "of": "worker-1", "reason": "NodeStatusUnknown"}
    logs = (
        Evidence()
        .file("kubelet.log", "worker-1", [said("Mar 11 17:10:21.5", put, "kubelet", "lease")])
        .file(
            "node.txt", "", [said("2026-03-11T09:10:50Z", "Ready became Unknown", "kubectl", **node_unknown)]
        )
    )
    assert holds(logs.when("kubelet.log:1"), "2026-03-11T09:10:21.5", 2.0)
