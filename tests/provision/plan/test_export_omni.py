"""An export for Omni encrypts what an apply would, and its commands respect Omni's limits."""

from __future__ import annotations

import os
import subprocess
import tarfile
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

import meshlab
from fakes.omni_site import with_machine_class
from meshlab.live import yaml_text
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.script import SCRIPT_FILE, render_script
from meshlab.provision.plan.builder import CannotPlan, Mode
from meshlab.provision.systems.chains.running import DeployedChains
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.omni.exporting import OMNI_TEMPLATE_FILE
from meshlab.provision.systems.operations import create_operation
from support import needs

RELEASED = Path(__file__).parents[2] / "compat" / "data" / "2e8c3655"
KMS_URL = "https://omni.example:8090"
OMNICTL = f"""#!/bin/sh
echo "$*" >> calls
case "$*" in
  "jointoken omni-endpoint") echo "{KMS_URL}?jointoken=canary" ;;
  "get redactedclustermachineconfigs"*) cat configs ;;
  "get clusters "*) echo "$CLUSTER" ;;
  "cluster template diff"*) exit "$DIFF_STATUS" ;;
  "cluster template sync"* | apply*) for file; do :; done; cp "$file" "sent-${{file##*/}}" ;;
esac
"""
"""A stand-in that prints what omnictl 1.15.2 does. The real one is published only as a download."""


def load_encrypted() -> Topology:
    return meshlab.load(RELEASED / "cluster.yaml").update("omni", disk_encryption=True).topology


def export_steps(topology: Topology, mode: Mode = "omni", earlier: Mapping[str, str] | None = None) -> Export:
    plan = plan_bringup(topology, Target.live(), mode, compare_live=False, exported=DeployedChains())
    export = Export(topology, plan, earlier_files=earlier or {})
    for step in plan:
        if step.intent == "ensure":
            create_operation(step).export(export)
    return export


def run_sync(export: Export, folder: Path, diff_status: int = 0, configs: str = "") -> list[str]:
    """Run the commands of a change, and return the calls of omnictl. Omni has the machine `configs`."""
    script = render_script(export, objects=(), templates=(), monitored=None)
    for name, text in {**export.files, SCRIPT_FILE: script, "omnictl": OMNICTL, "configs": configs}.items():
        (folder / name).write_text(text)
    (folder / "omnictl").chmod(0o755)
    variables = {
        "PATH": f"{folder}:{os.environ['PATH']}",
        "CLUSTER": export.plan.cluster,
        "DIFF_STATUS": str(diff_status),
    }
    subprocess.run(["sh", "-c", "\n".join(export.change_commands)], cwd=folder, env=variables, check=True)
    return (folder / "calls").read_text().splitlines()


def list_volumes(texts: list[str]) -> list[tuple[str, dict[str, Any]]]:
    """Return the hostname and the document of each user volume in a template or its machine classes."""
    volumes = []
    for item in (item for text in texts for item in yaml_text.load_all(text)):
        patches = [patch["inline"] for patch in item.get("patches", ())]
        patches.append(item.get("spec", {}).get("data", ""))
        documents = [document for patch in patches for document in yaml_text.load_all(patch)]
        hostnames = [document["hostname"] for document in documents if "hostname" in document]
        volumes += [(hostnames[0], item) for item in documents if item.get("kind") == "UserVolumeConfig"]
    return volumes


@pytest.mark.parametrize("has_class", [False, True])
def test_every_synced_volume_has_a_key_in_omnis_kms(has_class: bool, tmp_path: Path) -> None:
    export = export_steps(with_machine_class(load_encrypted()) if has_class else load_encrypted())
    run_sync(export, tmp_path)
    sent = [path.read_text() for path in tmp_path.glob("sent-*")]
    encryption = {"provider": "luks2", "keys": [{"slot": 0, "kms": {"endpoint": KMS_URL}}]}
    assert [volume.get("encryption") for _, volume in list_volumes(sent)] == [encryption] * 15
    assert export.unencrypted_volumes == []
    assert {name: (tmp_path / name).read_text() for name in export.files} == export.files


@pytest.mark.long
def test_talosctl_accepts_the_encrypted_volumes(tmp_path: Path) -> None:
    talosctl = needs.require_program("talosctl")
    run_sync(export_steps(load_encrypted()), tmp_path)
    volumes = list_volumes([(tmp_path / "omni-template.local.yaml").read_text()])
    (tmp_path / "patch.yaml").write_text(
        yaml_text.dump_all({item["name"]: item for _, item in volumes}.values())
    )
    generate = "gen config lab https://10.0.0.1:6443 -t worker -o worker.yaml --config-patch @patch.yaml"
    for command in (generate, "validate --mode metal --config worker.yaml"):
        subprocess.run([talosctl, *command.split()], cwd=tmp_path, check=True)
    assert (tmp_path / "worker.yaml").read_text().count(KMS_URL) == 6


def read_released_template() -> str:
    with tarfile.open(RELEASED / "export.tar.gz") as archive:
        return archive.extractfile(f"omni/{OMNI_TEMPLATE_FILE}").read().decode()


def join_patches(template: str) -> str:
    """Return what a template adds to the configs of its machines."""
    return "".join(
        patch["inline"] for item in yaml_text.load_all(template) for patch in item.get("patches", ())
    )


@pytest.mark.parametrize("has_class", [False, True])
def test_a_new_folder_gives_no_key_to_an_existing_volume(has_class: bool, tmp_path: Path, capfd) -> None:
    export = export_steps(with_machine_class(load_encrypted()) if has_class else load_encrypted())
    (tmp_path / "omni-template.local.yaml").write_text("kms: from an earlier sync")
    with pytest.raises(subprocess.CalledProcessError):
        run_sync(export, tmp_path, configs=join_patches(read_released_template()))
    assert capfd.readouterr().err.count("is not encrypted") == 15
    assert not any("kms:" in copy.read_text() for copy in tmp_path.glob("*.local.yaml"))


def test_a_new_folder_syncs_a_cluster_whose_volumes_have_keys(tmp_path: Path) -> None:
    export = export_steps(load_encrypted())
    calls = run_sync(export, tmp_path, configs=join_patches(export.files[OMNI_TEMPLATE_FILE]))
    assert any(call.startswith("cluster template sync") for call in calls)


def test_an_earlier_folder_takes_no_key_from_an_existing_volume(tmp_path: Path, capfd) -> None:
    running = export_steps(load_encrypted()).files[OMNI_TEMPLATE_FILE]
    export = export_steps(load_encrypted(), earlier={OMNI_TEMPLATE_FILE: read_released_template()})
    with pytest.raises(subprocess.CalledProcessError):
        run_sync(export, tmp_path, configs=join_patches(running))
    assert capfd.readouterr().err.count("is encrypted") == 15


def test_only_new_volumes_are_encrypted_after_an_export_of_0_7_0(tmp_path: Path) -> None:
    """Talos would fail to open the others at the next boot."""
    released = read_released_template()
    existing = {(host, volume["name"]) for host, volume in list_volumes([released])}
    files = {OMNI_TEMPLATE_FILE: released.replace("\nname: worker-1\n", "\nname: 4c4c4544-0042\n")}
    grown = meshlab.load(load_encrypted()).add_machine("worker-7", like="worker-6", address="10.42.0.17")
    grown = grown.update("tron", replicas=3, machines=["worker-3", "worker-6", "worker-7"])
    for _ in range(2):
        export = export_steps(grown.topology, earlier=files)
        files = export.files
        volumes = list_volumes([files[OMNI_TEMPLATE_FILE]])
        assert [host for host, volume in volumes if "encryption" in volume] == ["worker-7"]
        assert set(export.unencrypted_volumes) == existing
    calls = run_sync(export, tmp_path, configs=join_patches(released))
    assert any(call.startswith("cluster template sync") for call in calls)


def test_an_unreadable_earlier_template_is_refused() -> None:
    with pytest.raises(CannotPlan, match="unknown which volumes are encrypted"):
        export_steps(load_encrypted(), earlier={OMNI_TEMPLATE_FILE: "kind: [Machine"})


@pytest.mark.parametrize(("first_version", "has_documents"), [("v1.13.9", False), ("v1.14.1", True)])
def test_the_template_has_the_layout_of_the_first_talos_version(
    first_version: str, has_documents: bool
) -> None:
    topology = load_encrypted()
    plan = plan_bringup(topology, Target.live(), "omni", compare_live=False, created_with=first_version)
    export = Export(topology, plan)
    create_operation(plan["omni/cluster"]).export(export)
    assert ("kind: KubeNetworkConfig" in export.files[OMNI_TEMPLATE_FILE]) == has_documents


def test_direct_mode_refuses_omnis_encryption() -> None:
    with pytest.raises(CannotPlan, match="--mode omni"):
        plan_bringup(load_encrypted(), Target.live(), "direct", compare_live=False)


def test_a_failed_diff_stops_the_sync(cluster: Topology, tmp_path: Path) -> None:
    with pytest.raises(subprocess.CalledProcessError):
        run_sync(export_steps(cluster), tmp_path, diff_status=1)
    assert (tmp_path / "calls").read_text().splitlines()[-1].startswith("cluster template diff")


def test_the_join_token_has_a_name_that_omni_accepts(cluster: Topology) -> None:
    commands = export_steps(replace(cluster, name="production-us-east-1")).commands
    (name,) = (command.split()[3] for command in commands if "jointoken create" in command)
    assert name == "production-us-ea"
