"""`patches`, `installer-image` and `extensions` in a spec: scopes, exact values and errors."""

from __future__ import annotations

import json
import pickle
from dataclasses import asdict
from pathlib import Path

import pytest

from meshlab.model import InputError
from meshlab.model.spec import dump, parse
from meshlab.model.spec.talos_options import relocate_patch_paths, resolve_talos_options, without_patches
from meshlab.model.spec.writing.write import to_spec_dict

SPEC = """\
meshlab: v1
name: lab
installer-image: registry.example/installer
extensions: [siderolabs/iscsi-tools]
patches:
  - all.yaml
  - machine:
      nodeLabels: {version: 1.10, quoted: "1.10", switch: on}
      files: [{path: /var/x, permissions: 0644, op: create, content: hunter2}]
sites: [{name: rack}]
machines:
  - {name: a, role: control-plane, site: rack}
  - name: b
    role: worker
    site: rack
    extensions: [siderolabs/i915]
    patches:
      - |
        # two documents
        machine: {sysctls: {a: 1}}

        ---
        kind: Other
groups:
  - {name: gpu, machines: [b], patches: [gpu.yaml], installer-image: registry.example/gpu}
"""


def test_options_accumulate_from_cluster_to_machine() -> None:
    cluster = parse(SPEC)
    first, second = (resolve_talos_options(cluster, machine) for machine in cluster.machines)
    assert (first.installer_image, second.installer_image) == (
        "registry.example/installer",
        "registry.example/gpu",
    )
    assert second.extensions == ("siderolabs/iscsi-tools", "siderolabs/i915")
    assert second.patches == (*first.patches, "gpu.yaml", *cluster.machine("b").patches)


@pytest.mark.parametrize("compact", [False, True])
def test_inline_values_keep_their_spelling_when_saved(compact: bool) -> None:
    cluster = parse(SPEC)
    text = dump(cluster, compact=compact)
    assert all(
        line in text for line in ("version: 1.10", "quoted: '1.10'", "switch: on", "permissions: 0644")
    )
    assert parse(text) == cluster == pickle.loads(pickle.dumps(cluster))
    assert parse(SPEC.replace("0644", "644")) != cluster


def test_component_images_and_profile_images_are_saved() -> None:
    cluster = parse(
        SPEC + "versions: {images: {etcd: 'acme/etcd:v3'}}\nprofiles: [{name: db, images: [acme/db]}]\n"
    )
    assert parse(dump(cluster)) == cluster


def test_inline_patch_is_not_displayed() -> None:
    cluster = parse(SPEC)
    shown = (repr(cluster), json.dumps(cluster.patches), repr(asdict(cluster.machines[1])))
    assert not any("hunter2" in text or "sysctls: {" in text for text in shown)
    assert "patches" not in dump(without_patches(cluster))


def test_file_names_follow_a_saved_spec(tmp_path: Path) -> None:
    spec = relocate_patch_paths(to_spec_dict(parse(SPEC)), str(tmp_path / "a.yaml"), tmp_path / "out")
    assert (spec["patches"][0], spec["groups"][0]["patches"]) == ("../all.yaml", ["../gpu.yaml"])


@pytest.mark.parametrize(
    "line",
    [
        "patches: {machine: {token: hunter2}}",
        "patches: [[{op: add, value: hunter2}]]",
        "patches: ['machine: {token: hunter2}']",
        "patches: [3]",
        "installer-image: two words",
        "extensions: [iscsi-tools]",
        "versions: {images: {kubelet: 'example/kubelet:v1'}}",
        "versions: {images: {nginx: nginx}}",
    ],
)
def test_invalid_value_is_reported_with_its_line(line: str) -> None:
    spec = f"meshlab: v1\nname: lab\n{line}\nsites: [{{name: s}}]\nmachines: [{{name: a, role: worker, site: s}}]\n"
    with pytest.raises(InputError) as caught:
        parse(spec)
    assert [problem.line for problem in caught.value.problems] == [3]
    assert "hunter2" not in str(caught.value)
