"""Talos and Omni support bundles, and the states of their resources."""

import json
import shutil
from pathlib import Path

import pytest
import yaml

from meshlab.base.errors import InputError
from meshlab.importers.snapshot.files import is_snapshot_source, read_snapshot
from meshlab.importers.snapshot.files.talos import resource_record


def dump_resource(kind, identity, spec):
    return yaml.safe_dump({"metadata": {"type": kind, "id": identity}, "spec": spec})


def make_talos_file(kind, identity, spec, folder="10.0.0.1"):
    return {
        f"{folder}/resources/{kind.lower()}.talos.dev.yaml": dump_resource(
            f"{kind}.talos.dev", identity, spec
        )
    }


def make_omni_file(kind, identity, spec):
    kind += ".omni.sidero.dev"
    return {f"omni/resources/{kind}-{identity}.yaml": dump_resource(kind, identity, spec)}


FILES = {
    "kubernetesResources/nodes.yaml": "items:\n- metadata:\n    name: cp-1\n    uid: a\nmetadata: {}\n",
    "kubernetesResources/systemPods.yaml": "items: []\nmetadata: {}\n",
    "10.0.0.1/summary": "Client:\n\tTag:  v1.12.6\nServer:\n\tTag:  v1.13.9\n",
    "10.0.0.1/service-logs/etcd.state": "ID       etcd\nSTATE    Running\nHEALTH   Fail\n",
    "10.0.0.2/controller-runtime.log": "started\n",
    "10.0.0.2/service-logs/controller-runtime.log": "started\n",
    **make_talos_file("Nodenames.kubernetes", "nodename", {"nodename": "cp-1"}),
    **make_talos_file("Members.cluster", "cp-2", {"addresses": ["10.0.0.2"]}),
    **make_talos_file("Infos.cluster", "current", {"clusterName": "lab"}),
    **make_talos_file("MachineTypes.config", "machine-type", "controlplane"),
    **make_talos_file("MachineStatuses.runtime", "machine", {"stage": "running", "status": {"ready": True}}),
    **make_talos_file("Services.v1alpha1", "apid", {"running": True, "healthy": True}),
    **make_talos_file("EtcdMembers.etcd", "local", {"memberID": "0a1b"}),
    **make_talos_file("KubeSpanPeerStatuses.kubespan", "key", {"label": "cp-2", "state": "down"}),
    **make_talos_file("KubeSpanIdentities.kubespan", "local", {"privateKey": "hunter2"}),
}
STATES = {
    ("Node", "", "cp-1"): "unknown",
    ("TalosMachine", "", "cp-1"): "up",
    ("TalosMachine", "", "cp-2"): "unknown",
    ("TalosService", "cp-1", "apid"): "up",
    ("TalosService", "cp-1", "etcd"): "down",
    ("EtcdMember", "", "cp-1"): "down",
    ("KubeSpanPeer", "cp-1", "cp-2"): "down",
}


def write_bundle(folder, files, archive=None):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return Path(shutil.make_archive(str(folder), archive, folder)) if archive else folder


def states(snapshot):
    return {record.key: record.health.state for record in snapshot}


@pytest.mark.parametrize("archive", [None, "zip", "tar", "gztar"])
def test_talos_bundle(tmp_path, archive):
    path = write_bundle(tmp_path / "support", FILES, archive)
    snapshot = read_snapshot(path)
    assert is_snapshot_source(path)
    assert (snapshot.name, snapshot.at, snapshot.source_notes) == ("lab", None, ())
    assert states(snapshot) == STATES
    machine = snapshot.find("TalosMachine", "", "cp-1").status
    assert (machine["version"], machine["role"], machine["address"]) == (
        "1.13.9",
        "control-plane",
        "10.0.0.1",
    )
    assert snapshot.get_records("EtcdMember")[0].status["id"] == "a1b"
    assert {(read.kind, read.scope) for read in snapshot.reads if read.complete} == {
        ("Node", ""),
        ("Pod", "kube-system"),
        *((kind, "cp-1") for kind in ("TalosMachine", "TalosService", "EtcdMember", "KubeSpanPeer")),
    }
    assert "hunter2" not in json.dumps([record.data for record in snapshot])


def test_truncated_zip_is_read_but_may_lack_service_states(tmp_path):
    path = write_bundle(tmp_path / "support", FILES, "zip")
    path.write_bytes(path.read_bytes().partition(b"PK\x01\x02")[0])
    snapshot = read_snapshot(path)
    assert states(snapshot) == STATES
    assert snapshot.source_notes[0].startswith(str(path))
    assert not snapshot.covers("TalosService", "cp-1")


def test_damaged_resource_is_a_failed_read(tmp_path):
    name = "10.0.0.1/resources/machinestatuses.runtime.talos.dev.yaml"
    snapshot = read_snapshot(write_bundle(tmp_path / "support", FILES | {name: FILES[name][:30]}))
    assert name in snapshot.why_unread("TalosMachine", "cp-1")
    assert states(snapshot)["TalosMachine", "", "cp-1"] == "unknown"


def test_disconnected_omni_machine_has_unknown_stage(tmp_path):
    files = {"uuid-a/summary": "Client:\n"}
    for name, connected in (("a", True), ("b", False)):
        files |= make_omni_file("MachineStatuses", f"uuid-{name}", {"connected": connected, "cluster": "lab"})
        files |= make_omni_file("ClusterMachineStatuses", f"uuid-{name}", {"ready": True, "stage": 4})
        files |= make_omni_file("ClusterMachineIdentities", f"uuid-{name}", {"nodename": name})
    snapshot = read_snapshot(write_bundle(tmp_path / "support", files, "zip"))
    assert snapshot.covers("OmniMachine")
    assert states(snapshot) == {
        ("OmniMachine", "", "uuid-a"): "up",
        ("OmniMachine", "", "uuid-b"): "down",
        ("TalosMachine", "", "a"): "up",
        ("TalosMachine", "", "b"): "unknown",
    }


def test_bundles_of_different_clusters_are_not_merged(tmp_path):
    other = write_bundle(tmp_path / "b", make_talos_file("Infos.cluster", "current", {"clusterName": "prod"}))
    with pytest.raises(InputError, match="lab, prod"):
        read_snapshot(write_bundle(tmp_path / "a", FILES), other)


def test_encrypted_bundle_is_explained(tmp_path):
    path = tmp_path / "support.zip.age"
    path.write_bytes(b"age-encryption.org/v1\n\xff")
    assert is_snapshot_source(path)
    with pytest.raises(InputError, match="--no-encryption"):
        read_snapshot(path)


@pytest.mark.parametrize(
    ("kind", "spec", "state"),
    [
        ("Service", {"running": True, "healthy": False, "unknown": True}, "up"),
        ("Service", {"running": True, "healthy": False, "unknown": False}, "down"),
        ("Service", {"running": False, "unknown": True}, "unknown"),
        ("Service", {"running": True}, "unknown"),
        ("MachineStatus", {"stage": "running"}, "unknown"),
        ("MachineStatus", {"stage": "rebooting", "status": {"ready": True}}, "down"),
        ("KubeSpanPeerStatus", {"state": "unknown", "lastHandshakeTime": "2025-12-31T23:59:00Z"}, "unknown"),
        ("KubeSpanPeerStatus", {"state": "unknown", "lastHandshakeTime": "2025-12-31T23:50:00Z"}, "down"),
        ("KubeSpanPeerStatus", {"state": "unknown", "lastHandshakeTime": "0001-01-01T00:00:00Z"}, "unknown"),
    ],
)
def test_resource_state(kind, spec, state):
    assert resource_record(kind, "a", spec, "file", node="n1", updated=1767225600).health.state == state
