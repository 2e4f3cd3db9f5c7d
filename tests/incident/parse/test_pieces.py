"""A file taken apart: every line is a row, blank, or said not to be understood, and every row says where it stands."""

from __future__ import annotations

import io
import json
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.parsers.etcd import Etcd
from meshlab.incident.parse.parsers.interface import Family, LogRecord
from meshlab.incident.parse.records import LineCounts, Piece, Pieces
from support.clock import PATIENCE_S

JSON_LINE = json.dumps(
    {"level": "warn", "ts": "2026-03-04T10:26:22.6Z", "msg": "slow fdatasync", "took": "19.5s"}
)
TEXT_LINE = "2026-02-11 10:33:15.822471 I | raft: 3b9c6f21d07e5a84 became leader at term 42"


class Wrapper(Family):
    """``name|text``, or ``name>text`` where the text goes on in the next line."""

    name = "wrapper"

    def line(self, text: str) -> LogRecord | None:
        name = text[:1]
        sign = text[1:2]
        rest = text[2:]
        if sign not in ("|", ">"):
            return None
        return LogRecord(rest, None, "", "wrapper", name, inner=rest, cut=sign == ">")


def read(text: str | bytes) -> tuple[list[Piece], LineCounts]:
    data = text.encode() if isinstance(text, str) else text
    pieces = Pieces([Etcd(), Wrapper()])
    found = list(pieces.read(io.BytesIO(data)))
    return found, pieces.tally


def test_a_row_points_at_its_own_bytes():
    data = f"nothing known\n\n{TEXT_LINE}\n{JSON_LINE}\n".encode()
    found, tally = read(data)
    assert [data[p.offset : p.offset + p.length].decode() for p in found] == [TEXT_LINE, JSON_LINE]
    assert [p.line for p in found] == [3, 4]
    assert (tally.lines, tally.rows, tally.blank, tally.not_understood) == (4, 2, 1, 1)
    assert tally.listed == [(1, "nothing known")]


def test_what_says_how_long_it_took_began_so_long_before():
    (piece,), _ = read(JSON_LINE)
    assert (piece.said.kind, piece.said.took) == ("slow-disk", 19.5)


def test_of_a_line_that_is_too_long_the_beginning_is_read_where_it_stands(monkeypatch):
    monkeypatch.setattr("meshlab.incident.parse.blocks.LONGEST_LINE", 200)
    monkeypatch.setattr("meshlab.incident.parse.blocks._CHUNK", 100)
    found, tally = read(f"{TEXT_LINE}{' and so on' * 90}\n{TEXT_LINE}\n")
    assert [(piece.line, piece.offset) for piece in found] == [(1, 0), (2, len(TEXT_LINE) + 901)]
    assert (tally.lines, tally.cut) == (2, 1)


@pytest.mark.parametrize("spoil", ["\ufeff{}", "{}\r", "\x1b[33m{}\x1b[0m", "{}   ", "```\n{}\n```"])
def test_what_editors_and_terminals_add_does_no_harm(spoil):
    found, tally = read(spoil.replace("{}", TEXT_LINE))
    assert [p.said.kind for p in found] == ["election"]
    assert tally.not_understood == 0


def test_a_line_that_was_cut_says_what_is_whole():
    found, _ = read(JSON_LINE[:-8])
    assert [(p.said.kind, p.said.text) for p in found] == [("slow-disk", "slow fdatasync")]


@pytest.mark.timeout(PATIENCE_S)
def test_a_long_line_that_was_cut_takes_no_longer_than_others():
    """Each quote within a text was taken for the beginning of one: a minute for 60 kB."""
    found, _ = read(JSON_LINE[:-1] + ', "within": "' + '\\":' * 100_000)
    assert [p.said.kind for p in found] == ["slow-disk"]


def test_an_object_with_half_a_surrogate_says_the_rest():
    found, _ = read(JSON_LINE.replace("{", '{"name": "\\ud800", ', 1))
    assert [p.said.kind for p in found] == ["slow-disk"]


def test_a_line_that_its_wrapper_cut_is_put_together_between_those_of_others():
    half = len(JSON_LINE) // 2
    text = f"a>{JSON_LINE[:20]}\nb|{TEXT_LINE}\na>{JSON_LINE[20:half]}\na|{JSON_LINE[half:]}\nb>{TEXT_LINE}"
    found, tally = read(text)
    assert [(p.said.kind, p.outer[0].of, p.line, p.lines) for p in found] == [
        ("election", "b", 2, 1),
        ("slow-disk", "a", 1, 4),
        ("election", "b", 5, 1),
    ]
    assert tally.rows == tally.lines == 5


def test_lines_that_go_on_within_their_wrapper_are_one_record():
    text = f"a|{TEXT_LINE}:\na|  | no space\na|\n  left\nb|  not of it\na|unheard of\na|\tat all"
    found, tally = read(text)
    assert [(p.said.text.split("\n"), p.lines) for p in found] == [
        (["raft: 3b9c6f21d07e5a84 became leader at term 42:", "  | no space", "  left"], 4),
        (["  not of it"], 1),
        (["unheard of", "\tat all"], 2),
    ]
    assert (tally.rows, tally.blank) == (6, 1)


def test_what_follows_a_line_that_nobody_knows_belongs_to_that_line():
    found, tally = read(f"{TEXT_LINE}\nunknown\n  of the unknown")
    assert ([p.lines for p in found], tally.not_understood) == ([1], 2)


@pytest.mark.parametrize("quoted", [f"> {TEXT_LINE}", f"`{TEXT_LINE}`", f"- `{TEXT_LINE}`", f"* {TEXT_LINE}"])
def test_a_line_that_somebody_quotes_is_read_as_it_stood(quoted):
    (piece,), tally = read(f"we saw this:\n{quoted}\n")
    assert (piece.said.program, piece.line, tally.not_understood) == ("etcd", 2, 1)


def test_a_text_that_is_indented_as_a_whole_is_read_as_if_it_were_not():
    found, tally = read(f"    {TEXT_LINE}\n    {TEXT_LINE}\n{TEXT_LINE}\n")
    assert ([piece.line for piece in found], tally.not_understood) == ([1, 2, 3], 0)


def test_a_quoted_text_that_a_terminal_broke_is_put_together():
    (piece,), tally = read(f'{TEXT_LINE}: "a broken\nword"\n')
    assert (piece.lines, tally.not_understood) == (2, 0)


def test_an_error_that_stands_alone_is_read_and_prose_is_not():
    told = [
        "Error: dial tcp 192.0.2.1:9: connect: connection refused",
        "ERROR oven: cold",
        "fatal error: no flour",
    ]
    prose = ["Errors are seen", "error handling is bad", "We had an Error: none"]
    found, tally = read("\n".join(one for pair in zip(told, prose, strict=True) for one in pair))
    assert [piece.said.text for piece in found] == told
    assert [piece.said.kind for piece in found] == ["refused", "", "crash"]
    assert tally.not_understood == 3


def test_nothing_goes_on_over_a_document():
    found, _ = read('a|unheard of\n{\n"x": 1\n}\na|\tat all')
    assert [(p.said.text, p.lines) for p in found] == [("unheard of", 1), ("\tat all", 1)]


def test_what_go_prints_when_it_panics_is_one_record():
    stack = "panic: no\n\ngoroutine 1 [running]:\nexample.org/a/b.(*T).do(0x1, 0x2)\n\t/a/b.go:7 +0x1\ncreated by a.b"
    found, tally = read(f"{TEXT_LINE}\n{stack}")
    assert [(p.line, p.lines) for p in found] == [(1, 7)]
    assert tally.not_understood == 0


def test_the_objects_of_a_document_are_known_by_their_own_lines():
    members = [{"level": "info", "ts": "2026-03-04T10:26:22Z", "msg": f"ünit {n}"} for n in range(3)]
    text = json.dumps({"items": members}, indent=2, ensure_ascii=False)
    for data in (text.encode(), json.dumps({"items": members}, ensure_ascii=False).encode()):
        found, tally = read(data)
        assert [json.loads(data[p.offset : p.offset + p.length]) for p in found] == members
        assert tally.rows == tally.lines
    assert [p.line for p in read(text)[0]] == [3, 8, 13]


def test_a_cell_that_goes_on_in_the_next_row_is_one():
    box = (
        "+----------+------------------+-----------+--------------+\n"
        "| ENDPOINT |        ID        | RAFT TERM |    ERRORS    |\n"
        "+----------+------------------+-----------+--------------+\n"
        "| m3:2379  | d4a7710e9b35f26c |       211 | memberID:15323340564698886764 |\n"
        "|          |                  |           | alarm:NOSPACE |\n"
        "+----------+------------------+-----------+--------------+\n"
    )
    (piece,), tally = read(box)
    assert (piece.said.kind, piece.said.fields["member"], piece.line, piece.lines) == (
        "nospace",
        "d4a7710e9b35f26c",
        4,
        2,
    )
    assert tally.not_understood == 0


class Count(Family):
    """Says what it counted when its count ends: ``count``, numbers, ``end``."""

    name = "count"

    def line(self, text: str) -> LogRecord | None:
        if text[:5] != "count":
            return None
        return LogRecord(
            text.split("\n")[-1], fields={"lines": text.count("\n")}, more=re.compile(r"\d+\b|end$")
        )


def test_lines_that_only_the_reader_knows_to_belong_to_one_above_are_read_with_it():
    data = "count\n1\n\n2\nend\nsomething else\n"
    pieces = Pieces([Count()])
    (piece,) = pieces.read(io.BytesIO(data.encode()))
    assert (piece.said.text, piece.said.fields["lines"], piece.lines) == ("end", 3, 5)
    assert pieces.tally.listed == [(6, "something else")]


class Parcel(Family):
    """Carries what stands behind its name."""

    name = "parcel"

    def line(self, text: str) -> LogRecord | None:
        return LogRecord(text, inner=text[3:]) if text[:3] == "1: " else None


def test_lines_with_a_wrapper_of_their_own_do_not_belong_to_one_above():
    pieces = Pieces([Count(), Parcel()])
    found = list(pieces.read(io.BytesIO(b"1: count\n1: count\n")))
    assert [(piece.said.text, len(piece.outer)) for piece in found] == [("count", 1), ("count", 1)]


def test_the_end_of_a_long_record_is_read_too():
    data = "count\n" + "1234567\n" * 50_000 + "end\n"
    (piece,) = Pieces([Count()]).read(io.BytesIO(data.encode()))
    assert (piece.said.text, piece.lines) == ("end", 50_002)
    assert piece.said.fields["lines"] < 2_000


@given(
    st.binary(max_size=300), st.sampled_from([b"", b"{", b"[", b"NODE  ID\n", b"metadata:\n", b"+--+--+\n"])
)
def test_whatever_bytes_come_every_line_is_accounted_for(data, begin):
    data = begin + data + b"\n" + JSON_LINE.encode()
    _, tally = read(data)
    assert tally.lines == tally.rows + tally.blank + tally.not_understood == data.count(b"\n") + 1
