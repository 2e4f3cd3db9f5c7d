"""Helpers that build and solve small Open-PSA documents."""

from __future__ import annotations

from pathlib import Path

import pytest

from meshlab.availability.exact.solve import solve
from meshlab.availability.trees.open_psa.read import read_fault_trees
from meshlab.model import InputError

A = '<basic-event name="a"/>'
B = '<basic-event name="b"/>'
C = '<basic-event name="c"/>'
EVENTS = """<model-data>
<define-basic-event name="a"><float value="0.1"/></define-basic-event>
<define-basic-event name="b"><float value="0.2"/></define-basic-event>
<define-basic-event name="c"><float value="0.3"/></define-basic-event>
</model-data>"""


def document_xml(*parts: str) -> str:
    """Return a document in which each part starts on a new line, beginning at line 2."""
    return "\n".join(["<opsa-mef>", *parts, "</opsa-mef>"])


def gate_xml(name: str, formula: str) -> str:
    return f'<define-gate name="{name}">{formula}</define-gate>'


def tree_xml(name: str, *parts: str) -> str:
    return "\n".join([f'<define-fault-tree name="{name}">', *parts, "</define-fault-tree>"])


def write_model(folder: Path, text: str, name: str = "tree.xml") -> Path:
    file = folder / name
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text, encoding="utf-8")
    return file


def solve_files(*files: Path, top: str | None = None) -> dict[str, float | None]:
    """Return the probability of each top gate."""
    return {model.top: solve(model, cut_sets=False).probability for model in read_fault_trees(files, top)}


def read_first_error(*files: Path, top: str | None = None, timeout: float = float("inf")) -> tuple[int, str]:
    """Return the line and message of the first problem."""
    with pytest.raises(InputError) as caught:
        read_fault_trees(files, top, timeout=timeout)
    return caught.value.problems[0].line, caught.value.problems[0].message
