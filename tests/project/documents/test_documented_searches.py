"""Check that the design searches in the capacity planning guide give the documented result."""

from __future__ import annotations

import json
from collections.abc import Sequence

import pytest

from meshlab import cli
from support.doc_snippets import ROOT, find_blocks, split_commands

SEARCHES = [
    command.words[1:]
    for block in find_blocks("sh")
    for command in split_commands(block.text)
    if "--vary" in command.words and "cluster.yaml" in command.words
]


def as_explore(words: Sequence[str]) -> list[str]:
    """Convert a search command to the equivalent `explore` command, without an output file."""
    rest = ["reference" if word == "cluster.yaml" else word for word in words[1:]]
    if "-o" in rest:
        at = rest.index("-o")
        del rest[at : at + 2]
    return ["explore", *rest]


def test_explore_and_report_have_search_examples() -> None:
    assert {words[0] for words in SEARCHES} == {"explore", "report"}


@pytest.mark.parametrize("words", SEARCHES, ids=lambda words: words[0])
def test_search_recommends_documented_design(
    words: Sequence[str], monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.argv", ["meshlab", *as_explore(words), "--json"])
    with pytest.raises(SystemExit):
        cli.main()
    recommended = json.loads(capfd.readouterr().out)["recommendation"]["design"]
    assert recommended == "today"
    assert f"recommends `{recommended}`" in (ROOT / "docs/capacity-planning.md").read_text()
