"""Edit a project's notebook as its text tells the owner to."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path


def replace_code(file: Path, replacements: Mapping[str, str]) -> None:
    """Replace text in the code cells. Each text must occur."""
    notebook = json.loads(file.read_text(encoding="utf-8"))
    cells = [cell for cell in notebook["cells"] if cell["cell_type"] == "code"]
    for old, new in replacements.items():
        assert any(old in "".join(cell["source"]) for cell in cells), old
        for cell in cells:
            cell["source"] = "".join(cell["source"]).replace(old, new)
    file.write_text(json.dumps(notebook), encoding="utf-8")


def bind_notebook(file: Path, target: str | None = None, kubeconfig: str | Path | None = None) -> None:
    """Use a target instead of the emulator. With a kubeconfig, plan only the workloads."""
    kubernetes = str(kubeconfig) if kubeconfig else None
    replacements = {"cluster.emulate()": f"cluster.bind({target!r}, kubernetes={kubernetes!r})"}
    if kubeconfig:
        replacements[".plan()"] = '.plan(only="workloads")'
        if "live.doctor()" in file.read_text(encoding="utf-8"):
            replacements["live.doctor()"] = "live.status()"
    replace_code(file, replacements)


def require_installation(file: Path, folder: Path) -> None:
    """Make a notebook fail unless it imports the meshlab that is installed under `folder`."""
    replace_code(file, {"import meshlab": f"import meshlab; assert {str(folder)!r} in meshlab.__file__"})
