"""`FileParser` accounts for every line, joins continuations and records file positions."""

from __future__ import annotations

import io
import json
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.located import LineCounts, LocatedRecord
from meshlab.incident.parse.parsers.etcd import EtcdParser
from meshlab.incident.parse.parsers.interface import LogParser, LogRecord
from meshlab.incident.parse.parsers.table import READERS
from meshlab.incident.parse.records import FileParser
from support.clock import WAIT_TIMEOUT_S

JSON_LINE = json.dumps(
    {"level": "warn", "ts": "2026-03-04T10:26:22.6Z", "msg": "slow fdatasync", "took": "19.5s"}
)
TEXT_LINE = "2026-02-11 10:33:15.822471 I | raft: 3b9c6f21d07e5a84 became leader at term 42"


class FragmentParser(LogParser):
    """Parses ``name|text``, or ``name>text`` for a fragment that continues on a later line."""

    name = "wrapper"

    def parse_line(self, text: str) -> LogRecord | None:
        name = text[:1]
        sign = text[1:2]
        rest = text[2:]
        if sign not in ("|", ">"):
            return None
        return LogRecord(rest, None, "", "wrapper", name, wrapped_line=rest, is_fragment=sign == ">")


def read(text: str | bytes) -> tuple[list[LocatedRecord], LineCounts]:
    data = text.encode() if isinstance(text, str) else text
    parser = FileParser([EtcdParser(), FragmentParser()])
    records = list(parser.read(io.BytesIO(data)))
    return records, parser.counts


def test_record_points_at_its_bytes():
    data = f"nothing known\n\n{TEXT_LINE}\n{JSON_LINE}\n".encode()
    records, counts = read(data)
    assert [data[located.offset : located.offset + located.length].decode() for located in records] == [
        TEXT_LINE,
        JSON_LINE,
    ]
    assert [located.line for located in records] == [3, 4]
    assert (counts.lines, counts.rows, counts.blank, counts.not_understood) == (4, 2, 1, 1)
    assert counts.listed == [(1, "nothing known")]


def test_duration_is_extracted():
    (located,), _ = read(JSON_LINE)
    assert (located.record.kind, located.record.duration_s) == ("slow-disk", 19.5)


def test_overlong_line_keeps_later_offsets(monkeypatch):
    monkeypatch.setattr("meshlab.incident.parse.blocks.MAX_LINE_BYTES", 200)
    monkeypatch.setattr("meshlab.incident.parse.blocks._CHUNK_BYTES", 100)
    records, counts = read(f"{TEXT_LINE}{' and so on' * 90}\n{TEXT_LINE}\n")
    assert [(located.line, located.offset) for located in records] == [(1, 0), (2, len(TEXT_LINE) + 901)]
    assert (counts.lines, counts.cut) == (2, 1)


@pytest.mark.parametrize("template", ["\ufeff{}", "{}\r", "\x1b[33m{}\x1b[0m", "{}   ", "```\n{}\n```"])
def test_editor_and_terminal_artifacts_are_ignored(template):
    records, counts = read(template.replace("{}", TEXT_LINE))
    assert [located.record.kind for located in records] == ["election"]
    assert counts.not_understood == 0


def test_truncated_json_keeps_complete_pairs():
    records, _ = read(JSON_LINE[:-8])
    assert [(located.record.kind, located.record.text) for located in records] == [
        ("slow-disk", "slow fdatasync")
    ]


@pytest.mark.timeout(WAIT_TIMEOUT_S)
def test_long_truncated_json_parses_quickly():
    """Treating each escaped quote as the start of a string would take a minute for 60 kB."""
    records, _ = read(JSON_LINE[:-1] + ', "within": "' + '\\":' * 100_000)
    assert [located.record.kind for located in records] == ["slow-disk"]


def test_lone_surrogate_keeps_other_fields():
    records, _ = read(JSON_LINE.replace("{", '{"name": "\\ud800", ', 1))
    assert [located.record.kind for located in records] == ["slow-disk"]


def test_interleaved_fragments_are_rejoined():
    half = len(JSON_LINE) // 2
    text = f"a>{JSON_LINE[:20]}\nb|{TEXT_LINE}\na>{JSON_LINE[20:half]}\na|{JSON_LINE[half:]}\nb>{TEXT_LINE}"
    records, counts = read(text)
    assert [
        (located.record.kind, located.wrappers[0].subject, located.line, located.lines) for located in records
    ] == [
        ("election", "b", 2, 1),
        ("slow-disk", "a", 1, 4),
        ("election", "b", 5, 1),
    ]
    assert counts.rows == counts.lines == 5


def test_wrapped_continuations_form_one_record():
    text = f"a|{TEXT_LINE}:\na|  | no space\na|\n  left\nb|  not of it\na|unheard of\na|\tat all"
    records, counts = read(text)
    assert [(located.record.text.split("\n"), located.lines) for located in records] == [
        (["raft: 3b9c6f21d07e5a84 became leader at term 42:", "  | no space", "  left"], 4),
        (["  not of it"], 1),
        (["unheard of", "\tat all"], 2),
    ]
    assert (counts.rows, counts.blank) == (6, 1)


def test_unparsed_line_ends_previous_record():
    records, counts = read(f"{TEXT_LINE}\nunknown\n  of the unknown")
    assert ([located.lines for located in records], counts.not_understood) == ([1], 2)


@pytest.mark.parametrize("quoted", [f"> {TEXT_LINE}", f"`{TEXT_LINE}`", f"- `{TEXT_LINE}`", f"* {TEXT_LINE}"])
def test_markdown_quoting_is_removed(quoted):
    (located,), counts = read(f"we saw this:\n{quoted}\n")
    assert (located.record.program, located.line, counts.not_understood) == ("etcd", 2, 1)


def test_uniform_indentation_is_removed():
    records, counts = read(f"    {TEXT_LINE}\n    {TEXT_LINE}\n{TEXT_LINE}\n")
    assert ([located.line for located in records], counts.not_understood) == ([1, 2, 3], 0)


def test_wrapped_quoted_string_is_rejoined():
    (located,), counts = read(f'{TEXT_LINE}: "a broken\nword"\n')
    assert (located.lines, counts.not_understood) == (2, 0)


def test_bare_errors_are_parsed_but_prose_is_not():
    errors = [
        "Error: dial tcp 192.0.2.1:9: connect: connection refused",
        "ERROR oven: cold",
        "fatal error: no flour",
    ]
    prose = ["Errors are seen", "error handling is bad", "We had an Error: none"]
    records, counts = read("\n".join(line for pair in zip(errors, prose, strict=True) for line in pair))
    assert [located.record.text for located in records] == errors
    assert [located.record.kind for located in records] == ["refused", "", "crash"]
    assert counts.not_understood == 3


def test_document_ends_previous_record():
    records, _ = read('a|unheard of\n{\n"x": 1\n}\na|\tat all')
    assert [(located.record.text, located.lines) for located in records] == [
        ("unheard of", 1),
        ("\tat all", 1),
    ]


def test_go_panic_is_one_record():
    stack = "panic: no\n\ngoroutine 1 [running]:\nexample.org/a/b.(*T).do(0x1, 0x2)\n\t/a/b.go:7 +0x1\ncreated by a.b"
    records, counts = read(f"{TEXT_LINE}\n{stack}")
    assert [(located.line, located.lines) for located in records] == [(1, 1), (2, 6)]
    assert (records[1].record.level, records[1].record.timestamp) == ("critical", records[0].record.timestamp)
    assert counts.not_understood == 0


def test_list_items_have_individual_positions():
    members = [{"level": "info", "ts": "2026-03-04T10:26:22Z", "msg": f"ünit {n}"} for n in range(3)]
    text = json.dumps({"items": members}, indent=2, ensure_ascii=False)
    for data in (text.encode(), json.dumps({"items": members}, ensure_ascii=False).encode()):
        records, counts = read(data)
        assert [
            json.loads(data[located.offset : located.offset + located.length]) for located in records
        ] == members
        assert counts.rows == counts.lines
    assert [located.line for located in read(text)[0]] == [3, 8, 13]


def test_wrapped_table_cell_is_rejoined():
    box = (
        "+----------+------------------+-----------+--------------+\n"
        "| ENDPOINT |        ID        | RAFT TERM |    ERRORS    |\n"
        "+----------+------------------+-----------+--------------+\n"
        "| m3:2379  | d4a7710e9b35f26c |       211 | memberID:15323340564698886764 |\n"
        "|          |                  |           | alarm:NOSPACE |\n"
        "+----------+------------------+-----------+--------------+\n"
    )
    (located,), counts = read(box)
    assert (located.record.kind, located.record.fields["member"], located.line, located.lines) == (
        "nospace",
        "d4a7710e9b35f26c",
        4,
        2,
    )
    assert counts.not_understood == 0


class CountParser(LogParser):
    """Parses a multi-line record that consists of ``count``, numbers and ``end``."""

    name = "count"

    def parse_line(self, text: str) -> LogRecord | None:
        if text[:5] != "count":
            return None
        return LogRecord(
            text.split("\n")[-1], fields={"lines": text.count("\n")}, continuation=re.compile(r"\d+\b|end$")
        )


def test_parser_defined_continuations_are_joined():
    data = "count\n1\n\n2\nend\nsomething else\n"
    parser = FileParser([CountParser()])
    (located,) = parser.read(io.BytesIO(data.encode()))
    assert (located.record.text, located.record.fields["lines"], located.lines) == ("end", 3, 5)
    assert parser.counts.listed == [(6, "something else")]


class PrefixParser(LogParser):
    """Unwraps lines whose prefix also matches the continuation pattern of `CountParser`."""

    name = "parcel"

    def parse_line(self, text: str) -> LogRecord | None:
        return LogRecord(text, wrapped_line=text[3:]) if text[:3] == "1: " else None


def test_wrapper_prefix_is_not_a_continuation():
    parser = FileParser([CountParser(), PrefixParser()])
    records = list(parser.read(io.BytesIO(b"1: count\n1: count\n")))
    assert [(located.record.text, len(located.wrappers)) for located in records] == [
        ("count", 1),
        ("count", 1),
    ]


def test_tail_of_long_record_is_kept():
    data = "count\n" + "1234567\n" * 50_000 + "end\n"
    (located,) = FileParser([CountParser()]).read(io.BytesIO(data.encode()))
    assert (located.record.text, located.lines) == ("end", 50_002)
    assert located.record.fields["lines"] < 2_000


@given(
    st.binary(max_size=300), st.sampled_from([b"", b"{", b"[", b"NODE  ID\n", b"metadata:\n", b"+--+--+\n"])
)
def test_every_line_of_arbitrary_bytes_is_counted(data, begin):
    data = begin + data + b"\n" + JSON_LINE.encode()
    _, counts = read(data)
    assert counts.lines == counts.rows + counts.blank + counts.not_understood == data.count(b"\n") + 1


def test_parser_exceptions_are_counted():
    class Faulty(LogParser):
        name = "faulty"

        def parse_line(self, text):
            raise TypeError(text)

    parser = FileParser([Faulty()])
    assert list(parser.read(io.BytesIO(b"one\ntwo\n"))) == []
    assert parser.counts.parser_errors == {"faulty: TypeError": 2}


@pytest.mark.parametrize("blank", ["", "      "])
def test_blank_line_does_not_end_a_description(blank):
    text = (
        f"Name:  web\nNamespace:  shop\nNode:  n1/10.0.0.1\nStatus:  Running\nContainers:\n  app:\n    Args:\n{blank}\n"
        "    State:  Waiting\n      Reason:  CrashLoopBackOff\n    Ready:  False\n\nError: unrelated\n"
    )
    records = [located.record for located in FileParser(READERS).read(io.BytesIO(text.encode()))]
    assert [record.state.health.reason for record in records if record.state] == ["CrashLoopBackOff"]
    assert records[-1].text == "Error: unrelated"
