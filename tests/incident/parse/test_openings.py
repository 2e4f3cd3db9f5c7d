"""Classification by anchored patterns, and parsing of the fields that follow a message."""

from __future__ import annotations

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.parsers.chains.pairs import entries, number, pairs
from meshlab.incident.parse.parsers.classifier import Words

TABLE = (
    ("old", "warning", (r"Imported block (?P<block>\d+) age=", r"Lost (?P<peer>\S+)")),
    ("new", "", (r"Imported block", r"Lost")),
    ("bracket", "", (r"\[\d+\] Unwind", r"(?:a|b) c")),
)
WORDS = Words([(f"^{pattern}", kind, level) for kind, level, patterns in TABLE for pattern in patterns])


def test_the_first_row_that_matches_from_the_beginning_counts():
    assert WORDS.of("Imported block 7 age=1h") == ("old", "warning", {"block": 7})
    assert WORDS.of("Imported block 7") == ("new", "", {})
    assert WORDS.of("once Imported block 7").kind == ""


@given(
    st.lists(
        st.sampled_from(["Imported", "block", "7", "age=", "Lost", "[7]", "Unwind", "a", "b", "c"]),
        max_size=5,
    )
)
def test_the_literal_prefilter_misses_nothing(words):
    message = " ".join(words)
    candidates = [(kind, pattern) for kind, _, patterns in TABLE for pattern in patterns]
    assert WORDS.of(message).kind == next(
        (kind for kind, pattern in candidates if re.match(pattern, message)), ""
    )


@pytest.mark.parametrize(
    ("parse", "text", "expected"),
    [
        (pairs, "n=1,234 m=12i x=1.5 b=true e=", {"n": 1234, "m": 12, "x": 1.5, "b": True, "e": ""}),
        (pairs, 's="a \\"b\\" c=d" e=f', {"s": 'a "b" c=d', "e": "f"}),
        (pairs, "error=could not dial: refused slot=7", {"error": "could not dial: refused", "slot": 7}),
        (entries, 'a: "8", b: X { c: 1, d: "e, f: g" }, h: 2', {"a": 8, "b": 'X { c: 1, d: "e, f: g" }', "h": 2}),
    ],
)  # fmt: skip
def test_field_values_are_converted(parse, text, expected):
    assert parse(text) == expected


def test_a_number_is_read_in_hex_too():
    assert [number(value) for value in ("0x10", "16", 16, "x", None)] == [16, 16, 16, 0, 0]
