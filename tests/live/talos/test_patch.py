"""Patches give the result of ``talosctl machineconfig patch``, and keep the meaning of their values."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from fakes.fake_operations import make_fast_target
from fakes.talos_site import COMMON_KUBERNETES_VERSION, require_talosctl_minor, shared_bundle
from meshlab.live import yaml_text
from meshlab.live.talos.config_view import ConfigView
from meshlab.live.talos.machine_config import generate_machine_config
from meshlab.live.talos.patch import PatchError, apply_patches
from meshlab.live.talos.settings import ClusterSettings, NodeSettings
from meshlab.model.spec import data_file, load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.configuration import ApplyConfiguration
from support.clock import WAIT_TIMEOUT_S
from support.needs import find_program

PATCH_SETS = yaml_text.load((Path(__file__).parents[2] / "data/talos-patch-sets.yaml").read_text())


def generate(*patches: str, talos: str = "v1.13.9") -> str:
    cluster = ClusterSettings("lab", "https://10.0.0.1:6443", talos, COMMON_KUBERNETES_VERSION)
    node = NodeSettings("controlplane", "node-1", "/dev/sda")
    return generate_machine_config(shared_bundle(), cluster, node, patches).reveal()


def run_talosctl(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    command = [find_program("talosctl"), *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=WAIT_TIMEOUT_S, check=False)


def patch_with_talosctl(config: Path, patches: list[str]) -> subprocess.CompletedProcess[str]:
    return run_talosctl("machineconfig", "patch", config, *(f"--patch={patch}" for patch in patches))


@pytest.fixture
def talos() -> str:
    return "v{}.{}.6".format(*require_talosctl_minor())


@pytest.mark.long
@pytest.mark.parametrize("name", PATCH_SETS["valid"])
def test_result_equals_that_of_talosctl(name: str, talos: str, tmp_path: Path) -> None:
    patches = PATCH_SETS["valid"][name]
    base, ours = tmp_path / "base.yaml", tmp_path / "ours.yaml"
    base.write_text(generate(talos=talos))
    ours.write_text(generate(*patches, talos=talos))

    expected = patch_with_talosctl(base, patches)
    reformatted = patch_with_talosctl(
        ours, ["debug: false"]
    )  # talosctl's layout, and its reading of each value
    verdict = run_talosctl("validate", "--mode", "metal", "--config", ours)

    assert (expected.returncode, verdict.returncode) == (0, 0), expected.stderr + verdict.stderr
    assert reformatted.stdout == expected.stdout


@pytest.mark.parametrize("name", PATCH_SETS["rejected"])
def test_invalid_patch_is_rejected(name: str) -> None:
    with pytest.raises(PatchError):
        apply_patches(generate(), PATCH_SETS["rejected"][name])


@pytest.mark.long
@pytest.mark.parametrize("name", PATCH_SETS["rejected"])
def test_talosctl_rejects_the_same_patches(name: str, talos: str, tmp_path: Path) -> None:
    (base := tmp_path / "base.yaml").write_text(generate(talos=talos))
    assert patch_with_talosctl(base, PATCH_SETS["rejected"][name]).returncode != 0


@pytest.mark.long
@pytest.mark.parametrize("example", ["colocation.yaml", "cilium.yaml"])
def test_talosctl_accepts_the_examples(example: str, talos: str, tmp_path: Path) -> None:
    text = data_file(f"examples/{example}").read_text()
    (tmp_path / example).write_text(re.sub(r"\btalos: v[\d.]+", f"talos: {talos}", text))
    (tmp_path / "cilium-manifests.yaml").write_text("kind: DaemonSet\n")
    cluster, target = load(tmp_path / example), make_fast_target(tmp_path / "state")
    step = plan_bringup(cluster, target, compare_live=False)[f"talos/{cluster.machines[0].name}-config"]
    with open_context(target, cluster.name) as context:
        context.secret_store.put(TALOS_SECRETS, shared_bundle().to_yaml())
        (config := tmp_path / "config.yaml").write_text(
            ApplyConfiguration.from_step(step).generate_config(context).reveal()
        )

    verdict = run_talosctl("validate", "--mode", "metal", "--config", config)

    assert verdict.returncode == 0, verdict.stderr


def test_values_keep_their_spelling() -> None:
    config = generate(
        *PATCH_SETS["valid"]["file-modes"], "machine: {nodeLabels: {a: 1.10, b: '1.10', c: on}}"
    )
    lines = {line.strip() for line in config.splitlines()}
    assert {"permissions: 0644", "a: 1.10", "b: '1.10'", "c: on"} <= lines


def test_unknown_document_passes_through() -> None:
    document = "apiVersion: v9\nkind: FutureConfig\nmode: 0644\n"
    assert generate(document).endswith(document)


def test_patch_for_a_talos_1_14_document_moves_that_setting() -> None:
    patch = "{apiVersion: v1alpha1, kind: KubeletConfig, extraArgs: {v: '2'}}"
    main, *others = yaml_text.load_all(generate(patch, talos="v1.14.1"))
    kubelet = ConfigView([main, *others]).document("KubeletConfig")
    assert "kubelet" not in main["machine"]
    assert (
        kubelet
        and kubelet["image"].endswith(COMMON_KUBERNETES_VERSION)
        and kubelet["extraArgs"] == {"v": "2"}
    )
