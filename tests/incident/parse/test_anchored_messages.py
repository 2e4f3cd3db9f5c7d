"""Classification by anchored patterns, and parsing of the fields that follow a message."""

from __future__ import annotations

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.parsers.chains.pairs import (
    parse_api_integer,
    parse_colon_pairs,
    parse_equals_pairs,
)
from meshlab.incident.parse.parsers.classifier import MessageClassifier

TABLE = (
    ("old", "warning", (r"Imported block (?P<block>\d+) age=", r"Lost (?P<peer>\S+)")),
    ("new", "", (r"Imported block", r"Lost")),
    ("bracket", "", (r"\[\d+\] Unwind", r"(?:a|b) c")),
)
CLASSIFIER = MessageClassifier(
    [(f"^{pattern}", kind, level) for kind, level, patterns in TABLE for pattern in patterns]
)


def test_first_anchored_match_wins():
    assert CLASSIFIER.classify("Imported block 7 age=1h") == ("old", "warning", {"block": 7})
    assert CLASSIFIER.classify("Imported block 7") == ("new", "", {})
    assert CLASSIFIER.classify("once Imported block 7").kind == ""


@given(
    st.lists(
        st.sampled_from(["Imported", "block", "7", "age=", "Lost", "[7]", "Unwind", "a", "b", "c"]),
        max_size=5,
    )
)
def test_the_literal_prefilter_misses_nothing(words):
    message = " ".join(words)
    candidates = [(kind, pattern) for kind, _, patterns in TABLE for pattern in patterns]
    assert CLASSIFIER.classify(message).kind == next(
        (kind for kind, pattern in candidates if re.match(pattern, message)), ""
    )


@pytest.mark.parametrize(
    ("parse", "text", "expected"),
    [
        (parse_equals_pairs, "n=1,234 m=12i x=1.5 b=true e=", {"n": 1234, "m": 12, "x": 1.5, "b": True, "e": ""}),
        (parse_equals_pairs, 's="a \\"b\\" c=d" e=f', {"s": 'a "b" c=d', "e": "f"}),
        (parse_equals_pairs, "error=could not dial: refused slot=7", {"error": "could not dial: refused", "slot": 7}),
        (parse_colon_pairs, 'a: "8", b: X { c: 1, d: "e, f: g" }, h: 2',
         {"a": 8, "b": 'X { c: 1, d: "e, f: g" }', "h": 2}),
    ],
)  # fmt: skip
def test_field_values_are_converted(parse, text, expected):
    assert parse(text) == expected


def test_api_integer_accepts_hexadecimal():
    assert [parse_api_integer(value) for value in ("0x10", "16", 16, "x", None)] == [16, 16, 16, 0, 0]
