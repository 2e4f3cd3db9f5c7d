"""Multi-line records end at the right line and do not consume the lines that follow."""

from __future__ import annotations

import io
import json
from collections.abc import Iterable, Mapping

from meshlab.incident.parse.located import LineCounts, LocatedRecord
from meshlab.incident.parse.parsers.etcd import EtcdParser
from meshlab.incident.parse.parsers.interface import Item, LogParser, LogRecord
from meshlab.incident.parse.records import FileParser

ELECTION = "2026-02-11 10:33:15.822471 I | raft: 3b9c6f21d07e5a84 became leader at term 42"
TABLE = "NODE       MEMBER   ALARM\n10.8.0.4   5d       NOSPACE\n"


class AcceptAllParser(LogParser):
    """Accepts every row and every object with a known key, and counts the lines of its file."""

    name = "everything"

    def __init__(self) -> None:
        self._lines = 0

    def for_new_file(self) -> LogParser:
        return AcceptAllParser()

    def parse_line(self, text: str) -> LogRecord | None:
        self._lines += 1
        if text.startswith("named: "):
            return LogRecord("named", wrapped_line=text[7:])
        return LogRecord(str(self._lines), kind="counted") if text == "count" else None

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        known = item.keys() & {"name", "Sealed", "Healthy", "ID"}
        return (LogRecord("item", kind="item", fields=item),) if known else None

    def parse_row(self, cells: Mapping[str, str]) -> LogRecord | None:
        return LogRecord("row", kind="row", fields=cells, wrapped_line=cells.get("dated", ""))


READERS = (EtcdParser(), AcceptAllParser())


def read(text: str) -> tuple[list[LocatedRecord], LineCounts]:
    parser = FileParser(READERS)
    return list(parser.read(io.BytesIO(text.encode()))), parser.counts


def test_code_fence_ends_table() -> None:
    records, counts = read(f"```\n{TABLE}```\n{ELECTION}\n")
    assert [located.record.kind for located in records] == ["row", "election"]
    assert (counts.rows, counts.blank, counts.not_understood) == (3, 2, 0)


def test_underline_belongs_to_header() -> None:
    header, row = TABLE.splitlines()
    records, counts = read(f"{header}\n----       ------   -----\n{row}\n")
    assert [located.line for located in records] == [3]
    assert counts.not_understood == 0


def test_yaml_separator_is_not_unparsed() -> None:
    records, counts = read("metadata:\n    a: 1\nname: x\n---\nmetadata:\n    a: 2\nname: y\n")
    assert [(located.line, located.lines) for located in records] == [(1, 3), (5, 3)]
    assert counts.not_understood == 0


def test_repeated_first_label_starts_new_record() -> None:
    records, _ = read("NODE     a\nID       etcd\nEVENTS   one\n         two\nNODE     b\nID       apid\n")
    assert [(dict(located.record.fields), located.line) for located in records] == [
        ({"NODE": "a", "ID": "etcd", "EVENTS": "one\ntwo"}, 1),
        ({"NODE": "b", "ID": "apid"}, 5),
    ]


def test_outline_nests_by_indentation() -> None:
    (located,), _ = read("Healthy:      true\nVoters:\n   a\n   b\nServers:\n   a\n      Address:   a:1\n")
    assert located.record.fields == {
        "Healthy": "true",
        "Voters": {"a": {}, "b": {}},
        "Servers": {"a": {"Address": "a:1"}},
    }


def test_date_line_applies_to_next_line() -> None:
    dated, plain = read(f"02/05/2026 10:00:05\n{ELECTION}\n{ELECTION}\n")[0]
    assert (dated.record.kind, dated.wrappers[0].fields["date"], dated.lines) == (
        "election",
        "02/05/2026 10:00:05",
        2,
    )
    assert plain.wrappers == ()


def test_parser_state_is_per_file() -> None:
    assert [read("count\ncount\n")[0][-1].record.text for _ in range(2)] == ["2", "2"]


def test_wrapped_json_is_rejoined() -> None:
    line = json.dumps({"name": "a long word", "list": ["}", "{"]})
    (located,), counts = read(f"{line[:14]}\n{line[14:]}\n")
    assert (located.record.fields["name"], located.lines, counts.not_understood) == ("a long word", 2, 0)


def test_wrapped_json_after_prefix_is_rejoined() -> None:
    line = json.dumps(
        {"level": "info", "ts": "2026-02-11T10:33:15Z", "msg": "5d became leader at term 4", "a": "b"}
    )
    records, counts = read(f"named: {line[:60]}\n{line[60:]}\nnamed: {line}\n")
    assert [(located.record.kind, located.lines, located.wrappers[0].text) for located in records] == [
        ("election", 2, "named"),
        ("election", 1, "named"),
    ]
    assert counts.not_understood == 0


def test_truncated_json_does_not_consume_later_lines() -> None:
    truncated = json.dumps({"level": "info", "ts": "2026-02-11T10:33:15Z", "caller": "a.go:1", "x": "y"})[:-4]
    for end in ("", '{"a": ['):
        records, counts = read(f"{end}{truncated}\n{ELECTION}\n{TABLE}")
        assert [located.record.kind for located in records] == ["election", "row"]
        assert counts.not_understood == 1


def test_invalid_escape_drops_only_its_value() -> None:
    records, _ = read(
        r'{"level":"info","ts":"2026-02-11T10:33:15Z","msg":"5d became leader at term 4","x":"\q","y'
    )
    assert [located.record.kind for located in records] == ["election"]
