"""Records of several lines end where they end, and take nothing of what comes after them."""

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
    """Takes every row, and every object that has a name or a label of a form; counts the lines of its file."""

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
    pieces = Pieces(READERS)
    return list(pieces.read(io.BytesIO(text.encode()))), pieces.tally


def test_a_fence_ends_a_table() -> None:
    found, tally = read(f"```\n{TABLE}```\n{ELECTION}\n")
    assert [piece.said.kind for piece in found] == ["row", "election"]
    assert (tally.rows, tally.blank, tally.not_understood) == (3, 2, 0)


def test_a_line_below_the_headings_belongs_to_them() -> None:
    heads, row = TABLE.splitlines()
    found, tally = read(f"{heads}\n----       ------   -----\n{row}\n")
    assert [piece.line for piece in found] == [3]
    assert tally.not_understood == 0


def test_what_parts_yaml_documents_belongs_to_them() -> None:
    found, tally = read("metadata:\n    a: 1\nname: x\n---\nmetadata:\n    a: 2\nname: y\n")
    assert [(piece.line, piece.lines) for piece in found] == [(1, 3), (5, 3)]
    assert tally.not_understood == 0


def test_a_form_is_one_thing_and_begins_anew_with_its_first_label() -> None:
    found, _ = read("NODE     a\nID       etcd\nEVENTS   one\n         two\nNODE     b\nID       apid\n")
    assert [(dict(piece.said.fields), piece.line) for piece in found] == [
        ({"NODE": "a", "ID": "etcd", "EVENTS": "one\ntwo"}, 1),
        ({"NODE": "b", "ID": "apid"}, 5),
    ]


def test_an_outline_holds_what_is_indented_below_a_label() -> None:
    (piece,), _ = read("Healthy:      true\nVoters:\n   a\n   b\nServers:\n   a\n      Address:   a:1\n")
    assert piece.said.fields == {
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
    (piece,), tally = read(f"{line[:14]}\n{line[14:]}\n")
    assert (piece.said.fields["name"], piece.lines, tally.not_understood) == ("a long word", 2, 0)


def test_an_object_broken_behind_a_name_is_put_together_too() -> None:
    line = json.dumps(
        {"level": "info", "ts": "2026-02-11T10:33:15Z", "msg": "5d became leader at term 4", "a": "b"}
    )
    found, tally = read(f"named: {line[:60]}\n{line[60:]}\nnamed: {line}\n")
    assert [(piece.said.kind, piece.lines, piece.outer[0].text) for piece in found] == [
        ("election", 2, "named"),
        ("election", 1, "named"),
    ]
    assert tally.not_understood == 0


def test_an_object_that_was_cut_leaves_the_rest_of_the_file_alone() -> None:
    cut = json.dumps({"level": "info", "ts": "2026-02-11T10:33:15Z", "caller": "a.go:1", "x": "y"})[:-4]
    for end in ("", '{"a": ['):
        found, tally = read(f"{end}{cut}\n{ELECTION}\n{TABLE}")
        assert [piece.said.kind for piece in found] == ["election", "row"]
        assert tally.not_understood == 1


def test_a_stroke_that_escapes_nothing_spoils_only_its_own_value() -> None:
    found, _ = read(
        r'{"level":"info","ts":"2026-02-11T10:33:15Z","msg":"5d became leader at term 4","x":"\q","y'
    )
    assert [piece.said.kind for piece in found] == ["election"]
