"""An export keeps the names of the replicas, the ports of the proxy, the mode and the layout of Talos's config."""

from __future__ import annotations

import re
import shutil

import pytest

import meshlab
from meshlab.model import InputError
from meshlab.provision.plan.builder import CannotPlan
from support.chain_designs import EXPOSED, build_pair
from support.exports import export, read_files, read_objects, with_versions

PROXY = {"max-in-flight": 24}


def list_claims(folder):
    """Return the claim of each local volume."""
    volumes = (item for item in read_objects(folder) if item["kind"] == "PersistentVolume")
    return {
        item["metadata"]["name"]: item["spec"]["claimRef"]["name"]
        for item in volumes
        if "claimRef" in item["spec"]
    }


def test_replicas_keep_their_names_in_the_same_folder_and_with_a_stated_base(tmp_path):
    single = meshlab.reference().add_machine("worker-9", like="worker-2")
    export(single, tmp_path / "same")
    single.save(base := tmp_path / "base.yaml")
    before = list_claims(tmp_path / "same")
    double = single.update("ethereum", machines=["worker-9", "worker-2"], replicas=2)
    export(double, tmp_path / "same")
    export(double, tmp_path / "other", "--against", base)
    assert list_claims(tmp_path / "same") == list_claims(tmp_path / "other")
    assert list_claims(tmp_path / "same").items() > before.items()


@pytest.mark.parametrize(
    "edit",
    [
        lambda cluster: cluster.update("ethereum", machines=["worker-5"]),
        lambda cluster: cluster.update("ethereum", machines=["worker-5", "worker-2"]),
        lambda cluster: cluster.update("ethereum", machines=["worker-9", "worker-5"]),
        lambda cluster: cluster.remove("worker-2"),
    ],
    ids=["drop", "reorder", "move", "remove the machine"],
)
def test_an_edit_keeps_the_names_for_an_export_to_an_empty_folder(tmp_path, edit):
    pair = build_pair().add_machine("worker-9", like="worker-2").update("ethereum", replica_names={})
    edit(pair).save(tmp_path / "cluster.yaml")
    export(meshlab.load(tmp_path / "cluster.yaml"), folder := tmp_path / "out")
    before = {"worker-2": "data-ethereum-0-0", "worker-5": "data-ethereum-1-0"}
    for volume, claim in list_claims(folder).items():
        if machine := next((name for name in before if volume.endswith(name) and "ethereum" in volume), ""):
            assert claim == before[machine]
        else:
            assert claim not in before.values()
    assert before["worker-5"] in list_claims(folder).values()


def test_the_name_of_a_removed_replica_goes_to_no_other_machine(tmp_path):
    """It runs until it is retired, however many exports follow."""
    pair = build_pair().add_machine("worker-9", like="worker-2").update("ethereum", replica_names={})
    export(pair, folder := tmp_path / "out")
    export(
        pair.update("ethereum", machines=["worker-5"]), folder, "--approve", "wipe chains/data-ethereum-0-0"
    )
    export(pair.update("ethereum", machines=["worker-9", "worker-5"]), folder)
    assert "data-ethereum-1-0" in list_claims(folder).values()
    assert "data-ethereum-0-0" not in list_claims(folder).values()


@pytest.fixture(scope="module")
def exported_starter(tmp_path_factory):
    export(meshlab.starter(), folder := tmp_path_factory.mktemp("starter") / "out")
    return folder


@pytest.mark.parametrize("name", ["kubernetes.yaml", ".meshlab-base/record.json", ".meshlab-base/spec.yaml"])
@pytest.mark.parametrize("text", ["", "kind: [", "[1]"])
def test_an_unreadable_earlier_export_is_not_overwritten(exported_starter, tmp_path, name, text):
    folder = shutil.copytree(exported_starter, tmp_path / "out")
    (folder / name).write_text(text or "kind: StatefulSet")
    before = read_files(folder)
    with pytest.raises(InputError, match="restore it from Git"):
        export(meshlab.starter(), folder)
    assert read_files(folder) == before


def build_networks():
    cluster = build_pair().update("ethereum", machines=["worker-2"], proxy=PROXY, expose=EXPOSED)
    exposed = EXPOSED | {"node-port": 31000}
    return cluster.add_workload(
        "sepolia", like="ethereum", machines=["worker-5"], chain_network="sepolia", expose=exposed
    )


def list_routes(folder):
    """Return the section and the port that lead to each machine."""
    pattern = r"listen (\S+)\n +bind 127.0.0.1:(\d+)\n.*?\n +server (\S+) "
    sections = re.findall(pattern, (folder / "haproxy.cfg").read_text(), re.DOTALL)
    return {machine: (name, int(port)) for name, port, machine in sections}


def test_a_port_of_the_proxy_never_leads_to_another_network(tmp_path):
    cluster = build_networks()
    export(cluster, folder := tmp_path / "out")
    routes = {"worker-2": ("ethereum", 8545), "worker-5": ("sepolia", 8546)}
    assert list_routes(folder) == routes

    design = cluster.to_dict()
    export(meshlab.load(design | {"workloads": design["workloads"][::-1]}), folder)
    assert list_routes(folder) == routes
    export(cluster.update("ethereum", proxy=None), folder)
    assert list_routes(folder) == {"worker-5": routes["worker-5"]}
    export(cluster.update("ethereum", proxy=None).update("sepolia", proxy=None), folder)
    assert not (folder / "haproxy.cfg").exists()
    export(cluster.update("sepolia", name="testing"), folder)
    assert list_routes(folder) == routes


def test_no_export_touches_the_owners_additions_to_the_proxy(tmp_path):
    cluster = build_networks()
    export(cluster, folder := tmp_path / "out")
    (folder / "haproxy.local.cfg").write_text("mine")
    (folder / "haproxy.cfg").write_text("edited")
    with pytest.raises(InputError, match=r"haproxy\.local\.cfg"):
        export(cluster, folder)

    export(cluster.update("ethereum", proxy={"max-in-flight": 48}), folder, "--overwrite")
    export(cluster.update("ethereum", proxy=None).update("sepolia", proxy=None), folder)
    assert (folder / "haproxy.local.cfg").read_text() == "mine"


def test_an_upgrade_keeps_the_config_layout_that_omni_created_the_cluster_with(tmp_path):
    def has_new_layout():
        return "KubeNetworkConfig" in (folder / "omni-template.yaml").read_text()

    new = build_pair()
    export(with_versions(new, talos="v1.13.9"), folder := tmp_path / "out")
    for _ in range(2):
        export(new, folder)
        assert new.versions.talos in (folder / "omni-template.yaml").read_text() and not has_new_layout()
        assert "configContract" not in (folder / "omni-template.yaml").read_text()
    with pytest.raises(InputError, match="--config-layout"):
        export(new, folder, "--config-layout", "v1.99")
    export(new, folder, "--config-layout", "v1.14")
    export(new, folder)
    assert has_new_layout() and "configContract: v1.14" in (folder / "omni-template.yaml").read_text()


def test_the_mode_is_kept(tmp_path):
    export(meshlab.reference(), folder := tmp_path / "out", "--mode", "direct")
    before = read_files(folder)
    export(meshlab.reference(), folder)
    with pytest.raises(CannotPlan, match="direct to omni"):
        export(meshlab.reference(), folder, "--mode", "omni")
    assert read_files(folder) == before
