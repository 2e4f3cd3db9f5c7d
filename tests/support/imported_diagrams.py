"""Helpers that test_drawings.py shares with other tests."""

from __future__ import annotations

from pathlib import Path

from meshlab.importers import Imported, import_design
from meshlab.model import Topology
from meshlab.model.spec import dump, parse


def imported(tmp_path: Path, *lines: str, words: str = "", **said_as: str) -> Imported:
    """Gives the design of one drawing, with words before it."""
    file = tmp_path / "design.md"
    drawing = "\n".join(("```mermaid", "flowchart LR", *lines, "```", ""))
    file.write_text(f"{words}\n\n{drawing}", encoding="utf-8")
    found = import_design(file, said_as=said_as)
    assert parse(dump(found.topology)).components == found.topology.components
    return found


def roles(cluster: Topology) -> dict[str, str]:
    return {machine.name: machine.role for machine in cluster.machines}


def gaps_of(found: Imported, component: str) -> set[str]:
    return {gap.field for gap in found.gaps if gap.component == component}
