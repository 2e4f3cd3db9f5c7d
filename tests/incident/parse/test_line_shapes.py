"""The shape-based fast path gives the same results as a full parse."""

from __future__ import annotations

import io
import random
import re
import shutil
from pathlib import Path

import orjson
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fakes.malformed_input import corrupted_lines, mistyped_objects
from meshlab.incident.parse import parallel
from meshlab.incident.parse import records as records_module
from meshlab.incident.parse.blocks import LineBlock
from meshlab.incident.parse.parsers import containers, etcd, vault
from meshlab.incident.parse.parsers.classifier import MessageClassifier
from meshlab.incident.parse.parsers.containers import ContainerParser
from meshlab.incident.parse.parsers.etcd import EtcdParser
from meshlab.incident.parse.parsers.interface import IDENTITY_FIELDS, NO_FIELDS, LogParser, LogRecord
from meshlab.incident.parse.parsers.kubernetes import KubernetesParser, messages
from meshlab.incident.parse.parsers.shapes import SIGNIFICANT_DIGIT_TOKENS, ShapeCache, mask_variable_parts
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.parsers.talos import TalosParser
from meshlab.incident.parse.parsers.vault import VaultParser
from meshlab.incident.parse.records import FileParser
from meshlab.incident.parse.timestamps import ParsedTimestamp
from meshlab.incident.store.events import iter_events, iter_evidence_rows
from meshlab.incident.store.ingest import ingest
from meshlab.incident.store.search import search
from meshlab.incident.store.store import (
    ENTRIES_FILE,
    RESOLUTIONS_FILE,
    EntryResolution,
    StoredEntry,
    read_columns,
)
from meshlab.incident.store.templates import build_templates

ETCD = (
    '{"level":"info","ts":"2026-07-01T08:00:00.120045Z","caller":"mvcc/hash.go:151","msg":"storing new hash","hash":7}',
    '{"level":"warn","ts":"2026-07-01T08:00:01.5+0200","caller":"etcdserver/util.go:170","msg":"apply request took too'
    ' long","took":"271.5ms","expected-duration":"100ms","prefix":"read-only range ","request":"key:\\"/a\\" "}',
)
KLOG = (
    'I0701 08:00:02.300001    1890 reconciler.go:41] "Volume \\"data\\" is attached" volume="data" pod="shop/cart-0"',
    'E0701 08:00:03.400002    1890 pod_workers.go:1300] "Error syncing pod, skipping" err="failed to'
    ' \\"StartContainer\\" for \\"cart\\" with CrashLoopBackOff: \\"back-off 40s restarting\\"" pod="shop/cart-0"',
    "W0701 08:00:04.500003       1 watcher.go:229] watch chan error: compacted",
)
VAULT = (
    "2026-07-01T08:00:05.600Z [INFO]  expiration: revoked lease: lease_id=auth/token/create/h1",
    "2026-07-01T08:00:06.700Z [DEBUG] storage.raft: raft: accepted connection: remote-address=10.9.0.4:50312",
)
TALOS = (
    '2026-07-01T08:00:07.800Z DEBUG reconciled {"controller": "k8s.NodeApplyController", "size": 12}',
    "2026/07/01 08:00:08.900001 machined/authz/authorizer authorized ([os:admin] includes [os:admin])",
    "2026/07/01 08:00:09.000002 log.go:94: OK [/machine.MachineService/Memory] 41.5µs unary Success (peer=a)",
    "type=BPF msg=audit(1782892810.100:7): prog-id=5 op=LOAD",
)
RUNTIME = (
    'time="2026-07-01T08:00:11.2Z" level=info msg="Endpoint \\"web\\" updated" id=4be1a09c77d2',
    '{"level":"info","msg":"StopPodSandbox for 4be1a09c77d2","time":"2026-07-01T08:00:12.300000001+02:00"}',
)
LINES = (
    [(EtcdParser(), line) for line in ETCD]
    + [(KubernetesParser(), line) for line in KLOG]
    + [(VaultParser(), line) for line in VAULT]
    + [(TalosParser(), line) for line in TALOS]
    + [(ContainerParser(), line) for line in RUNTIME]
)


def parse_fast(reader: LogParser, first: str, line: str = "") -> LogRecord | None:
    """Return the fast-path record of `line`, after the cache has seen `first`."""
    matches = ShapeCache([reader.detect_shape]).match_block(
        LineBlock(f"{first}\n{line or first}".encode(), 1, 0, False)
    )
    if matches.codes[-1] < 0:
        return None
    shape = matches.shapes[matches.codes[-1]]
    seconds = matches.seconds.item(-1)
    duration_s = matches.durations_s.item(-1)
    stamp = ParsedTimestamp(seconds, shape.resolution, shape.lacks)
    return LogRecord(
        "",
        stamp,
        shape.level,
        shape.program,
        matches.names[matches.subject_codes[-1]],
        shape.kind,
        duration_s=duration_s,
    )


def parse_fully(reader: LogParser, text: str) -> LogRecord | None:
    if text[:1] != "{":
        return reader.parse_line(text)
    try:
        return next(iter(reader.parse_item(orjson.loads(text)) or ()), None)
    except ValueError:
        return None


def assert_records_agree(fast_record: LogRecord, full_record: LogRecord | None) -> None:
    assert full_record is not None
    assert fast_record == full_record._replace(text="", fields=NO_FIELDS)
    assert full_record.text
    assert IDENTITY_FIELDS.isdisjoint(full_record.fields)


@pytest.mark.parametrize(
    ("reader", "line"), LINES, ids=[f"{parser.name}-{index}" for index, (parser, _) in enumerate(LINES)]
)
def test_routine_lines_take_fast_path(reader: LogParser, line: str) -> None:
    fast_record = parse_fast(reader, line)
    assert fast_record is not None
    assert_records_agree(fast_record, parse_fully(reader, line))


@pytest.mark.parametrize(
    ("reader", "line"),
    [
        (EtcdParser(), ETCD[0].replace('"hash"', '"local-member-id"')),
        (EtcdParser(), ETCD[0].replace("storing new hash", "lost TCP streaming connection with remote peer")),
        (KubernetesParser(), KLOG[0].replace("volume=", "node=")),
        (VaultParser(), VAULT[0].replace("lease_id=", "error=")),
    ],
)
def test_identity_and_error_lines_need_full_parse(reader: LogParser, line: str) -> None:
    assert reader.detect_shape(line) is None


@settings(max_examples=300)
@given(
    st.sampled_from((EtcdParser(), KubernetesParser(), VaultParser(), TalosParser(), ContainerParser())),
    corrupted_lines([line for _, line in LINES]),
)
def test_fast_path_agrees_on_corrupted_lines(reader: LogParser, line: str) -> None:
    line = line.replace("\n", " ")  # keep it a single line
    if fast_record := parse_fast(reader, line):
        assert_records_agree(fast_record, parse_fully(reader, line))


@given(mistyped_objects([orjson.loads(line) for line in ETCD]))
def test_fast_path_agrees_on_malformed_objects(item: dict[str, object]) -> None:
    line = orjson.dumps(item).decode()
    if fast_record := parse_fast(EtcdParser(), line):
        assert_records_agree(fast_record, parse_fully(EtcdParser(), line))


LINES_WITH_NUMBERS = (
    *LINES,
    (EtcdParser(), ETCD[0].replace('"hash":7', '"hash":71,"size":-20.5,"name":"0071"')),
    (KubernetesParser(), KLOG[2].replace("compacted", "x509: certificate signed by unknown authority")),
    (
        KubernetesParser(),
        KLOG[2].replace("error: compacted", "read udp 10.9.0.4:41->10.9.0.9:53: i/o timeout"),
    ),
    (KubernetesParser(), KLOG[0].replace("reconciler.go", "cronjob_controllerv2.go")),
)


@settings(max_examples=300)
@given(st.sampled_from(LINES_WITH_NUMBERS), st.data())
def test_shape_applies_to_lines_with_other_digits(case: tuple[LogParser, str], data: st.DataObject) -> None:
    reader, first = case
    other = re.sub(r"\d", lambda _: data.draw(st.sampled_from("0123456789")), first)
    if fast_record := parse_fast(reader, first, other):
        assert_records_agree(fast_record, parse_fully(reader, other))


def test_patterns_use_only_protected_digits() -> None:
    tables = [value for module in (etcd, vault, containers, messages) for value in vars(module).values()]
    patterns = [
        pattern for value in tables if isinstance(value, MessageClassifier) for pattern, _, _ in value.rows
    ]
    assert len(patterns) > 100
    for pattern in (*patterns, *map(re.escape, messages.PROGRAM_BY_SOURCE_FILE)):
        for word in SIGNIFICANT_DIGIT_TOKENS:
            pattern = pattern.replace(word.decode(), "").replace(re.escape(word.decode()), "")
        pattern = re.sub(r":53\): .*", "", pattern)  # the DNS port token, split by a closing parenthesis
        assert not re.search(r"\d", re.sub(r"\\.|\{[\d,]+\}|0-9", "", pattern)), pattern


def test_interleaved_programs_take_fast_path() -> None:
    lines = [line for group in zip(ETCD, KLOG, VAULT, strict=False) for line in group] * 3
    records = list(FileParser(READERS).read(io.BytesIO("\n".join(lines).encode())))
    assert [located.line for located in records] == list(range(1, len(lines) + 1))
    assert [located.reader for located in records] == ["etcd", "kubernetes", "vault"] * 6
    assert all(located.deferred_parser for located in records[1:])
    for located, line in zip(records, lines, strict=True):
        assert located.parse_fully() == parse_fully(
            next(parser for parser in READERS if parser.name == located.reader), line
        )


def test_deferred_text_and_fields_are_restored(tmp_path: Path) -> None:
    log = tmp_path / "kubelet.log"
    log.write_text("\n".join(KLOG) + "\n  its second line\n")
    ingest([log], tmp_path / "incident", year=2026)
    texts = [event["text"] for event in iter_events(tmp_path / "incident")]
    expected = [record.text for line in KLOG if (record := KubernetesParser().parse_line(line))]
    assert texts[:2] == expected[:2]
    assert texts[2] == f"{expected[2]}\n  its second line"
    (first,) = iter_evidence_rows(tmp_path / "incident")
    assert first.kind == "crash"
    assert first.keys["pod"] == "shop/cart-0"


def test_columnar_parallel_and_serial_stores_match(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Timestamps jump, run backwards and cross minutes. Some lines need a full parse."""
    rng = random.Random(1)
    now = 36_000.0
    lines = []
    for _ in range(12_000):
        now += rng.choices((0.01, 1.0, -0.4, -3.0, 70.0, -30.0), (900, 90, 5, 1, 1, 0.2))[0]
        clock = f"{now // 3600 % 24:02.0f}:{now // 60 % 60:02.0f}:{int(now % 60):02}"
        line = re.sub(r"\d\d:\d\d:\d\d", clock, rng.choice((*ETCD, *KLOG, *VAULT)), count=1)
        lines.append(line if rng.random() < 0.995 else "nobody knows this one")
    logs = [tmp_path / "first.log", tmp_path / "second.log"]
    for log, file_lines in zip(logs, (lines[:9_000], lines[9_000:]), strict=True):
        log.write_text("\n".join(file_lines))

    def ingest_and_load(name: str) -> object:
        tallies = ingest(logs, tmp_path / name, year=2026).tallies
        files = ((ENTRIES_FILE, StoredEntry), (RESOLUTIONS_FILE, EntryResolution))
        assert not list((tmp_path / name).glob(".read-*"))
        return tallies, [
            read_columns(tmp_path / name / file, kind._fields).to_pylist() for file, kind in files
        ]

    in_columns = ingest_and_load("columns")
    monkeypatch.setattr(parallel, "MIN_PARALLEL_BYTES", 0)
    monkeypatch.setattr(parallel, "count_cores", lambda: 2)
    with monkeypatch.context() as patch:
        patch.delattr(FileParser, "read_runs")
        assert ingest_and_load("beside") == in_columns
    monkeypatch.setattr("sys.executable", shutil.which("false"))
    assert ingest_and_load("without helpers") == in_columns
    monkeypatch.setattr(records_module, "MIN_COLUMNAR_LINES", len(lines))
    assert ingest_and_load("singly") == in_columns


def test_only_whole_hexadecimal_words_share_a_shape() -> None:
    assert mask_variable_parts(b"4be1a09c id=web-0123456789a") == mask_variable_parts(
        b"ffe0001d id=web-abcdef01234"
    )
    assert mask_variable_parts(b"n=12345678") != mask_variable_parts(b"n=1234567a")
    assert mask_variable_parts(b"12345678failed") != mask_variable_parts(b"12345678bailed")
    assert mask_variable_parts(b"added") != mask_variable_parts(b"faded")


def test_container_logs_match_without_fast_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The program logs local time, so its zone and year must come from the runtime's timestamps."""
    rng = random.Random(2)
    lines = []
    for index in range(600):
        clock = f"{index // 60:02}:{index % 60:02}"
        line = rng.choices((KLOG[0], *RUNTIME, KLOG[1], "\tcontinued"), (40, 30, 30, 1, 1))[0]
        line = re.sub(r"08:00:\d\d", f"10:{clock}", line).replace("2Z", "2+02:00")
        part = "P" if index == 300 else "F"
        lines.append(
            f"2021-07-01T08:{clock}.5Z stderr {part} " + line.replace("4be1a09c", rng.randbytes(4).hex())
        )
    log = tmp_path / "0.log"
    log.write_text("\n".join(lines))

    def collect_results(folder: Path) -> tuple[object, ...]:
        ingested = ingest([log], folder)
        matches = [item.searchable for item in search(folder, [re.compile(b"Endpoint")], ())]
        groups = [(item.text, item.lines.tolist()) for item in build_templates(folder)]
        return (
            ingested.tallies,
            ingested.clocks,
            list(iter_evidence_rows(folder, classified_only=False)),
            matches,
            groups,
        )

    shaped = collect_results(tmp_path / "shaped")
    assert read_columns(tmp_path / "shaped" / ENTRIES_FILE, ["reader"])["reader"].to_pylist().count("") < 60
    monkeypatch.setattr(ShapeCache, "MAX_LINE_BYTES", 0)
    assert collect_results(tmp_path / "parsed") == shaped
