"""Of most lines a glance is enough: it tells what reading tells, and the words come back when they are asked for."""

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
from meshlab.incident.parse import parallel as beside
from meshlab.incident.parse import records as of_pieces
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
    """Gives what a glance at a line tells, where it is of the shape of another that was seen before."""
    found = Shapes([reader.glance]).glance(Lines(f"{first}\n{line or first}".encode(), 1, 0, False))
    if found.codes[-1] < 0:
        return None
    shape = found.shapes[found.codes[-1]]
    seconds = found.seconds.item(-1)
    took = found.took.item(-1)
    stamp = Stamp(seconds, shape.resolution, shape.lacks)
    return LogRecord(
        "", stamp, shape.level, shape.program, found.names[found.about[-1]], shape.kind, took=took
    )


def read(reader: Reader, text: str) -> LogRecord | None:
    """Gives what reading a line tells."""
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
    ("reader", "line"), LINES, ids=[f"{one.name}-{n}" for n, (one, _) in enumerate(LINES)]
)
def test_a_glance_at_a_common_line_is_enough(reader: Reader, line: str) -> None:
    glance = glanced(reader, line)
    assert glance is not None
    agree(glance, read(reader, line))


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
    line = line.replace("\n", " ")  # a line has no end within
    if glance := glanced(reader, line):
        agree(glance, read(reader, line))


@given(misfitting([orjson.loads(line) for line in ETCD]))
def test_a_glance_at_an_odd_object_never_contradicts_reading(item: dict[str, object]) -> None:
    line = orjson.dumps(item).decode()
    if glance := glanced(Etcd(), line):
        agree(glance, read(Etcd(), line))


NUMBERS = (
    *LINES,
    (Etcd(), ETCD[0].replace('"hash":7', '"hash":71,"size":-20.5,"name":"0071"')),
    (Kubernetes(), KLOG[2].replace("compacted", "x509: certificate signed by unknown authority")),
    (Kubernetes(), KLOG[2].replace("error: compacted", "read udp 10.9.0.4:41->10.9.0.9:53: i/o timeout")),
    (Kubernetes(), KLOG[0].replace("reconciler.go", "cronjob_controllerv2.go")),
)


@settings(max_examples=300)
@given(st.sampled_from(NUMBERS), st.data())
def test_lines_of_one_shape_are_understood_by_the_first(of: tuple[Reader, str], data: st.DataObject) -> None:
    reader, first = of
    other = re.sub(r"\d", lambda _: data.draw(st.sampled_from("0123456789")), first)
    if glance := glanced(reader, first, other):
        agree(glance, read(reader, other))


def test_only_numbers_that_are_known_to_tell_are_looked_for_by_readers() -> None:
    tables = [words for of in (etcd, vault, containers, messages) for words in vars(of).values()]
    patterns = [pattern for words in tables if isinstance(words, Words) for pattern, _, _ in words.rows]
    assert len(patterns) > 100
    for pattern in (*patterns, *map(re.escape, messages.PROGRAMS)):
        for word in NUMBERS_THAT_TELL:
            pattern = pattern.replace(word.decode(), "").replace(re.escape(word.decode()), "")
        pattern = re.sub(r":53\): .*", "", pattern)  # the port of name servers, with the group's end within
        assert not re.search(r"\d", re.sub(r"\\.|\{[\d,]+\}|0-9", "", pattern)), pattern


def test_of_programs_that_take_turns_in_one_file_a_glance_is_enough() -> None:
    lines = [line for three in zip(ETCD, KLOG, VAULT, strict=False) for line in three] * 3
    pieces = list(Pieces(READERS).read(io.BytesIO("\n".join(lines).encode())))
    assert [piece.line for piece in pieces] == list(range(1, len(lines) + 1))
    assert [piece.reader for piece in pieces] == ["etcd", "kubernetes", "vault"] * 6
    assert all(piece.glanced for piece in pieces[1:])
    for piece, line in zip(pieces, lines, strict=True):
        assert piece.words() == read(next(of for of in READERS if of.name == piece.reader), line)


def test_no_word_of_a_line_is_lost(tmp_path: Path) -> None:
    log = tmp_path / "kubelet.log"
    log.write_text("\n".join(KLOG) + "\n  its second line\n")
    ingest([log], tmp_path / "incident", year=2026)
    texts = [event["text"] for event in events(tmp_path / "incident")]
    read = [said.text for line in KLOG if (said := Kubernetes().line(line))]
    assert texts[:2] == read[:2]
    assert texts[2] == f"{read[2]}\n  its second line"
    (first,) = rows(tmp_path / "incident")
    assert first.kind == "crash"
    assert first.keys["pod"] == "shop/cart-0"


def test_lines_in_columns_and_read_by_other_processes_are_kept_as_they_are_one_by_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The stamps leap, run back and cross minutes; now and then a line has to be read."""
    dice = random.Random(1)
    now = 36_000.0
    lines = []
    for _ in range(12_000):
        now += dice.choices((0.01, 1.0, -0.4, -3.0, 70.0, -30.0), (900, 90, 5, 1, 1, 0.2))[0]
        clock = f"{now // 3600 % 24:02.0f}:{now // 60 % 60:02.0f}:{int(now % 60):02}"
        line = re.sub(r"\d\d:\d\d:\d\d", clock, dice.choice((*ETCD, *KLOG, *VAULT)), count=1)
        lines.append(line if dice.random() < 0.995 else "nobody knows this one")
    logs = [tmp_path / "first.log", tmp_path / "second.log"]
    for log, some in zip(logs, (lines[:9_000], lines[9_000:]), strict=True):
        log.write_text("\n".join(some))

    def kept(name: str) -> object:
        tallies = ingest(logs, tmp_path / name, year=2026).tallies
        files = ((FILE, Entry), (CONCLUDED, Concluded))
        assert not list((tmp_path / name).glob(".read-*"))
        return tallies, [table(tmp_path / name / file, kind._fields).to_pylist() for file, kind in files]

    in_columns = kept("columns")
    monkeypatch.setattr(beside, "WORTH", 0)
    monkeypatch.setattr(beside, "cores", lambda: 2)
    with monkeypatch.context() as here:
        here.delattr(Pieces, "runs")
        assert kept("beside") == in_columns
    monkeypatch.setattr("sys.executable", shutil.which("false"))
    assert kept("without helpers") == in_columns
    monkeypatch.setattr(of_pieces, "MANY", len(lines))
    assert kept("singly") == in_columns


def test_only_whole_hexadecimal_words_share_a_shape() -> None:
    assert alike(b"4be1a09c id=web-0123456789a") == alike(b"ffe0001d id=web-abcdef01234")
    assert alike(b"n=12345678") != alike(b"n=1234567a")
    assert alike(b"12345678failed") != alike(b"12345678bailed")
    assert alike(b"added") != alike(b"faded")


def test_container_logs_give_the_same_results_with_and_without_shapes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The program logs local time, so its zone and year must come from the runtime's timestamps."""
    dice = random.Random(2)
    lines = []
    for n in range(600):
        clock = f"{n // 60:02}:{n % 60:02}"
        line = dice.choices((KLOG[0], *RUNTIME, KLOG[1], "\tcontinued"), (40, 30, 30, 1, 1))[0]
        line = re.sub(r"08:00:\d\d", f"10:{clock}", line).replace("2Z", "2+02:00")
        part = "P" if n == 300 else "F"
        lines.append(
            f"2021-07-01T08:{clock}.5Z stderr {part} " + line.replace("4be1a09c", dice.randbytes(4).hex())
        )
    log = tmp_path / "0.log"
    log.write_text("\n".join(lines))

    def results(folder: Path) -> tuple[object, ...]:
        read = ingest([log], folder)
        found = [one.searchable for one in search(folder, [re.compile(b"Endpoint")], ())]
        groups = [(one.text, one.lines.tolist()) for one in templates(folder)]
        return read.tallies, read.clocks, list(rows(folder, of_note=False)), found, groups

    shaped = results(tmp_path / "shaped")
    assert table(tmp_path / "shaped" / FILE, ["reader"])["reader"].to_pylist().count("") < 60
    monkeypatch.setattr(Shapes, "LONGEST", 0)
    assert results(tmp_path / "parsed") == shaped
