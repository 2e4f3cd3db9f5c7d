"""Draw the README's diagram, and take the manual's screenshot of the design editor. That needs Chromium."""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

import nbformat

import meshlab
from meshlab.views.topology.plot import plot_topology

ROOT = Path(__file__).resolve().parents[1]
CELL = """import meshlab

editor = meshlab.starter().widget()
editor.edit(editor.cluster.add_machine("worker-3", like="worker-2"), "added worker-3")
editor.failures.set("us-east-1a", True)
editor
"""


def save_diagram(output: Path) -> None:
    """Save the compact diagram of `hardened`."""
    plot_topology(meshlab.load("hardened").topology, compact=True).savefig(output, dpi=100)


def save_screenshot(output: Path, scratch: Path) -> None:
    """Run `CELL` in a notebook under `scratch`, and save a picture of its panel."""
    sys.path[:0] = [str(ROOT / "tests"), str(ROOT / "tests" / "notebooks")]
    from notebook_lab import JupyterLabServer, open_notebook, run_all, take_screenshot

    folder = scratch / "project" / "notebooks"
    folder.mkdir(parents=True)
    notebook = nbformat.v4.new_notebook(
        cells=[nbformat.v4.new_code_cell(CELL), nbformat.v4.new_code_cell("editor.settle()")],
        metadata={"kernelspec": {"name": "python3", "display_name": "Python 3"}},
    )
    nbformat.write(notebook, folder / "editor.ipynb")
    server = JupyterLabServer(folder, scratch)
    try:
        with open_notebook(server, "editor.ipynb", width=1360, height=1600) as tab:
            run_all(tab)
            tab.locator(".meshlab-stage > svg text").first.wait_for()
            tab.locator("table.meshlab-comparison").wait_for()
            take_screenshot(tab, ".meshlab-editor-panel", output)
    finally:
        server.stop()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--output", type=Path, default=ROOT / "docs" / "images", help="the folder for both")
    images = parser.parse_args().output
    save_diagram(images / "hardened.png")
    with tempfile.TemporaryDirectory() as directory:
        save_screenshot(images / "editor.png", Path(directory))
