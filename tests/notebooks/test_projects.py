"""The notebooks of one project run on whatever cluster its spec has today."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

import pytest
from notebook_code import read_code, run_cells, run_code

import meshlab
from meshlab.api.result import NotApplicable
from meshlab.api.scaffold import init_project
from meshlab.model.spec import data_file

TALCONFIG = """\
clusterName: home
nodes:
  - {hostname: a, ipAddress: 10.0.0.1, controlPlane: true}
  - {hostname: b, ipAddress: 10.0.0.2, controlPlane: true}
  - {hostname: c, ipAddress: 10.0.0.3, controlPlane: true}
"""


def run_first_five(project: Path, cluster: meshlab.Cluster) -> dict[str, list[Any]]:
    """Save a cluster into the project, and return what each of its notebooks 01 to 05 shows."""
    spec = cluster.save(project / "cluster.yaml")
    content = spec.read_bytes()
    shown = {}
    for number in ("01", "02", "03", "04", "05"):
        variables, shown[number] = run_cells(project, read_code(project, number))
        assert variables["cluster"] == cluster
        assert all(map(repr, shown[number]))
    assert spec.read_bytes() == content
    return shown


def build_two_clients(project: Path) -> meshlab.Cluster:
    """Return the two racks of notebook 01 without Tron, and with other clients in the second rack."""
    cells = [cell for cell in read_code(project, "01") if "racks" in cell]
    racks = run_code(project, ["import meshlab", *cells])["mine"].remove("tron", "tron-fra", "tron-ams")
    return racks.update("ethereum", machines=["eth-fra"]).add_workload(
        "reth", like="ethereum", machines=["eth-ams"], client="reth", consensus_client="lodestar"
    )


@pytest.mark.long
def test_the_notebooks_answer_for_each_cluster_that_is_saved_into_the_project(tmp_path: Path) -> None:
    (talconfig := tmp_path / "talconfig.yaml").write_text(TALCONFIG)
    project = init_project(tmp_path / "project", "hardened").directory

    single = meshlab.new_cluster("lab", workers=1).add_workload("eth", role="ethereum", machines="worker-1")
    shown = run_first_five(project, single)
    assert ("eth", "worker-1") in shown["02"][0].to_frame().index
    assert not any(isinstance(output, NotApplicable) for output in shown["04"])

    shown = run_first_five(project, build_two_clients(project))
    dependencies, cuts, _, latency, _ = shown["02"]
    assert dependencies.to_frame().empty
    assert cuts.to_frame()["size"].to_dict() == {"ethereum": 2}
    assert list(latency.to_frame().loc["ethereum"].index) == ["europe", "america"]

    shown = run_first_five(project, meshlab.import_design(talconfig))
    dependencies, cuts, _, latency, _ = shown["02"]
    for output in (dependencies, cuts, latency, *shown["04"]):
        assert output.to_frame().empty and len(repr(output).splitlines()) == 1


def test_every_project_gets_the_same_notebooks(tmp_path: Path) -> None:
    notebooks = []
    for design in ("starter", "hardened"):
        files = init_project(tmp_path / design, design).directory.glob("notebooks/*")
        notebooks.append({file.name: file.read_text(encoding="utf-8") for file in files})
    assert notebooks[0] == notebooks[1]


@pytest.mark.long
def test_the_post_mortem_runs_for_a_cluster_without_chains(tmp_path: Path) -> None:
    init_project(tmp_path, "starter")
    run_code(tmp_path, read_code(tmp_path, "08"))
    pages = {file.name for file in tmp_path.glob("out/*.html")}
    assert pages == {"post-mortem.html"}


def test_the_post_mortem_reads_the_evidence_that_the_project_names(tmp_path: Path) -> None:
    project = init_project(tmp_path / "project").directory
    shutil.copytree(data_file("examples") / "lost-site", tmp_path / "bundle")
    (project / "evidence.txt").write_text("../bundle\n")
    incident = meshlab.load_incident(cluster=meshlab.load(project / "cluster.yaml"))
    assert any(name.endswith("alerts.json") for name in incident.files().index)


def plan_upgrade(project: Path) -> dict[str, Any]:
    """Run the cell of notebook 07 that plans the upgrade, on the unbound cluster."""
    [cell] = (cell for cell in read_code(project, "07") if "plan = " in cell)
    return run_code(project, ["import meshlab; live = cluster = meshlab.load()", cell])


@pytest.mark.long
def test_only_a_workload_that_runs_the_old_image_is_upgraded(tmp_path: Path) -> None:
    init_project(tmp_path, "hardened")
    variables = plan_upgrade(tmp_path)
    bundled = meshlab.load("hardened")
    assert variables["cluster"]["tron"].image != variables["live"]["tron"].image == bundled["tron"].image
    variables["cluster"].remove("tron").save()
    variables = plan_upgrade(tmp_path)
    assert variables["live"] == variables["cluster"]
