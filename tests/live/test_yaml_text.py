"""YAML output round-trips through meshlab's parser and a YAML 1.2 parser, and errors quote no content."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from ruamel.yaml import YAML

from meshlab.live import yaml_text

WORDS = st.text(max_size=6) | st.from_regex(r"[-+0-9a-fxoeE._:nyNY~=<]{1,8}", fullmatch=True)
VALUES = st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | WORDS
DOCUMENTS = st.recursive(
    VALUES,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(WORDS, inner, max_size=3),
    max_leaves=8,
)


@settings(max_examples=60)
@given(document=DOCUMENTS, like_go=st.booleans())
@example(document={"token": "1234e567", "no": "12:30:45", "0o17": "2026-12-01"}, like_go=False)
@example(document={"\x85": "a\u2028"}, like_go=True)
def test_dump_round_trips_in_both_parsers(document: Any, like_go: bool) -> None:
    written = yaml_text.dump(document, like_go=like_go)
    assert yaml_text.load(written) == document
    assert YAML(typ="safe", pure=True).load(written) == document


def test_error_reports_location_not_content() -> None:
    with pytest.raises(ValueError, match="line 2, column") as raised:
        yaml_text.load("token: one\ntoken: geheim\n")
    assert "geheim" not in str(raised.value)


def test_duplicate_anchor_emits_no_warning(recwarn: pytest.WarningsRecorder) -> None:
    with pytest.raises(ValueError, match="line 3"):
        yaml_text.load_all("a: &key s3cret\nb: &key other\nc: ]\n")
    assert not recwarn.list
