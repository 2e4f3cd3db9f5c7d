"""A GitOps repository is imported from its root."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from meshlab.importers import import_design
from meshlab.model import InputError, Topology
from meshlab.model.assumptions.scope import compute_scope

FLUX = "kustomize.toolkit.fluxcd.io/v1"
TALCONFIG = "clusterName: lab\nnodes:\n- {hostname: a, ipAddress: 10.0.0.5, controlPlane: true}\n"


def manifest(version: str, kind: str, **spec: Any) -> str:
    return yaml.safe_dump({"apiVersion": version, "kind": kind, "metadata": {"name": "db"}, "spec": spec})


DATABASE = manifest("apps/v1", "StatefulSet", template={"spec": {"containers": [{"image": "db"}]}})
REPOSITORY = {
    "talos/talconfig.yaml": TALCONFIG,
    "apps/a/app/db.yaml": DATABASE,
    "apps/b/app/db.yaml": DATABASE,
}


def import_repository(root: Path, files: dict[str, str]) -> Topology:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return import_design(root).topology


@pytest.mark.parametrize(
    ("files", "namespaces", "complete"),
    [
        ({}, ["a", "b"], True),
        (
            {
                "apps/a/app/kustomization.yaml": "namespace: inner\nresources: [db.yaml]",
                "apps/a/kustomization.yaml": "namespace: outer\nresources: [./app]",
            },
            ["outer", "default"],
            True,
        ),
        (
            {"apps/ks.yaml": manifest(FLUX, "Kustomization", path="./apps/a", targetNamespace="x")},
            ["x", "default"],
            True,
        ),
        (
            {"apps/ks.yaml": manifest(FLUX, "Kustomization", path="./apps/a", patches=[{"patch": "x"}])},
            ["a", "b"],
            False,
        ),
        (
            {
                "argo.yaml": manifest(
                    "argoproj.io/v1alpha1",
                    "Application",
                    source={"path": "apps/a/app"},
                    destination={"namespace": "x"},
                )
            },
            ["x", "default"],
            False,
        ),
        (
            {"apps/b/app/kustomization.yaml": "resources: [../../a/app]\npatches: [{path: db.yaml}]"},
            ["default"],
            False,
        ),
        ({"kustomization.yaml": "resources: [., 'https://example.org/all.yaml']"}, ["a", "b"], False),
        ({"apps/broken.yaml": "apiVersion: apps/v1\nkind: Deployment\nspec: ["}, ["a", "b"], False),
    ],
)
def test_duplicate_names_get_separate_namespaces(
    tmp_path: Path, files: dict[str, str], namespaces: list[str], complete: bool
) -> None:
    topology = import_repository(tmp_path, REPOSITORY | files)

    assert topology.name == "lab"
    assert [application.namespace for application in topology.applications] == namespaces
    assert compute_scope(topology).to_dict()["complete"] is complete


def test_helm_releases_are_counted(tmp_path: Path) -> None:
    releases = {
        f"{name}/release.yaml": manifest("helm.toolkit.fluxcd.io/v2", "HelmRelease") for name in "abc"
    }
    (missing,) = compute_scope(import_repository(tmp_path, {"talconfig.yaml": TALCONFIG, **releases})).missing

    assert "3 HelmReleases" in missing
    assert "--from-cluster" in missing


def test_one_of_several_clusters_must_be_chosen(tmp_path: Path) -> None:
    template = "kind: Cluster\nname: edge\n---\nkind: ControlPlane\nmachineClass: {name: small, size: 3}\n"
    with pytest.raises(InputError, match=r"edge \(omni/edge.yaml\), lab \(talos/talconfig.yaml\)"):
        import_repository(tmp_path, REPOSITORY | {"omni/edge.yaml": template})

    assert import_design(tmp_path / "omni/edge.yaml", tmp_path).topology.name == "edge"


@pytest.mark.parametrize(
    "text",
    [
        "apiVersion: v1\nkind: Config\ncontexts:\n- name: a\nusers:\n- user: {token: hunter2}\n",
        '{"kind": "Config", "apiVersion": "v1", "current-context": "a", "users": [{"token": "hunter2"}]}',
    ],
)
def test_a_kubeconfig_points_to_the_running_cluster(tmp_path: Path, text: str) -> None:
    (tmp_path / "config").write_text(text)
    with pytest.raises(InputError, match="--from-cluster") as caught:
        import_design(tmp_path / "config")

    assert "hunter2" not in str(caught.value)


def test_control_plane_only_inventory_is_schedulable(tmp_path: Path) -> None:
    (tmp_path / "nodes.csv").write_text("name,role,cpu,ram\na,control-plane,8,32GiB\n")
    result = import_design(tmp_path / "nodes.csv")

    assert result.topology.settings.allow_scheduling
    assert "allow-scheduling" in {gap.field for gap in result.gaps}
    assert not import_repository(tmp_path, REPOSITORY).settings.allow_scheduling
