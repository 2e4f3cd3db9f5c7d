"""Message classification, its literal prefilter and the bundled pattern tables."""

from __future__ import annotations

import re

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.kinds import KINDS
from meshlab.incident.parse.parsers.classifier import (
    MessageClassifier,
    find_required_literals,
    normalize_level,
)
from meshlab.model.data_files import data_file

TABLE = MessageClassifier(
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
def test_first_matching_pattern_wins(message, kind, fields):
    meaning = TABLE.classify(message)
    assert (meaning.kind, meaning.fields) == (kind, fields)


PATTERNS = [
    r"(?P<member>[0-9a-f]{1,16}) became leader at term (?P<term>\d+)",
    r"took too long(?: \((?P<took>[^)]+)\))?|timed out",
    r"colou?r of\.(?:a|b(?:c|d))\|x[)(]y+ z{2}longer",
    r"(?:lost|left) (?:the )?(?:TCP )?stream\b",
]


@pytest.mark.parametrize("pattern", PATTERNS)
def test_required_literal_occurs_in_every_match(pattern):
    @given(st.from_regex(re.compile(pattern, re.A), fullmatch=True))
    def check(text: str) -> None:
        assert any(literal in text for literal in find_required_literals(pattern))

    assert all(find_required_literals(pattern))
    check()


def test_bundled_tables_are_valid():
    fragments = data_file("messages/fragments.yaml")
    files = set(fragments.parent.iterdir()) - {fragments}
    tables = [
        MessageClassifier(f"{file.stem}.{name}")
        for file in files
        for name in yaml.safe_load(file.read_text())
    ]
    assert len(tables) > 20
    for pattern, kind, level in (row for table in tables for row in table.rows):
        assert not re.search(pattern, "")
        assert not kind or kind in KINDS
        assert not level or normalize_level(level, "unknown") == level
