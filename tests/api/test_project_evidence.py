"""Without a source, `load_incident` reads the newest evidence in the project."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

import meshlab
from meshlab.api.incidents.loading import find_project_evidence
from meshlab.model.spec import data_file

EXAMPLE = data_file("examples") / "lost-site"


@pytest.fixture
def cluster(tmp_path: Path) -> meshlab.Cluster:
    return meshlab.load(meshlab.load("hardened").save(tmp_path / "cluster.yaml"))


def write_at(file: Path, time: int) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.touch()
    for path in (file, file.parent):
        os.utime(path, (time, time))


def test_a_project_without_evidence_gets_an_example_that_says_so(
    cluster: meshlab.Cluster, tmp_path: Path
) -> None:
    write_at(tmp_path / "logs/.gitkeep", 1)
    assert find_project_evidence(cluster).path == EXAMPLE
    assert find_project_evidence(cluster).cluster["ethereum"].requests_per_second
    incident = meshlab.load_incident(cluster=cluster).with_cause(1)
    assert "synthetic" in repr(incident).splitlines()[0]
    assert "synthetic" in incident._repr_html_().partition("</p>")[0]


def test_the_newest_evidence_is_chosen(cluster: meshlab.Cluster, tmp_path: Path) -> None:
    write_at(tmp_path / "snapshot.zip", 1)
    assert find_project_evidence(cluster)[:2] == (tmp_path / "snapshot.zip", cluster)
    write_at(tmp_path / "out/drill-9/incident.json", 2)
    write_at(tmp_path / "out/drill-10/incident.json", 3)
    assert find_project_evidence(cluster)[:2] == (tmp_path / "out/drill-10", None)
    write_at(tmp_path / "logs/etcd.log", 4)
    evidence = find_project_evidence(cluster)
    assert evidence.path == tmp_path / "logs" and "out/drill-10" in evidence.note


def test_logs_are_read_with_the_project_cluster(cluster: meshlab.Cluster, tmp_path: Path) -> None:
    shutil.copytree(EXAMPLE, tmp_path / "logs")
    incident = meshlab.load_incident(cluster=cluster.update("worker-2", cores=24))
    assert incident.topology["worker-2"].cores == 24


def test_a_source_is_needed_outside_a_project() -> None:
    for cluster in (None, meshlab.new_cluster("lab")):
        with pytest.raises(meshlab.InputError, match="source"):
            meshlab.load_incident(cluster=cluster)
