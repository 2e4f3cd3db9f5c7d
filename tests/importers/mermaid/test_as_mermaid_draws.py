"""Compare the parser with Mermaid's recorded results, and with Mermaid itself if it is installed.

To record new results, set ``MESHLAB_REWRITE=1`` and point ``MESHLAB_MERMAID`` at a folder in which ``npm
install mermaid@11 jsdom`` was run. Review every changed line before committing.
Mermaid 13 lacks the ``mermaidAPI`` object that ask.mjs uses.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from pathlib import Path
from random import Random
from typing import Any

import pytest
from drawings import generate_flowchart

from meshlab.importers.markdown import extract_diagrams
from meshlab.importers.mermaid import read
from support import needs

DATA = Path(__file__).parents[2] / "data" / "mermaid"
RECORDED_RESULTS = DATA / "answers.json"
MERMAID_SCRIPT = Path(__file__).with_name("ask.mjs")
RANDOM_DIAGRAM_COUNT = 250


def constructs() -> dict[str, str]:
    """The drawings of constructs.md by their headings."""
    document = extract_diagrams((DATA / "constructs.md").read_text(encoding="utf-8"))
    headings = [line.removeprefix("## ") for line in document.prose.split("\n") if line.startswith("## ")]
    return dict(zip(headings, (diagram.text for diagram in document.diagrams), strict=True))


def parse_to_lists(text: str) -> dict[str, list[list[Any]]]:
    """Return the nodes, subgraphs and edges in the format of the Mermaid script."""
    chart = read(text)
    assert chart.unread == ()
    return {
        "nodes": sorted([n.id, n.label, n.parent] for n in chart.nodes),
        "subgraphs": sorted([s.id, s.label, s.parent] for s in chart.subgraphs),
        "edges": [[e.source, e.target, e.label, e.bidirectional, e.dotted] for e in chart.edges],
    }


def run_mermaid(texts: list[str]) -> dict[str, Any]:
    """Return Mermaid's version and its result for each text."""
    folder = os.environ.get("MESHLAB_MERMAID")
    node = shutil.which("node")
    if not folder or not node:
        needs.skip("mermaid")
    process = subprocess.run(
        [node, MERMAID_SCRIPT, folder], input=json.dumps(texts), capture_output=True, text=True, check=True
    )
    output = json.loads(process.stdout)
    for answer in output["answers"]:
        answer |= {key: sorted(answer[key]) for key in ("nodes", "subgraphs") if key in answer}
    return output


def format_recording(version: str, answers: dict[str, Any]) -> str:
    """Return the results as JSON, one construct per line."""
    lines = (f"{json.dumps(n)}: {json.dumps(a, ensure_ascii=False)}" for n, a in answers.items())
    return f'{{"mermaid": "{version}", "answers": {{\n' + ",\n".join(lines) + "\n}}\n"


@pytest.mark.parametrize("name", constructs())
def test_construct_matches_recorded_result(name: str) -> None:
    answers = json.loads(RECORDED_RESULTS.read_text(encoding="utf-8"))["answers"]

    assert parse_to_lists(constructs()[name]) == answers[name]


def test_parser_matches_installed_mermaid() -> None:
    named = constructs()
    at_random = [generate_flowchart(Random(seed)) for seed in range(RANDOM_DIAGRAM_COUNT)]

    output = run_mermaid([*named.values(), *at_random])

    answers = dict(zip(named, output["answers"], strict=False))
    if os.environ.get("MESHLAB_REWRITE"):
        RECORDED_RESULTS.write_text(format_recording(output["version"], answers), encoding="utf-8")
    assert answers == {name: parse_to_lists(text) for name, text in named.items()}
    compared = [
        (t, a) for t, a in zip(at_random, output["answers"][len(named) :], strict=True) if "refused" not in a
    ]
    assert len(compared) > 0.8 * RANDOM_DIAGRAM_COUNT
    for text, answer in compared:
        assert parse_to_lists(text) == answer, text
