"""Container log wrappers are removed, and their source and timestamp are kept."""

from __future__ import annotations

import io
import json
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.located import LocatedRecord
from meshlab.incident.parse.parsers.containers import ContainerParser
from meshlab.incident.parse.parsers.etcd import EtcdParser
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import FileParser

LINE = "2026-03-05 07:01:09.250000 I | raft: ab12 became leader at term 9"
NANO = "2026-03-05T08:01:09.250000001+01:00"


def read(text: str) -> list[LocatedRecord]:
    return list(FileParser([EtcdParser(), ContainerParser()]).read(io.BytesIO(text.encode())))


def format_timestamp(record: LogRecord) -> tuple[str, str] | None:
    stamp = record.timestamp
    return stamp and (f"{datetime.fromtimestamp(stamp.seconds, UTC):%Y-%m-%d %H:%M:%S}", stamp.lacks)


@pytest.mark.parametrize(
    ("line", "program", "subject", "stamp"),
    [
        (f"{NANO} stderr F {LINE}", "", "", ("2026-03-05 07:01:09", "")),
        (f"{NANO} {LINE}", "", "", ("2026-03-05 07:01:09", "")),
        (
            json.dumps({"log": LINE + "\n", "stream": "stderr", "time": NANO}),
            "",
            "",
            ("2026-03-05 07:01:09", ""),
        ),
        (f"etcd-1  | {LINE}", "etcd", "container/etcd-1", None),
        (f"etcd_1 | {LINE}", "etcd", "container/etcd_1", None),
        (f"etcd | {LINE}", "etcd", "container/etcd", None),
        (f"[etcd]    | {LINE}", "etcd", "container/etcd", None),
        (f"[pod/etcd-a/etcd] {LINE}", "etcd", "pod/etcd-a", None),
        (f"etcd-a etcd {LINE}", "etcd", "pod/etcd-a", None),
        (f"kube-system etcd-a etcd {LINE}", "etcd", "pod/etcd-a", None),
        (f"7:01:09.250 PM: {LINE}", "", "", ("2000-01-01 19:01:09", "date")),
        (f"3/5/2026, 12:01:09 AM {LINE}", "", "", ("2026-03-05 00:01:09", "zone")),
    ],
)
def test_inner_line_is_parsed_and_wrapper_kept(line, program, subject, stamp):
    (located,) = read(line)
    assert (located.record.kind, located.reader, len(located.wrappers)) == ("election", "etcd", 1)
    wrapper = located.wrappers[0]
    assert (wrapper.program, wrapper.subject, format_timestamp(wrapper)) == (program, subject, stamp)


@pytest.mark.parametrize("suffix", [".123456789Z ", ".123456Z ", ".123Z ", ".123Z\t", "Z "])
@pytest.mark.parametrize(
    ("line", "reader"),
    [
        ("INFO [03-05|07:01:09.123] Imported new potential chain segment number=21", "ethereum"),
        ("[INFO] [03-05|07:01:09.123] [4/12 Execution] Executed blocks number=21", "ethereum"),
        ("Mar 05 07:01:09.123 INFO Synced, slot: 100, peers: 50, service: slot_notifier", "ethereum"),
        ("[2026-03-05T07:01:09.123456789Z INFO  solana_core::replay_stage] new root 1000", "solana"),
        ("07:01:09.123 INFO  [sync] [DB](Manager.java:1400) PushBlock block number: 100", "tron"),
        ("E0305 07:01:09.123456       1 leaderelection.go:330] error retrieving resource lock", "kubernetes"),
        ("2026-03-05T07:01:09.123Z [INFO]  core: vault is sealed", "vault"),
        (LINE, "etcd"),
    ],
)
def test_timestamp_of_any_precision_wraps_a_timed_line(line, reader, suffix):
    (located,) = FileParser(READERS).read(io.BytesIO(f"2026-03-05T07:01:09{suffix}{line}".encode()))
    assert (located.reader, len(located.wrappers)) == (reader, 1)


def test_nested_wrappers_are_removed():
    (located,) = read(f"etcd-1  | {NANO} {json.dumps({'log': LINE, 'stream': 'stdout'})}")
    assert (located.record.kind, [layer.subject for layer in located.wrappers]) == (
        "election",
        ["container/etcd-1", "", ""],
    )


def test_cri_fragments_are_joined_per_stream():
    first = LINE[:30]
    last = LINE[30:]
    records = read(
        f"{NANO} stderr P {first}\n{NANO} stdout F {LINE}\n{NANO} stderr F {last}\n{NANO} stderr F"
    )
    assert [(located.line, located.lines, located.record.kind) for located in records] == [
        (2, 1, "election"),
        (1, 3, "election"),
    ]


def test_docker_fragments_are_joined():
    line = json.dumps({"level": "warn", "ts": "2026-03-05T07:01:09Z", "msg": "slow fdatasync", "took": "2s"})
    parts = [{"log": line[:40], "stream": "stderr"}, {"log": line[40:] + "\n", "stream": "stderr"}]
    (located,) = read("\n".join(map(json.dumps, parts)))
    assert (located.record.kind, located.record.duration_s, located.lines) == ("slow-disk", 2.0, 2)


@pytest.mark.parametrize(
    ("line", "kind", "level", "text"),
    [
        (
            f'time="{NANO}" level=error msg="PullImage \\"a\\" failed" error="dial tcp 192.0.2.1:443: i/o timeout"',
            "pending",
            "error",
            'PullImage "a" failed: dial tcp 192.0.2.1:443: i/o timeout',
        ),
        (
            f'level=warn ts={NANO} err="write: no space left on device"',
            "nospace",
            "critical",
            "write: no space left on device",
        ),
        (f"time={NANO} level=INFO msg=ready", "", "info", "ready"),
        (f'time="{NANO}" level=info msg="Kill container \\"a\\""', "killed", "warning", 'Kill container "a"'),
        ("reth-1 exited with code 137", "killed", "error", "reth-1 exited with code 137"),
        ("reth-1 exited with code 0", "stopped", "notice", "reth-1 exited with code 0"),
    ],
)
def test_runtime_messages_are_classified(line, kind, level, text):
    record = ContainerParser().parse_line(line)
    assert record is not None
    assert (record.kind, record.level, record.text) == (kind, level, text)


def test_json_runtime_log_is_classified():
    (record,) = (
        ContainerParser().parse_item(
            {"time": NANO, "level": "error", "msg": "cannot write", "err": "no space left on device"}
        )
        or ()
    )
    assert (record.kind, record.text, format_timestamp(record)) == (
        "nospace",
        "cannot write: no space left on device",
        ("2026-03-05 07:01:09", ""),
    )


def test_connection_error_names_peer():
    record = ContainerParser().parse_line(
        f'time="{NANO}" level=warning msg=pull error="dial tcp 192.0.2.1:443: connect: connection refused"'
    )
    assert record is not None
    assert (record.kind, record.fields["peer"]) == ("refused", "192.0.2.1:443")


def test_container_table_has_exit_code():
    (located,) = read(
        "CONTAINER ID   IMAGE   STATUS                       NAMES\n0a1b   reth:1   Exited (137) 5 minutes ago   reth"
    )
    assert (
        located.record.subject,
        located.record.kind,
        located.record.fields["code"],
        located.record.timestamp,
    ) == (
        "reth",
        "state",
        137,
        None,
    )


@pytest.mark.parametrize(
    "line",
    [
        "starting server {on port}",
        "name | a column of a table",
        "2026-03-05T07:01:09.250Z [INFO]  core: ready",
        "2026-03-05T07:01:09.250000Z  INFO ready",
        "13:01:09.250 ERROR [a] [b](C.java:1) ready",
        "[2026-03-05T07:01:09.250000001Z INFO  core] ready",
        "title=none",
        LINE,
    ],
)
def test_other_formats_are_declined(line):
    assert ContainerParser().parse_line(line) is None


LINE_PREFIXES = [
    "time=",
    f"{NANO} ",
    f"{NANO} stderr P ",
    "a  | ",
    "[pod/a/b] ",
    "1/2/2026 3:04:05 AM ",
    "a-b c ",
    "",
]


@given(st.sampled_from(LINE_PREFIXES), st.text(max_size=200) | st.text('a="\\ |-', max_size=2_000))
def test_malformed_lines_do_not_raise(begin, rest):
    ContainerParser().parse_line(begin + rest)


@given(
    st.dictionaries(
        st.sampled_from(["log", "stream", "time", "kubernetes"]), st.none() | st.text() | st.integers()
    )
)
def test_malformed_objects_do_not_raise(item):
    list(ContainerParser().parse_item(item) or ())
