"""Multi-line records end at the right line and do not consume the lines that follow."""

from __future__ import annotations

import io
import json
from collections.abc import Iterable, Mapping

from meshlab.incident.parse.parsers.etcd import Etcd
from meshlab.incident.parse.parsers.interface import Family, Item, LogRecord, Reader
from meshlab.incident.parse.records import LineCounts, Piece, Pieces

ELECTION = "2026-02-11 10:33:15.822471 I | raft: 3b9c6f21d07e5a84 became leader at term 42"
TABLE = "NODE       MEMBER   ALARM\n10.8.0.4   5d       NOSPACE\n"


class Everything(Family):
    """Accepts every row and every object with a known key, and counts the lines of its file."""

    name = "everything"

    def __init__(self) -> None:
        self._lines = 0

    def afresh(self) -> Reader:
        return Everything()

    def line(self, text: str) -> LogRecord | None:
        self._lines += 1
        if text.startswith("named: "):
            return LogRecord("named", inner=text[7:])
        return LogRecord(str(self._lines), kind="counted") if text == "count" else None

    def item(self, item: Item) -> Iterable[LogRecord] | None:
        known = item.keys() & {"name", "Sealed", "Healthy", "ID"}
        return (LogRecord("item", kind="item", fields=item),) if known else None

    def row(self, cells: Mapping[str, str]) -> LogRecord | None:
        return LogRecord("row", kind="row", fields=cells, inner=cells.get("dated", ""))


READERS = (Etcd(), Everything())


def read(text: str) -> tuple[list[Piece], LineCounts]:
    parser = Pieces(READERS)
    return list(parser.read(io.BytesIO(text.encode()))), parser.tally


def test_a_fence_ends_a_table() -> None:
    records, counts = read(f"```\n{TABLE}```\n{ELECTION}\n")
    assert [located.said.kind for located in records] == ["row", "election"]
    assert (counts.rows, counts.blank, counts.not_understood) == (3, 2, 0)


def test_a_line_below_the_headings_belongs_to_them() -> None:
    header, row = TABLE.splitlines()
    records, counts = read(f"{header}\n----       ------   -----\n{row}\n")
    assert [located.line for located in records] == [3]
    assert counts.not_understood == 0


def test_what_parts_yaml_documents_belongs_to_them() -> None:
    records, counts = read("metadata:\n    a: 1\nname: x\n---\nmetadata:\n    a: 2\nname: y\n")
    assert [(located.line, located.lines) for located in records] == [(1, 3), (5, 3)]
    assert counts.not_understood == 0


def test_a_form_is_one_thing_and_begins_anew_with_its_first_label() -> None:
    records, _ = read("NODE     a\nID       etcd\nEVENTS   one\n         two\nNODE     b\nID       apid\n")
    assert [(dict(located.said.fields), located.line) for located in records] == [
        ({"NODE": "a", "ID": "etcd", "EVENTS": "one\ntwo"}, 1),
        ({"NODE": "b", "ID": "apid"}, 5),
    ]


def test_an_outline_holds_what_is_indented_below_a_label() -> None:
    (located,), _ = read("Healthy:      true\nVoters:\n   a\n   b\nServers:\n   a\n      Address:   a:1\n")
    assert located.said.fields == {
        "Healthy": "true",
        "Voters": {"a": {}, "b": {}},
        "Servers": {"a": {"Address": "a:1"}},
    }


def test_a_date_on_its_own_line_dates_the_line_below() -> None:
    dated, plain = read(f"02/05/2026 10:00:05\n{ELECTION}\n{ELECTION}\n")[0]
    assert (dated.said.kind, dated.outer[0].fields["date"], dated.lines) == (
        "election",
        "02/05/2026 10:00:05",
        2,
    )
    assert plain.outer == ()


def test_what_a_reader_remembers_is_of_one_file() -> None:
    assert [read("count\ncount\n")[0][-1].said.text for _ in range(2)] == ["2", "2"]


def test_an_object_that_a_terminal_broke_is_put_together() -> None:
    line = json.dumps({"name": "a long word", "list": ["}", "{"]})
    (located,), counts = read(f"{line[:14]}\n{line[14:]}\n")
    assert (located.said.fields["name"], located.lines, counts.not_understood) == ("a long word", 2, 0)


def test_an_object_broken_behind_a_name_is_put_together_too() -> None:
    line = json.dumps(
        {"level": "info", "ts": "2026-02-11T10:33:15Z", "msg": "5d became leader at term 4", "a": "b"}
    )
    records, counts = read(f"named: {line[:60]}\n{line[60:]}\nnamed: {line}\n")
    assert [(located.said.kind, located.lines, located.outer[0].text) for located in records] == [
        ("election", 2, "named"),
        ("election", 1, "named"),
    ]
    assert counts.not_understood == 0


def test_an_object_that_was_cut_leaves_the_rest_of_the_file_alone() -> None:
    truncated = json.dumps({"level": "info", "ts": "2026-02-11T10:33:15Z", "caller": "a.go:1", "x": "y"})[:-4]
    for end in ("", '{"a": ['):
        records, counts = read(f"{end}{truncated}\n{ELECTION}\n{TABLE}")
        assert [located.said.kind for located in records] == ["election", "row"]
        assert counts.not_understood == 1


def test_a_stroke_that_escapes_nothing_spoils_only_its_own_value() -> None:
    records, _ = read(
        r'{"level":"info","ts":"2026-02-11T10:33:15Z","msg":"5d became leader at term 4","x":"\q","y'
    )
    assert [located.said.kind for located in records] == ["election"]
