"""An export's `sync` gives Omni's machines a change one at a time, whatever exports came before it."""

from __future__ import annotations

from functools import cache
from pathlib import Path

import pytest

import meshlab
from fakes.omni_site import with_machine_class
from fakes.omnictl import OmniCluster, fill_in_uuids
from meshlab.live.target import Target
from meshlab.model import Topology
from support.exports import accept_no_backups, export_files

SYNC = "sh operate.sh sync"
CONTROL_PLANE, WORKERS = ["master-1", "master-2", "master-3"], ["worker-3", "worker-6"]
PATCHES = [{"machine": {"sysctls": {"vm.swappiness": "10"}}}]


@cache
def build_design(change: str = "", talos: str = "v1.14.9") -> Topology:
    """Return `hardened` with only Tron and Vault, after a change."""
    cluster = meshlab.load("hardened")
    for name in ("solana", "ethereum", "worker-1", "worker-2", "worker-4", "worker-5"):
        cluster = cluster.remove(name)
    spec = cluster.to_dict()
    spec["versions"]["talos"] = talos
    match change:
        case "patch":
            spec["patches"] = PATCHES
        case "one worker":
            spec["machines"][-1]["patches"] = PATCHES
        case "shared":
            spec["networks"]["time-servers"] = ["10.42.0.1"]
        case "no policies":
            spec["versions"]["flannel-policies"] = False
    topology = meshlab.load(spec).topology
    return accept_no_backups(with_machine_class(topology) if change == "class" else topology)


@cache
def export(topology: Topology) -> dict[str, str]:
    return export_files(topology, Target.live())


def start(topology: Topology, **state) -> OmniCluster:
    return OmniCluster(topology, fill_in_uuids(export(topology)["omni-template.yaml"], topology), **state)


def write_copies(topology: Topology, tmp_path: Path) -> Path:
    (folder := tmp_path / "export").mkdir(exist_ok=True)
    for name, text in export(topology).items():
        if name == "operate.sh" or name.startswith("omni-"):
            (folder / name).write_text(text)
            (folder / name.replace(".yaml", ".local.yaml")).write_text(fill_in_uuids(text, topology))
    return folder


def list_turns(omni: OmniCluster) -> list[str]:
    """Return the machines that changed, and check that each waited until the others had recovered."""
    assert [recovering for _, recovering in omni.changes] == [set()] * len(omni.changes)
    return [name for name, _ in omni.changes]


@pytest.mark.parametrize(
    ("change", "turns"), [("", []), ("one worker", ["worker-6"]), ("patch", CONTROL_PLANE + WORKERS)]
)
def test_each_machine_waits_for_the_pods_of_the_last(change, turns, tmp_path):
    omni = start(build_design())
    result = omni.run(write_copies(build_design(change), tmp_path), SYNC)
    assert result.returncode == 0, result.stderr
    assert list_turns(omni) == turns
    assert omni.resources == start(build_design(change)).resources and not omni.locks
    assert bool(omni.tick) == bool(turns)


@pytest.mark.parametrize(("ticks", "changed"), [(5, 1), pytest.param(45, 4, marks=pytest.mark.nightly)])
def test_an_interrupted_sync_releases_nobody_and_resumes(ticks, changed, tmp_path):
    omni, folder = start(build_design()), write_copies(build_design("patch"), tmp_path)
    assert omni.run(folder, SYNC, ticks).returncode != 0
    assert len(omni.changes) == changed
    assert "--resume" in omni.run(folder, SYNC).stderr and len(omni.changes) == changed
    assert omni.run(folder, f"{SYNC} --resume").returncode == 0
    assert list_turns(omni) == CONTROL_PLANE + WORKERS and not omni.locks


@pytest.mark.nightly
def test_a_machine_in_trouble_goes_first_and_the_last_replica_waits_for_it(tmp_path):
    omni = start(build_design("patch"))
    omni.broken.add("worker-6")
    assert omni.run(write_copies(build_design(), tmp_path), SYNC, ticks=70).returncode != 0
    assert list_turns(omni) == ["worker-6", *CONTROL_PLANE] and omni.locks == {"worker-3"}


@pytest.mark.parametrize("state", [{"locks": {"worker-3"}}, {"is_locked": True}])
def test_a_users_lock_stops_the_sync(state, tmp_path):
    omni = start(build_design(), **state)
    result = omni.run(write_copies(build_design("one worker"), tmp_path), SYNC)
    assert result.returncode == 1 and " unlock " in result.stderr
    assert omni.synced == start(build_design()).synced and omni.locks == state.get("locks", set())


def test_a_setting_of_all_control_plane_nodes_needs_consent(tmp_path):
    omni, folder = start(build_design()), write_copies(build_design("shared"), tmp_path)
    assert "--allow-outage" in omni.run(folder, SYNC).stderr
    assert omni.synced == start(build_design()).synced and not omni.locks
    assert omni.run(folder, f"{SYNC} --allow-outage").returncode == 0
    assert [(name, others - set(CONTROL_PLANE)) for name, others in omni.changes[3:]] == [
        (name, set()) for name in WORKERS
    ]


@pytest.mark.parametrize("talos", ["v1.13.9", pytest.param("v1.14.9", marks=pytest.mark.nightly)])
def test_flannels_policies_need_no_consent(talos, tmp_path):
    """They reach no machine before the manifest sync, and every cluster of 0.7.0 gets them."""
    omni, design = start(build_design("no policies", talos)), build_design("", talos)
    result = omni.run(write_copies(design, tmp_path), SYNC)
    assert result.returncode == 0, result.stderr
    assert omni.resources == start(design).resources


@pytest.mark.nightly
def test_the_workers_take_turns_in_an_upgrade(tmp_path):
    omni = start(build_design("", "v1.14.7"))
    assert omni.run(write_copies(build_design(), tmp_path), SYNC).returncode == 0
    assert omni.changes[3:] == [(name, set()) for name in WORKERS]


def test_the_members_of_a_class_are_locked_until_their_turns(tmp_path):
    design = build_design("class")
    omni = start(design)
    omni.run(write_copies(design, tmp_path), SYNC, ticks=1)
    assert omni.locks == set(WORKERS)


@pytest.mark.parametrize(("change", "is_created"), [("", True), ("no policies", False)])
def test_a_new_cluster_needs_its_safeguards_but_no_kubectl(change, is_created, tmp_path):
    omni = OmniCluster(build_design(change))
    result = omni.run(write_copies(build_design(change), tmp_path), SYNC)
    assert bool(omni.synced) == is_created == ("pods-reach-all-pods" not in result.stderr)
