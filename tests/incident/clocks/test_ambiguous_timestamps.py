"""Test timestamps that lack a zone, year or date, or that span a clock step."""

from __future__ import annotations

import math

from clock_lines import AlignedLogs, contains_time, make_record


def test_line_shared_with_journal_reveals_syslog_zone():
    """Syslog is two hours ahead, so the OOM kill would otherwise appear two hours late."""
    text = "Out of memory: Killed process 2107 (validator) total-vm:77120417kB, anon-rss:51204kB"
    logs = (
        AlignedLogs()
        .add_file(
            "journal.jsonl",
            "worker-1",
            [make_record("2026-07-14T05:44:02.330118Z", text[:70], "kernel", "oom-kill")],
        )
        .add_file(
            "syslog",
            "worker-1",
            [
                make_record("Jul 14 07:44:02", text, "kernel", "oom-kill"),
                make_record("Jul 14 08:52:58", "another", "kernel"),
            ],
        )
    )
    assert contains_time(logs.get_interval("syslog:1"), "2026-07-14T05:44:02.330", 3.1)
    assert contains_time(logs.get_interval("syslog:2"), "2026-07-14T06:52:58.500", 3.1)
    assert logs.get_summary("syslog")["how"] == "found"


def test_nested_timestamps_reveal_zone_and_year():
    logs = AlignedLogs().add_file(
        "syslog",
        "worker-2",
        [
            [
                make_record("Apr 17 17:42:41", ""),
                make_record("Apr 17 15:42:41.012", "cache is synced", "lighthouse"),
            ],
            make_record("Apr 17 17:42:50", "Started cleanup", "systemd"),
            make_record("2026-04-17T15:42:49.722581Z", "connected", "reth"),
        ],
    )
    assert contains_time(logs.get_interval("syslog:1"), "2026-04-17T15:42:41.012", 2.1)
    assert contains_time(logs.get_interval("syslog:2"), "2026-04-17T15:42:50.500", 3.1)


def test_dateless_log_crosses_midnight():
    logs = (
        AlignedLogs()
        .add_file(
            "nodeinfo.json", "", [make_record("2026-02-09T00:00:12.336Z", "at block 7", "java-tron", "state")]
        )
        .add_file(
            "tron.log",
            "",
            [
                make_record("13:07:41.330", "bad block", "java-tron"),
                make_record("23:59:59.998", "cache", "java-tron"),
                make_record("00:00:01.120", "discovery", "java-tron"),
                make_record("23:59:59.999", "a line that came late", "java-tron"),
                make_record("00:00:09.336", "bad block again", "java-tron"),
            ],
        )
    )
    assert contains_time(logs.get_interval("tron.log:1"), "2026-02-08T13:07:41.330", 2.1)
    assert contains_time(logs.get_interval("tron.log:3"), "2026-02-09T00:00:01.120", 2.1)
    assert contains_time(logs.get_interval("tron.log:4"), "2026-02-08T23:59:59.999", 2.1)
    assert contains_time(logs.get_interval("tron.log:5"), "2026-02-09T00:00:09.336", 2.1)


def test_audited_deletion_reveals_date_and_zone():
    deletes = {"verb": "delete", "object": "node/master-2"}
    logs = (
        AlignedLogs()
        .add_file(
            "audit.log",
            "master-1",
            [make_record("2026-08-20T05:53:36.052Z", "delete", "audit", "deleted", **deletes)],
        )
        .add_file(
            "ccm.txt",
            "",
            [make_record("08:53:36.051", "Deleting Node master-2", "ccm", "deleted", **deletes)],
        )
    )
    assert contains_time(logs.get_interval("ccm.txt:1"), "2026-08-20T05:53:36.051", 10.1)


def test_yearless_log_crosses_new_year():
    logs = (
        AlignedLogs()
        .add_file("etcd.log", "master-1", [make_record("2026-01-01T00:10:00.5Z", "up", "etcd")])
        .add_file(
            "kubelet.log",
            "master-1",
            [
                make_record("Dec 31 23:59:59.5", "a", "kubelet"),
                make_record("Jan 1 00:00:01.5", "b", "kubelet"),
            ],
        )
    )
    assert contains_time(logs.get_interval("kubelet.log:1"), "2025-12-31T23:59:59.5", 2.2)
    assert contains_time(logs.get_interval("kubelet.log:2"), "2026-01-01T00:00:01.5", 2.2)


def test_unknown_date_gives_unbounded_interval():
    logs = AlignedLogs().add_file("tron.log", "", [make_record("13:07:41.330", "bad block", "java-tron")])
    assert logs.get_interval("tron.log:1") == (-math.inf, math.inf)


def test_unknown_host_zone_covers_all_zones():
    logs = AlignedLogs(year=2026).add_file(
        "syslog", "worker-1", [make_record("Jul 14 07:44:02", "x", "kernel")]
    )
    low, high = logs.get_interval("syslog:1")
    assert high - low > 24 * 3600
    assert "--zone" in logs.get_summary("syslog")["why"]


def test_user_zone_applies_only_to_host_logs():
    logs = (
        AlignedLogs(zone="Europe/Berlin", year=2026)
        .add_file(
            "syslog",
            "worker-1",
            [make_record("Jul 14 07:44:02", "x", "kernel"), make_record("Dec 14 07:44:02", "x", "kernel")],
        )
        .add_file("etcd.log", "master-1", [make_record("2026-07-14 05:44:02.5", "y", "etcd")])
    )
    assert contains_time(logs.get_interval("syslog:1"), "2026-07-14T05:44:02.5", 3.1)
    assert contains_time(logs.get_interval("syslog:2"), "2026-12-14T06:44:02.5", 3.1)
    assert contains_time(logs.get_interval("etcd.log:1"), "2026-07-14T05:44:02.5", 2.2)


def test_end_of_daylight_saving_time():
    """Local time goes back from 03:00 to 02:00 while UTC continues."""
    lines = [("Oct 25 02:59:58", "2026-10-25T00:59:58"), ("Oct 25 02:00:01", "2026-10-25T01:00:01")]
    logs = AlignedLogs(zone="Europe/Berlin", year=2026)
    logs.add_file("syslog", "worker-1", [make_record(local, f"line {local}", "cron") for local, _ in lines])
    for number, (_, utc) in enumerate(lines, 1):
        assert contains_time(logs.get_interval(f"syslog:{number}"), utc, 3.1)


def test_backward_ntp_step_corrects_earlier_lines():
    """ntpd logs the step before making it, and then syslog jumps backward."""
    lines = [
        make_record("Sep 12 18:28:03", "one", "cron"),
        make_record(
            "Sep 12 18:28:14", "clock_step -28821.440207 s", "ntpd", "clock-step", by_s=-28821.440207
        ),
        make_record("Sep 12 10:27:53", "two", "cron"),
        make_record("Sep 12 10:30:00", "three", "cron"),
    ]
    logs = AlignedLogs(zone="UTC", year=2026).add_file("syslog", "worker-1", lines)
    assert contains_time(logs.get_interval("syslog:1"), "2026-09-12T10:27:42", 3.1)
    assert contains_time(logs.get_interval("syslog:4"), "2026-09-12T10:30:00.5", 3.1)
    (step,) = logs.get_summary("syslog")["steps"]
    low, high = step["by_s"]
    assert low <= -28821.44 <= high


def test_ntp_step_corrects_boot_in_1970():
    """Talos without a real-time clock logs ``adjusting time (jump) by 498016h7m20s``."""
    step_s = 498016 * 3600 + 7 * 60 + 20
    lines = [
        make_record("1970-01-01T00:00:15.5Z", "service[etcd](Waiting)", "talos"),
        make_record("2026-10-24T16:07:36.5Z", "adjusting time (jump)", "talos", "clock-step", by_s=step_s),
        make_record("2026-10-24T16:07:37.5Z", "service[etcd](Running)", "talos"),
    ]
    logs = AlignedLogs().add_file("dmesg", "master-3", lines)
    assert contains_time(logs.get_interval("dmesg:1"), "2026-10-24T16:07:35.5", 3.1)
    assert contains_time(logs.get_interval("dmesg:3"), "2026-10-24T16:07:37.5", 3.1)


def test_journal_reveals_kubelet_zone():
    logs = (
        AlignedLogs()
        .add_file(
            "journal",
            "worker-3",
            [
                [
                    make_record("2026-06-05T11:28:07.451601Z", ""),
                    make_record("Jun 5 19:28:07.451495", "failed to update lease", "kubelet"),
                ]
            ],
        )
        .add_file(
            "kubelet.log",
            "worker-3",
            [make_record("Jun 5 19:28:07.451495", "failed to update lease", "kubelet")],
        )
    )
    assert contains_time(logs.get_interval("journal:1"), "2026-06-05T11:28:07.451495", 2.1)
    assert contains_time(logs.get_interval("kubelet.log:1"), "2026-06-05T11:28:07.451495", 2.1)


def test_journal_header_sets_zone():
    header = make_record("", "Logs begin", "journald", zone="+02:00")
    logs = AlignedLogs(year=2026).add_file(
        "journal.txt", "", [header, make_record("Mar 11 11:10:21", "a line", "sshd")]
    )
    assert contains_time(logs.get_interval("journal.txt:2"), "2026-03-11T09:10:21", 3.0)


def test_node_lease_expiry_reveals_kubelet_zone():
    put = 'failed to update lease: Put "https://api/namespaces/kube-node-lease/leases/worker-1": timed out'
    node_unknown = {"kind": "unhealthy", "of": "worker-1", "reason": "NodeStatusUnknown"}
    logs = (
        AlignedLogs()
        .add_file("kubelet.log", "worker-1", [make_record("Mar 11 17:10:21.5", put, "kubelet", "lease")])
        .add_file(
            "node.txt",
            "",
            [make_record("2026-03-11T09:10:50Z", "Ready became Unknown", "kubectl", **node_unknown)],
        )
    )
    assert contains_time(logs.get_interval("kubelet.log:1"), "2026-03-11T09:10:21.5", 2.0)
