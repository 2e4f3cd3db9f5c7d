"""Import inline Mermaid diagrams and inspect the resulting designs."""

from __future__ import annotations

from pathlib import Path

from meshlab.importers import import_design
from meshlab.importers.interface import Imported
from meshlab.model import Topology
from meshlab.model.spec import dump, parse


def import_diagram(tmp_path: Path, *lines: str, words: str = "", **element_kinds: str) -> Imported:
    """Import a flowchart preceded by the prose in `words`, and check that its spec round-trips."""
    file = tmp_path / "design.md"
    drawing = "\n".join(("```mermaid", "flowchart LR", *lines, "```", ""))
    file.write_text(f"{words}\n\n{drawing}", encoding="utf-8")
    design = import_design(file, element_kinds=element_kinds)
    assert parse(dump(design.topology)).components == design.topology.components
    return design


def get_roles(cluster: Topology) -> dict[str, str]:
    return {machine.name: machine.role for machine in cluster.machines}


def find_gap_fields(design: Imported, component: str) -> set[str]:
    return {gap.field for gap in design.gaps if gap.component == component}
