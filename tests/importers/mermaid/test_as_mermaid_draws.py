"""What a Mermaid drawing has, held against mermaid itself: its kept answers, and the program where Node has it.

``MESHLAB_REWRITE=1`` writes the kept answers anew, with ``MESHLAB_MERMAID`` naming a folder in which
``npm install mermaid jsdom`` was run; read every changed line before committing it.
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
from drawings import drawing

from meshlab.importers.markdown import diagrams
from meshlab.importers.mermaid import read
from support import needs

DATA = Path(__file__).parents[2] / "data" / "mermaid"
KEPT = DATA / "answers.json"
ASK = Path(__file__).with_name("ask.mjs")
DRAWN_AT_RANDOM = 250


def constructs() -> dict[str, str]:
    """The drawings of constructs.md by their headings."""
    found = diagrams((DATA / "constructs.md").read_text(encoding="utf-8"))
    headings = [line.removeprefix("## ") for line in found.words.split("\n") if line.startswith("## ")]
    return dict(zip(headings, (diagram.text for diagram in found.diagrams), strict=True))


def parts(text: str) -> dict[str, list[list[Any]]]:
    """Boxes and frames with label and parent, arrows with their ends, label, heads at either end, dots."""
    chart = read(text)
    assert chart.unread == ()
    return {
        "nodes": sorted([n.id, n.label, n.parent] for n in chart.nodes),
        "subgraphs": sorted([s.id, s.label, s.parent] for s in chart.subgraphs),
        "edges": [[e.source, e.target, e.label, e.both, e.dotted] for e in chart.edges],
    }


def ask_mermaid(texts: list[str]) -> dict[str, Any]:
    """Mermaid's version, and its answer to each text in the form of `parts`."""
    folder = os.environ.get("MESHLAB_MERMAID")
    node = shutil.which("node")
    if not folder or not node:
        needs.skip("mermaid")
    asked = subprocess.run(
        [node, ASK, folder], input=json.dumps(texts), capture_output=True, text=True, check=True
    )
    said = json.loads(asked.stdout)
    for answer in said["answers"]:
        answer |= {what: sorted(answer[what]) for what in ("nodes", "subgraphs") if what in answer}
    return said


def kept(version: str, answers: dict[str, Any]) -> str:
    """The kept answers as JSON, one construct a line."""
    lines = (f"{json.dumps(n)}: {json.dumps(a, ensure_ascii=False)}" for n, a in answers.items())
    return f'{{"mermaid": "{version}", "answers": {{\n' + ",\n".join(lines) + "\n}}\n"


@pytest.mark.parametrize("name", constructs())
def test_each_construct_is_read_as_mermaid_read_it(name: str) -> None:
    answers = json.loads(KEPT.read_text(encoding="utf-8"))["answers"]

    assert parts(constructs()[name]) == answers[name]


def test_mermaid_itself_reads_the_same_in_every_construct_and_in_drawings_made_at_random() -> None:
    named = constructs()
    at_random = [drawing(Random(seed)) for seed in range(DRAWN_AT_RANDOM)]

    said = ask_mermaid([*named.values(), *at_random])

    answers = dict(zip(named, said["answers"], strict=False))
    if os.environ.get("MESHLAB_REWRITE"):
        KEPT.write_text(kept(said["version"], answers), encoding="utf-8")
    assert answers == {name: parts(text) for name, text in named.items()}
    compared = [
        (t, a) for t, a in zip(at_random, said["answers"][len(named) :], strict=True) if "refused" not in a
    ]
    assert len(compared) > 0.8 * DRAWN_AT_RANDOM
    for text, answer in compared:
        assert parts(text) == answer, text
