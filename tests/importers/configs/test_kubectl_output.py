"""Import of nodes and workloads from kubectl output."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fakes.amber import make_node, make_pod, render_cluster_objects, render_object_list
from meshlab.importers import import_design
from meshlab.importers.configs.kubectl import Kubectl
from meshlab.importers.configs.kubernetes.objects import parse_quantity
from meshlab.importers.partial_spec import PartialSpec
from meshlab.model import InputError
from meshlab.model import components as c
from meshlab.model.constraints import RequestRule


@pytest.fixture(scope="module")
def running_spec() -> PartialSpec:
    return read(render_cluster_objects())


def read(text: str) -> PartialSpec:
    assert Kubectl().recognises("k.json", text)
    return Kubectl().read(text, "k.json", {})


def test_nodes_are_machines_with_roles_sizes_and_places(running_spec: PartialSpec) -> None:
    machines = {m.name: m for m in running_spec.find_all(c.Machine)}

    first = machines["ip-10-30-1-11.eu-central-1.compute.internal"]
    assert (first.get("role"), first.get("zone"), first.ids["instance"]) == (
        "control-plane",
        "eu-central-1a",
        "i-0",
    )
    assert (first.get("cores"), first.get("memory")) == (2, 7936 * 2.0**20)
    assert machines["hall-1"].get("site") == "hall"
    assert {site.name: site.get("place") for site in running_spec.find_all(c.Site)}["hall"] == "datacentre"


def test_versions_cni_and_ranges_are_those_that_run(running_spec: PartialSpec) -> None:
    assert running_spec.versions == {"kubernetes": "v1.36.1", "talos": "v1.13.2", "cni": "cilium"}
    assert running_spec.networks == {"pods": "10.80.0.0/16"}
    assert running_spec.settings == {"allow_scheduling": False}


def test_known_software_gets_workload_profiles(running_spec: PartialSpec) -> None:
    geth, vault = running_spec.find_all(c.Workload)
    (shop,) = (
        application for application in running_spec.find_all(c.Application) if application.name == "shop"
    )

    assert (vault.name, vault.get("role"), vault.get("replicas")) == ("vault-server", "vault", 3)
    assert (geth.get("role"), geth.get("machines"), geth.get("storage")) == (
        "ethereum",
        ("hall-1",),
        3 * 2.0**40,
    )
    assert shop.fields == {
        "object": "StatefulSet/shop",
        "request_rules": (RequestRule("no-patch", "its pod template was not read"),),
        "namespace": "kube-system",
        "controller": "statefulset",
        "image": "example.org/shop:1",
        "replicas": 2,
        "machines": ("hall-1", "hall-2"),
        "cores": 2.0,
        "memory": 4 * 2.0**30,
    }


def test_a_local_volume_does_not_invent_a_disk(running_spec: PartialSpec) -> None:
    hall = next(m for m in running_spec.find_all(c.Machine) if m.name == "hall-1")

    assert [disk.system for disk in hall.get("disks")] == [True]
    assert hall.gaps[0].startswith("disks:")


def test_single_namespace_export_gets_gap() -> None:
    shop_pod = make_pod("shop-1", "ReplicaSet/shop-5d8", "a", "shop:1")
    shop_pod["metadata"] |= {"namespace": "shop", "labels": {"pod-template-hash": "5d8"}}
    spec = read(render_object_list(make_node("a", "10.0.0.1", {}), shop_pod))

    assert [app.name for app in spec.find_all(c.Application)] == ["shop"]
    assert any(gap.startswith("workloads:") and "shop" in gap for gap in spec.gaps)


def test_a_single_object_is_read_as_well() -> None:
    text = json.dumps({"apiVersion": "v1", **make_node("a", "10.0.0.1", {})})

    assert [m.name for m in read(text).find_all(c.Machine)] == ["a"]


def test_list_without_nodes_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "k.json").write_text(render_object_list({"kind": "Service", "metadata": {"name": "x"}}))
    with pytest.raises(InputError, match="no machines"):
        import_design(tmp_path / "k.json")


@pytest.mark.parametrize(("text", "value"), [("500m", 0.5), ("16Gi", 2.0**34), ("2", 2.0), ("1e3", 1e3)])
def test_quantities_are_read_as_kubernetes_writes_them(text: str, value: float) -> None:
    assert parse_quantity(text) == value


def test_concatenated_lists_are_merged() -> None:
    nodes = json.dumps(
        {"kind": "NodeList", "apiVersion": "v1", "items": [make_node("a", "10.0.0.1", {})]}, indent=4
    )
    events = json.dumps({"kind": "EventList", "apiVersion": "v1", "items": []}, indent=4)

    assert [
        m.name for m in read(f"{nodes}\n{events}\n==== START logs ====\nhello\n").find_all(c.Machine)
    ] == ["a"]


def test_kubespan_is_not_assumed_where_no_machine_runs_talos() -> None:
    other = make_node("a", "10.0.0.1", {})
    other["status"]["nodeInfo"]["osImage"] = "Ubuntu 24.04.1 LTS"

    assert read(render_object_list(other)).absent == {c.Overlay, c.Discovery}
    assert not read(render_object_list(other, make_node("b", "10.0.0.2", {}))).absent
