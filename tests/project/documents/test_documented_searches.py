"""Check that the design search in the capacity planning guide gives the documented result."""

from __future__ import annotations

import json

import pytest

from meshlab.commands import cli
from support.doc_snippets import ROOT, find_block, split_commands


def test_search_recommends_documented_design(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    [search] = split_commands(find_block("sh", "meshlab explore cluster.yaml").text)
    words = ["reference" if word == "cluster.yaml" else word for word in search.words]
    monkeypatch.setattr("sys.argv", [*words, "--json"])
    with pytest.raises(SystemExit):
        cli.main()
    recommended = json.loads(capfd.readouterr().out)["recommendation"]["design"]
    assert recommended == "today"
    assert f"recommends `{recommended}`" in (ROOT / "docs/capacity-planning.md").read_text()
