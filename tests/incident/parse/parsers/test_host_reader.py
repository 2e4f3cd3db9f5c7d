"""Parsing of journal, syslog and kernel log formats, and of shell prompts."""

from __future__ import annotations

import io
import json
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.located import LocatedRecord
from meshlab.incident.parse.parsers.host import HostLogParser
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.records import FileParser

OOM = "Out of memory: Killed process 812 (reth) total-vm:2048kB, anon-rss:1024kB, file-rss:0kB"


def parse_line(line: str) -> LogRecord:
    record = HostLogParser().parse_line(line)
    assert record is not None
    return record


def read(data: bytes) -> list[LocatedRecord]:
    return list(FileParser([HostLogParser()]).read(io.BytesIO(data)))


def format_timestamp(record: LogRecord) -> tuple[str, str]:
    assert record.timestamp is not None
    return f"{datetime.fromtimestamp(record.timestamp.seconds, UTC):%Y-%m-%d %H:%M:%S.%f}"[
        :22
    ], record.timestamp.lacks


@pytest.mark.parametrize(
    ("begin", "stamp", "lacks"),
    [
        ("Mar  5 07:01:09 node-a kernel: [  812.000001] ", "2000-03-05 07:01:09.00", "year"),
        ("Mar 05 07:01:09.250000 node-a kernel: ", "2000-03-05 07:01:09.25", "year"),
        ("<2>Mar  5 07:01:09 node-a kernel: ", "2000-03-05 07:01:09.00", "year"),
        ("2026-03-05T07:01:09+0100 node-a kernel: ", "2026-03-05 06:01:09.00", ""),
        ("2026-03-05T07:01:09.250000+01:00 node-a kernel: ", "2026-03-05 06:01:09.25", ""),
        ("Thu 2026-03-05 07:01:09 UTC node-a kernel: ", "2026-03-05 07:01:09.00", ""),
        ("Thu 2026-03-05 07:01:09 CET node-a kernel: ", "2026-03-05 07:01:09.00", "zone"),
        ("1772694069.250000 node-a kernel: ", "2026-03-05 07:01:09.25", ""),
        ("<2>1 2026-03-05T07:01:09.25Z node-a kernel - - - ", "2026-03-05 07:01:09.25", ""),
        ("[Thu Mar  5 07:01:09 2026] ", "2026-03-05 07:01:09.00", "zone"),
        ("2026-03-05T07:01:09,250000+01:00 ", "2026-03-05 06:01:09.25", ""),
    ],
)
def test_oom_kill_is_parsed_in_all_formats(begin, stamp, lacks):
    record = parse_line(begin + OOM)
    assert (record.program, record.kind, record.level, record.text) == ("kernel", "oom-kill", "critical", OOM)
    assert format_timestamp(record) == (stamp, lacks)
    assert record.subject == ("node-a" if "node-a" in begin else "")
    assert {name: record.fields[name] for name in ("pid", "process", "rss")} == {
        "pid": 812,
        "process": "reth",
        "rss": 1 << 20,
    }


@pytest.mark.parametrize(
    "begin", ["[  812.000001] ", "kern  :crit  : [  812.000001] ", "<2>[  812.000001][ T9] "]
)
def test_uptime_is_not_a_timestamp(begin):
    record = parse_line(begin + OOM)
    assert (record.kind, record.timestamp, record.fields["uptime"]) == ("oom-kill", None, 812.000001)
    assert parse_line(OOM).kind == "oom-kill"


@pytest.mark.parametrize(
    ("program", "text", "kind", "fields"),
    [
        ("kernel", "nvme nvme1: I/O 7 QID 2 timeout, completion polled", "slow-disk", {"device": "nvme1"}),
        ("kernel", "blk_update_request: I/O error, dev sdb, sector 99 op 0x1", "hardware", {"device": "sdb"}),
        ("kernel", "EXT4-fs (sda2): Remounting filesystem read-only", "hardware", {"device": "sda2"}),
        (
            "kernel",
            "watchdog: BUG: soft lockup - CPU#5 stuck for 23s! [etcd:77]",
            "stalled",
            {"processor": 5},
        ),
        (
            "kernel",
            "ixgbe 0000:01:00.0 eno1: NIC Link is Down",
            "link",
            {"interface": "eno1", "state": "down"},
        ),
        ("kernel", "nf_conntrack: nf_conntrack: table full, dropping packet", "overload", {}),
        ("kernel", "Linux version 6.12.9 (gcc) #1 SMP", "booted", {"version": "6.12.9"}),
        ("kernel", "EXT4-fs (sda2): mounted filesystem with ordered data mode", "", {}),
        ("systemd", "reth.service: Main process exited, code=killed, status=9/KILL", "killed", {"signal": 9}),
        ("systemd", "reth.service: Main process exited, code=killed, status=15/TERM", "stopped", {}),
        (
            "systemd",
            "reth.service: Main process exited, code=exited, status=1/FAILURE",
            "crash",
            {"status": 1},
        ),
        ("systemd", "reth.service: Failed with result 'oom-kill'.", "stopped", {"result": "oom-kill"}),
        (
            "systemd",
            "reth.service: State 'stop-sigterm' timed out. Killing.",
            "killed",
            {"unit": "reth.service", "phase": "stop-sigterm"},
        ),
        (
            "systemd",
            "reth.service: Start operation timed out. Terminating.",
            "timeout",
            {"unit": "reth.service"},
        ),
        (
            "systemd",
            "reth.service: Scheduled restart job, restart counter is at 7.",
            "state",
            {"restarts": 7},
        ),
        ("systemd", "Started Session 4 of User root.", "", {}),
        ("systemd-networkd", "eno1: Gained carrier", "link", {"interface": "eno1", "state": "up"}),
        ("chronyd", "System clock was stepped by -2.500000 seconds", "clock-step", {"step": -2.5}),
        ("chronyd", "System clock wrong by 61.250000 seconds", "clock", {"offset": 61.25}),
        ("chronyd", "Can't synchronise: no selectable sources", "clock", {"reason": "no selectable sources"}),
        ("ntpd", "0.0.0.0 c61c 0c clock_step +3600.500000 s", "clock-step", {"step": 3600.5}),
        ("ntpdate", "step time server 192.0.2.1 offset -12.250000 sec", "clock-step", {"step": -12.25}),
        (
            "systemd-timesyncd",
            "Initial clock synchronization to Thu 2026-03-05 07:01:09.500000 UTC.",
            "clock-step",
            {"to": 1772694069.5},
        ),
        ("sudo", "  eve : TTY=pts/0 ; PWD=/ ; USER=root ; COMMAND=/bin/kill 7", "command", {"actor": "eve"}),
    ],
)
def test_messages_have_kind_and_fields(program, text, kind, fields):
    record = parse_line(f"Mar  5 07:01:09 node-a {program}: {text}")
    assert (record.program, record.kind) == (program, kind)
    assert {name: record.fields[name] for name in fields} == fields


def test_durations_are_extracted():
    assert parse_line("[812.000001] INFO: task etcd:7 blocked for more than 120 seconds.").duration_s == 120.0
    text = "Startup finished in 4.250s (kernel) + 1min 5.250s (userspace) = 1min 9.500s."
    assert parse_line(f"Mar  5 07:01:09 node-a systemd[1]: {text}").duration_s == 69.5


def test_other_programs_lines_are_wrapped():
    record = parse_line('Mar  5 07:01:09 node-a etcd[7]: {"msg": "ready"}')
    assert (record.program, record.subject, record.wrapped_line, record.fields) == (
        "etcd",
        "node-a",
        '{"msg": "ready"}',
        {"pid": 7},
    )


def test_journal_markers_give_zone_and_boots():
    header = parse_line(
        "-- Logs begin at Thu 2026-03-05 07:01:09 UTC, end at Thu 2026-03-05 08:01:09 UTC. --"
    )
    assert header.fields == {"begin": 1772694069.0, "end": 1772697669.0, "zone": "UTC"}
    assert header.timestamp is None
    assert parse_line(f"-- Boot {'0f' * 16} --").kind == parse_line("-- Reboot --").kind == "booted"


@pytest.mark.parametrize("message", [OOM, list(OOM.encode())])
def test_json_message_may_be_text_or_bytes(message):
    entry = {"__REALTIME_TIMESTAMP": "1772694069250000", "_HOSTNAME": "node-a", "SYSLOG_IDENTIFIER": "kernel"}
    (record,) = HostLogParser().parse_item({**entry, "PRIORITY": "2", "MESSAGE": message}) or ()
    assert (record.subject, record.kind, format_timestamp(record)) == (
        "node-a",
        "oom-kill",
        ("2026-03-05 07:01:09.25", ""),
    )


def test_exported_message_may_contain_newlines():
    message = b"one\n\nPRIORITY=two\x1b[0m" + b"\xff"
    for payload in (message, b"x" * 10 + b"\n" + message):  # a length of 10 encodes as a newline
        entry = b"__REALTIME_TIMESTAMP=1772694069250000\nSYSLOG_IDENTIFIER=reth\n_HOSTNAME=node-a\n"
        entry += b"MESSAGE\n" + len(payload).to_bytes(8, "little") + payload + b"\nPRIORITY=3\n"
        first, second = read(entry + b"\n" + entry)
        assert first.record.text == payload.decode("utf-8", "replace").replace("\x1b[0m", "")
        assert (first.record.level, first.record.subject, second.record.text) == (
            "error",
            "node-a",
            first.record.text,
        )
        assert first.length == second.length == len(entry) - 1


def test_verbose_entry_is_one_record():
    lines = "Thu 2026-03-05 07:01:09.250000 UTC [s=a;i=1;b=2;m=3;t=4;x=5]\n    _HOSTNAME=node-a\n"
    (located,) = read(f"{lines}    SYSLOG_IDENTIFIER=kernel\n    MESSAGE={OOM}\n".encode())
    assert (located.record.kind, located.record.subject, located.lines) == ("oom-kill", "node-a", 4)
    assert format_timestamp(located.record) == ("2026-03-05 07:01:09.25", "")


def test_systemctl_status_has_state_and_time():
    status = "× reth.service - Reth\n     Loaded: loaded (/etc/reth.service)\n"
    (located,) = read(
        f"{status}     Active: failed (Result: oom-kill) since Thu 2026-03-05 07:01:09 UTC; 3min ago".encode()
    )
    assert (located.record.text, located.record.level) == ("reth.service: failed (Result: oom-kill)", "error")
    assert format_timestamp(located.record) == ("2026-03-05 07:01:09.00", "")


@pytest.mark.parametrize(
    ("line", "subject", "actor", "command"),
    [
        ("eve@node-a:~$ kubectl drain node-b", "node-a", "eve", "kubectl drain node-b"),
        ("[root@node-a etcd]# ls member", "node-a", "root", "ls member"),
        ("$ reboot", "", None, "reboot"),
        ("# kubectl get nodes", "", None, "kubectl get nodes"),
        ("kubectl delete node node-b", "", None, "kubectl delete node node-b"),
    ],
)
def test_commands_are_recognized(line, subject, actor, command):
    record = parse_line(line)
    assert (record.kind, record.subject, record.fields.get("actor"), record.fields["command"]) == (
        "command",
        subject,
        actor,
        command,
    )


@pytest.mark.parametrize(
    ("command", "changes"),
    [
        ("kubectl -n vault delete pod vault-0", True),
        ("kubectl describe pod set-0", False),
        ("talosctl -n 10.0.0.9 upgrade --image x", True),
        ("talosctl etcd members", False),
        ("sudo -u root systemctl restart reth", True),
        ("systemctl status reth", False),
        ("aws ec2 terminate-instances --instance-ids i-1", True),
        ("aws autoscaling describe-scaling-activities", False),
        ("sysctl -w vm.max_map_count=1000000", True),
        ("sysctl vm.max_map_count", False),
    ],
)
def test_mutating_commands_are_detected(command, changes):
    assert parse_line(f"$ {command}").fields["changes"] is changes


@pytest.mark.parametrize(
    "line",
    [
        "Apr 17 15:42:41.012 WARN Syncing: slow",
        "2026-03-05T07:01:09Z ERROR raft: no leader",
        "2026-03-05 07:01:09.250000 I | raft: no leader",
        "2026-03-05T07:01:09.250Z [INFO]  core: ready",
        "2026-03-05T07:01:09.250000001Z stderr F node: text",
        "# HELP up Whether it is up",
        "[2026-03-05T07:01:09.250000001Z INFO  core] ready",
        "node-a  | ready",
        "I0305 07:01:09.250000       1 a.go:1] ready",
    ],
)
def test_other_formats_are_declined(line):
    assert HostLogParser().parse_line(line) is None


LINE_PREFIXES = [
    "Mar  5 07:01:09 node-a systemd[1]: ",
    "[812.000001] ",
    "root@a:",
    "-- Boot ",
    "<3>1 ",
    "Thu 2026-03-05 ",
    "",
]


@given(st.sampled_from(LINE_PREFIXES), st.text(max_size=200) | st.text("0:[]=a@$# -", max_size=2_000))
def test_malformed_lines_do_not_raise(begin, rest):
    HostLogParser().parse_line(begin + rest)


@given(
    st.dictionaries(
        st.sampled_from(["__REALTIME_TIMESTAMP", "MESSAGE", "PRIORITY", "_HOSTNAME", "_PID", "_BOOT_ID"]),
        st.none() | st.text() | st.integers() | st.lists(st.integers()) | st.floats(),
    )
)
def test_malformed_entries_do_not_raise(item):
    for record in HostLogParser().parse_item(item) or ():
        json.dumps(record.text)


@pytest.mark.parametrize("month", ["nov", "Nov", "11月"])
def test_localized_months_are_parsed(month: str) -> None:
    record = parse_line(f"{month} 07 11:28:34 m-1 web[7]: begins")
    assert (record.subject, record.text, *format_timestamp(record)) == (
        "m-1",
        "begins",
        "2000-11-07 11:28:34.00",
        "year",
    )


def test_program_prefix_without_host_or_time() -> None:
    record = parse_line("web[7]: begins")
    assert (record.program, record.wrapped_line, record.timestamp) == ("web", "begins", None)
