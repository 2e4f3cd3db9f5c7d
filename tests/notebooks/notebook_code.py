"""Run a project's notebook in this process, which saves starting a kernel and rendering the results."""

from __future__ import annotations

import json
from contextlib import chdir
from pathlib import Path
from typing import Any

import matplotlib.pyplot as plt
import pandas as pd


def read_code(project: Path, number: str) -> list[str]:
    """Return the code cells of the notebook whose name starts with `number`."""
    [file] = project.glob(f"notebooks/{number}-*.ipynb")
    cells = json.loads(file.read_text(encoding="utf-8"))["cells"]
    return ["".join(cell["source"]) for cell in cells if cell["cell_type"] == "code"]


def run_code(project: Path, cells: list[str]) -> dict[str, Any]:
    """Run cells in the project's notebook folder, and return their variables."""
    variables: dict[str, Any] = {}
    # The option context restores the option that a notebook sets.
    with chdir(project / "notebooks"), pd.option_context("display.max_colwidth", None):
        for source in cells:
            exec(compile(source, source.splitlines()[-1], "exec"), variables)
    plt.close("all")
    return variables
