"""Saving an edited spec changes only the lines of the edit."""

from __future__ import annotations

from collections.abc import Callable
from difflib import unified_diff
from pathlib import Path

import pytest

import meshlab
from meshlab.api.editor.panel import DesignEditor
from meshlab.model.spec import data_file

STARTER = data_file("starter.yaml").read_text(encoding="utf-8")
EDITS = {
    "nothing": (lambda c: c, 0),
    "new worker": (lambda c: c.add_machine("worker-3", like="worker-2", address="10.41.0.13"), 3),
    "anchor": (lambda c: c.update("worker-1", address="10.41.0.21"), 2),
    "inherited value": (lambda c: c.update("worker-1", nat=False), 3),
    "new key in an anchor": (lambda c: c.update("worker-1", labels={"rack": "a"}), 3),
    "aliased list": (lambda c: c.remove("cp-3"), 5),
    "removed anchor": (lambda c: c.remove("worker-1"), 25),
    "new section": (lambda c: c.update("settings", allow_scheduling=True), 1),
}


@pytest.mark.parametrize(("edit", "max_lines"), EDITS.values(), ids=EDITS)
def test_only_edited_lines_change(edit: Callable, max_lines: int, tmp_path: Path) -> None:
    file = tmp_path / "cluster.yaml"
    file.write_text(STARTER, encoding="utf-8")
    (tmp_path / "prices.csv").write_text("item,value,unit\nomni,100,USD/month\n")
    edited = edit(meshlab.load(file))
    edited.save(file)
    diff = list(unified_diff(STARTER.splitlines(), file.read_text(encoding="utf-8").splitlines()))[2:]
    assert len([line for line in diff if line[0] in "+-"]) <= max_lines
    assert meshlab.load(file) == edited


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_the_editor_keeps_comments_and_line_endings(newline: str, tmp_path: Path) -> None:
    original = f"# Zürich 🏔\n{STARTER}".replace("\n", newline).encode()
    (tmp_path / "cluster.yaml").write_bytes(original)
    editor = DesignEditor(meshlab.load(tmp_path / "cluster.yaml"))
    talos = editor.cluster.topology.versions.talos
    editor.edit(editor.cluster.update("versions", talos="v1.13.8"), "changed the version")
    assert editor.save().read_bytes() == original.replace(talos.encode(), b"v1.13.8")
