"""Write the notebooks of a project from the templates in ``notebooks/source``.

A template is a script in the py:percent format. Every project gets the same notebooks, which ask the cluster for its
names when they run.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from meshlab.base.environment.package_data import bundled_path
from meshlab.model import MeshlabError

_CELL_MARKER = re.compile(r"^# %%( \[markdown\])?(?: tags=(.+))?\n", re.MULTILINE)
_METADATA = {
    "kernelspec": {"display_name": "Python 3 (ipykernel)", "language": "python", "name": "python3"},
    "language_info": {"name": "python"},
}


class TemplateCell(NamedTuple):
    """One cell of a template. `kind` is ``"code"`` or ``"markdown"``."""

    kind: str
    source: str
    tags: list[str]


def render_notebooks() -> dict[str, str]:
    """Return the JSON text of each notebook, by file name, in reading order."""
    folder = bundled_path("notebooks/source")
    if folder is None:
        raise MeshlabError("this installation of meshlab has no notebooks; reinstall it")
    notebooks = {}
    for file in sorted(folder.glob("*.py")):
        template = parse_template(file.read_text(encoding="utf-8"))
        cells = [_render_cell(cell, number) for number, cell in enumerate(template)]
        notebook = {"cells": cells, "metadata": _METADATA, "nbformat": 4, "nbformat_minor": 5}
        notebooks[f"{file.stem}.ipynb"] = json.dumps(notebook, indent=1, ensure_ascii=False) + "\n"
    return notebooks


def parse_template(text: str) -> Iterator[TemplateCell]:
    """Yield the cells of a template. Jupytext is not used, because `init` must work without the ``lab`` extra."""
    parts = _CELL_MARKER.split(text)
    for is_markdown, tags, body in zip(parts[1::3], parts[2::3], parts[3::3], strict=True):
        source = re.sub(r"(?m)^# ?", "", body) if is_markdown else body
        yield TemplateCell("markdown" if is_markdown else "code", source.strip(), json.loads(tags or "[]"))


def _render_cell(cell: TemplateCell, number: int) -> dict[str, Any]:
    rendered: dict[str, Any] = {
        "cell_type": cell.kind,
        "id": f"cell-{number:02d}",
        "metadata": {"tags": cell.tags} if cell.tags else {},
        "source": cell.source.splitlines(keepends=True),
    }
    if cell.kind == "code":
        rendered.update(execution_count=None, outputs=[])
    return rendered
