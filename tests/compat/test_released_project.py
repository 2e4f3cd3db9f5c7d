"""A project that a release's `meshlab init` wrote still opens, and the code of its offline notebooks runs."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path

import pandas as pd
import pytest

import meshlab
from meshlab.simulate import load_scenario

RECORDS = sorted((Path(__file__).parent / "data").glob("*/project.tar.gz"))


@pytest.fixture(params=RECORDS, ids=lambda path: path.parent.name)
def project(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    with tarfile.open(request.param) as tar:
        tar.extraction_filter = getattr(tarfile, "data_filter", None)  # added in Python 3.11.4
        tar.extractall(tmp_path)
    return tmp_path


def test_the_spec_and_scenarios_load(project: Path) -> None:
    topology = meshlab.load(project / "cluster.yaml").topology
    scenarios = [load_scenario(path, topology) for path in project.glob("scenarios/*.yaml")]
    assert scenarios and all(scenario.faults for scenario in scenarios)


@pytest.mark.long
@pytest.mark.filterwarnings("ignore:meshlab.* is deprecated:DeprecationWarning")
@pytest.mark.parametrize(
    ("name", "reports"),
    [
        ("01-capacity-planning", ["decision.html"]),
        ("03-incident-post-mortem", ["post-mortem.html"]),
        ("04-model-validation", []),
    ],
)
def test_an_offline_notebook_runs(project: Path, name: str, reports: list[str], monkeypatch) -> None:
    """The cells run in this process, which saves starting a kernel and rendering their results."""
    monkeypatch.chdir(project / "notebooks")
    cells = json.loads(Path(f"{name}.ipynb").read_text())["cells"]
    variables: dict[str, object] = {}
    with pd.option_context("display.max_colwidth", None):  # Restores the option that a notebook sets.
        for number, cell in enumerate(cells, 1):
            source = "".join(cell["source"])
            # `measure` starts real etcd servers, so it is not offline.
            if cell["cell_type"] == "code" and source != "await accuracy.measure()":
                exec(compile(source, f"{name}, cell {number}", "exec"), variables)
    assert [path.name for path in project.glob("out/*.html")] == reports
