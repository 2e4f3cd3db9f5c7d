"""A project that a release's `meshlab init` wrote still opens, and the last release's offline notebooks run."""

from __future__ import annotations

import json
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import matplotlib.pyplot as plt
import nbformat
import pandas as pd
import pytest

import meshlab
from meshlab.api.scaffold import init_project
from meshlab.simulate.scenario.file import load_scenario

DATA = Path(__file__).parent / "data"
RELEASES = sorted(path.parent.name for path in DATA.glob("*/project.tar.gz"))
CURRENT_NOTEBOOKS = Path(__file__).parents[2] / "notebooks"
LAST_RELEASE = "2e8c3655"
OFFLINE_NOTEBOOKS = {
    "01-describe-your-cluster": [],
    "02-explore-the-graph": [],
    "03-simulate-failures": [],
    "04-see-what-users-see": [],
    "05-plan-capacity": ["decision.html"],
    "08-write-the-post-mortem": ["post-mortem.html"],
    "appendix-model-validation": [],
}
"""The reports that each notebook of the last release writes. The other notebooks need a cluster."""
# `measure` starts real etcd servers, so it is not offline.
MEASURING_CELL = "await accuracy.measure()"


@pytest.fixture
def project(release: str, tmp_path: Path) -> Path:
    with tarfile.open(DATA / release / "project.tar.gz") as tar:
        tar.extractall(tmp_path)
    return tmp_path


def parse_code(notebook: bytes) -> list[str]:
    cells = json.loads(notebook)["cells"]
    return ["".join(cell["source"]) for cell in cells if cell["cell_type"] == "code"]


@pytest.mark.parametrize("release", RELEASES)
def test_the_spec_and_scenarios_load(project: Path) -> None:
    topology = meshlab.load(project / "cluster.yaml").topology
    scenarios = [load_scenario(path, topology) for path in project.glob("scenarios/*.yaml")]
    assert scenarios and all(scenario.faults for scenario in scenarios)


@pytest.mark.long
@pytest.mark.parametrize("release", ["e29c6d0a", "2e8c3655"])
def test_init_keeps_the_executed_notebooks_and_every_other_file(project: Path) -> None:
    files = {path: path.read_bytes() for path in project.rglob("*") if path.is_file()}
    init_project(project)
    assert [path for path, content in files.items() if path.read_bytes() != content] == []
    for path in filter(files.__contains__, project.glob("notebooks/*.ipynb")):
        notebook = nbformat.read(path, as_version=4)
        nbformat.validate(notebook)
        assert any(cell.get("outputs") for cell in notebook.cells)


@pytest.mark.long
@pytest.mark.parametrize("release", ["e29c6d0a", "2e8c3655"])
def test_the_saved_statement_still_explains_its_incident(project: Path, monkeypatch) -> None:
    monkeypatch.chdir(project / "notebooks")
    incident = meshlab.load_incident(cluster=meshlab.load()).with_statement("../out/statement.yaml")
    assert [fault["fail"] for fault in incident.statement().faults] == ["dc-1-uplink"]
    assert incident.replay().matches


def list_offline_notebooks() -> Iterator[Any]:
    """Yield the cases. One whose code is still today's is only nightly, because tests/notebooks runs that code."""
    with tarfile.open(DATA / LAST_RELEASE / "project.tar.gz") as tar:
        for name, reports in OFFLINE_NOTEBOOKS.items():
            released_code = parse_code(tar.extractfile(f"./notebooks/{name}.ipynb").read())
            current = CURRENT_NOTEBOOKS / f"{name}.ipynb"
            is_current = current.exists() and parse_code(current.read_bytes()) == released_code
            marks = [pytest.mark.nightly] if is_current else []
            yield pytest.param(LAST_RELEASE, name, reports, marks=marks, id=f"{LAST_RELEASE}-{name}")


@pytest.mark.long
@pytest.mark.parametrize(("release", "name", "reports"), list(list_offline_notebooks()))
def test_an_offline_notebook_runs(project: Path, name: str, reports: list[str], monkeypatch) -> None:
    """The cells run in this process, which saves starting a kernel and rendering their results."""
    monkeypatch.chdir(project / "notebooks")
    variables: dict[str, object] = {}
    with pd.option_context("display.max_colwidth", None):  # Restores the option that a notebook sets.
        for number, source in enumerate(parse_code(Path(f"{name}.ipynb").read_bytes()), 1):
            if source != MEASURING_CELL:
                exec(compile(source, f"{name}, code cell {number}", "exec"), variables)
    plt.close("all")
    assert sorted(path.name for path in project.glob("out/*.html")) == reports
