"""Messages are known by their words, and those that say nothing of note cost next to nothing."""

from __future__ import annotations

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.parsers.words import Words, plain_texts

TABLE = Words(
    (
        (r"^Lease (?P<name>\S+) lost", "lease-lost", "warning"),
        (r"(?P<member>[0-9a-f]+) lost leader", "leader-lost", ""),
        (r"lost|found (?P<count>\d+) copies", "found", ""),
        (r"(?i:corrupt)", "corrupt", "critical"),
    )
)


@pytest.mark.parametrize(
    ("message", "kind", "fields"),
    [
        ("Lease kube-scheduler lost", "lease-lost", {"name": "kube-scheduler"}),
        ("The Lease x lost", "found", {}),
        ("raft: ab12 lost leader", "leader-lost", {"member": "ab12"}),
        ("we found 12 copies", "found", {"count": 12}),
        ("data CORRUPT", "corrupt", {}),
        ("nothing of note", "", {}),
    ],
)
def test_the_first_pattern_that_is_found_counts(message, kind, fields):
    meaning = TABLE.of(message)
    assert (meaning.kind, meaning.fields) == (kind, fields)


PATTERNS = [
    r"(?P<member>[0-9a-f]{1,16}) became leader at term (?P<term>\d+)",
    r"took too long(?: \((?P<took>[^)]+)\))?|timed out",
    r"colou?r of\.(?:a|b(?:c|d))\|x[)(]y+ z{2}longer",
    r"(?:lost|left) (?:the )?(?:TCP )?stream\b",
]


@pytest.mark.parametrize("pattern", PATTERNS)
def test_a_patterns_plain_text_stands_in_all_that_it_matches(pattern):
    @given(st.from_regex(re.compile(pattern, re.A), fullmatch=True))
    def holds(text: str) -> None:
        assert any(plain in text for plain in plain_texts(pattern))

    assert all(plain_texts(pattern))
    holds()
