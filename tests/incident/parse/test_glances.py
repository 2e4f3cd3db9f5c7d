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

from fakes.spoiled_lines import misfitting, spoiled
from meshlab.incident.parse import parallel
from meshlab.incident.parse import records as records_module
from meshlab.incident.parse.blocks import Lines
from meshlab.incident.parse.parsers import containers, etcd, vault
from meshlab.incident.parse.parsers.classifier import Words
from meshlab.incident.parse.parsers.containers import Containers
from meshlab.incident.parse.parsers.etcd import Etcd
from meshlab.incident.parse.parsers.interface import NAMES, NOTHING, LogRecord, Reader
from meshlab.incident.parse.parsers.kubernetes import Kubernetes, messages
from meshlab.incident.parse.parsers.shapes import NUMBERS_THAT_TELL, Shapes, alike
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.parsers.talos import Talos
from meshlab.incident.parse.parsers.vault import Vault
from meshlab.incident.parse.records import Pieces
from meshlab.incident.parse.timestamps import Stamp
from meshlab.incident.store.events import events, rows
from meshlab.incident.store.ingest import ingest
from meshlab.incident.store.search import search
from meshlab.incident.store.store import CONCLUDED, FILE, Concluded, Entry, table
from meshlab.incident.store.templates import templates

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
    [(Etcd(), line) for line in ETCD]
    + [(Kubernetes(), line) for line in KLOG]
    + [(Vault(), line) for line in VAULT]
    + [(Talos(), line) for line in TALOS]
    + [(Containers(), line) for line in RUNTIME]
)


def glanced(reader: Reader, first: str, line: str = "") -> LogRecord | None:
    """Return the fast-path record of `line`, after the cache has seen `first`."""
    matches = Shapes([reader.glance]).glance(Lines(f"{first}\n{line or first}".encode(), 1, 0, False))
    if matches.codes[-1] < 0:
        return None
    shape = matches.shapes[matches.codes[-1]]
    seconds = matches.seconds.item(-1)
    duration_s = matches.took.item(-1)
    stamp = Stamp(seconds, shape.resolution, shape.lacks)
    return LogRecord(
        "", stamp, shape.level, shape.program, matches.names[matches.about[-1]], shape.kind, took=duration_s
    )


def read(reader: Reader, text: str) -> LogRecord | None:
    if text[:1] != "{":
        return reader.line(text)
    try:
        return next(iter(reader.item(orjson.loads(text)) or ()), None)
    except ValueError:
        return None


def agree(glance: LogRecord, read: LogRecord | None) -> None:
    assert read is not None
    assert glance == read._replace(text="", fields=NOTHING)
    assert read.text
    assert NAMES.isdisjoint(read.fields)


@pytest.mark.parametrize(
    ("reader", "line"), LINES, ids=[f"{parser.name}-{index}" for index, (parser, _) in enumerate(LINES)]
)
def test_a_glance_at_a_common_line_is_enough(reader: Reader, line: str) -> None:
    fast_record = glanced(reader, line)
    assert fast_record is not None
    agree(fast_record, read(reader, line))


@pytest.mark.parametrize(
    ("reader", "line"),
    [
        (Etcd(), ETCD[0].replace('"hash"', '"local-member-id"')),
        (Etcd(), ETCD[0].replace("storing new hash", "lost TCP streaming connection with remote peer")),
        (Kubernetes(), KLOG[0].replace("volume=", "node=")),
        (Vault(), VAULT[0].replace("lease_id=", "error=")),
    ],
)
def test_a_line_that_names_somebody_or_tells_of_an_error_is_read(reader: Reader, line: str) -> None:
    assert reader.glance(line) is None


@settings(max_examples=300)
@given(
    st.sampled_from((Etcd(), Kubernetes(), Vault(), Talos(), Containers())),
    spoiled([line for _, line in LINES]),
)
def test_a_glance_never_contradicts_reading(reader: Reader, line: str) -> None:
    line = line.replace("\n", " ")  # keep it a single line
    if fast_record := glanced(reader, line):
        agree(fast_record, read(reader, line))


@given(misfitting([orjson.loads(line) for line in ETCD]))
def test_a_glance_at_an_odd_object_never_contradicts_reading(item: dict[str, object]) -> None:
    line = orjson.dumps(item).decode()
    if fast_record := glanced(Etcd(), line):
        agree(fast_record, read(Etcd(), line))


NUMBERS = (
    *LINES,
    (Etcd(), ETCD[0].replace('"hash":7', '"hash":71,"size":-20.5,"name":"0071"')),
    (Kubernetes(), KLOG[2].replace("compacted", "x509: certificate signed by unknown authority")),
    (Kubernetes(), KLOG[2].replace("error: compacted", "read udp 10.9.0.4:41->10.9.0.9:53: i/o timeout")),
    (Kubernetes(), KLOG[0].replace("reconciler.go", "cronjob_controllerv2.go")),
)


@settings(max_examples=300)
@given(st.sampled_from(NUMBERS), st.data())
def test_lines_of_one_shape_are_understood_by_the_first(
    case: tuple[Reader, str], data: st.DataObject
) -> None:
    reader, first = case
    other = re.sub(r"\d", lambda _: data.draw(st.sampled_from("0123456789")), first)
    if fast_record := glanced(reader, first, other):
        agree(fast_record, read(reader, other))


def test_only_numbers_that_are_known_to_tell_are_looked_for_by_readers() -> None:
    tables = [value for module in (etcd, vault, containers, messages) for value in vars(module).values()]
    patterns = [pattern for value in tables if isinstance(value, Words) for pattern, _, _ in value.rows]
    assert len(patterns) > 100
    for pattern in (*patterns, *map(re.escape, messages.PROGRAMS)):
        for word in NUMBERS_THAT_TELL:
            pattern = pattern.replace(word.decode(), "").replace(re.escape(word.decode()), "")
        pattern = re.sub(r":53\): .*", "", pattern)  # the DNS port token, split by a closing parenthesis
        assert not re.search(r"\d", re.sub(r"\\.|\{[\d,]+\}|0-9", "", pattern)), pattern


def test_of_programs_that_take_turns_in_one_file_a_glance_is_enough() -> None:
    lines = [line for group in zip(ETCD, KLOG, VAULT, strict=False) for line in group] * 3
    records = list(Pieces(READERS).read(io.BytesIO("\n".join(lines).encode())))
    assert [located.line for located in records] == list(range(1, len(lines) + 1))
    assert [located.reader for located in records] == ["etcd", "kubernetes", "vault"] * 6
    assert all(located.glanced for located in records[1:])
    for located, line in zip(records, lines, strict=True):
        assert located.words() == read(
            next(parser for parser in READERS if parser.name == located.reader), line
        )


def test_no_word_of_a_line_is_lost(tmp_path: Path) -> None:
    log = tmp_path / "kubelet.log"
    log.write_text("\n".join(KLOG) + "\n  its second line\n")
    ingest([log], tmp_path / "incident", year=2026)
    texts = [event["text"] for event in events(tmp_path / "incident")]
    expected = [record.text for line in KLOG if (record := Kubernetes().line(line))]
    assert texts[:2] == expected[:2]
    assert texts[2] == f"{expected[2]}\n  its second line"
    (first,) = rows(tmp_path / "incident")
    assert first.kind == "crash"
    assert first.keys["pod"] == "shop/cart-0"


def test_lines_in_columns_and_read_by_other_processes_are_kept_as_they_are_one_by_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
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
        files = ((FILE, Entry), (CONCLUDED, Concluded))
        assert not list((tmp_path / name).glob(".read-*"))
        return tallies, [table(tmp_path / name / file, kind._fields).to_pylist() for file, kind in files]

    in_columns = ingest_and_load("columns")
    monkeypatch.setattr(parallel, "WORTH", 0)
    monkeypatch.setattr(parallel, "cores", lambda: 2)
    with monkeypatch.context() as patch:
        patch.delattr(Pieces, "runs")
        assert ingest_and_load("beside") == in_columns
    monkeypatch.setattr("sys.executable", shutil.which("false"))
    assert ingest_and_load("without helpers") == in_columns
    monkeypatch.setattr(records_module, "MANY", len(lines))
    assert ingest_and_load("singly") == in_columns


def test_only_whole_hexadecimal_words_share_a_shape() -> None:
    assert alike(b"4be1a09c id=web-0123456789a") == alike(b"ffe0001d id=web-abcdef01234")
    assert alike(b"n=12345678") != alike(b"n=1234567a")
    assert alike(b"12345678failed") != alike(b"12345678bailed")
    assert alike(b"added") != alike(b"faded")


def test_container_logs_give_the_same_results_with_and_without_shapes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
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
        groups = [(item.text, item.lines.tolist()) for item in templates(folder)]
        return ingested.tallies, ingested.clocks, list(rows(folder, of_note=False)), matches, groups

    shaped = collect_results(tmp_path / "shaped")
    assert table(tmp_path / "shaped" / FILE, ["reader"])["reader"].to_pylist().count("") < 60
    monkeypatch.setattr(Shapes, "LONGEST", 0)
    assert collect_results(tmp_path / "parsed") == shaped
