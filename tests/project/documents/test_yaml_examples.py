"""Each YAML example of the guides is accepted as part of a spec, as a Talos patch or as a scenario."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

import meshlab
from meshlab.live.registry_auth import read_logins
from support.doc_snippets import ROOT, CodeBlock, find_block, find_blocks

pytestmark = pytest.mark.long
TESTED_ELSEWHERE = ("docs/contributing.md", "docs/faults.md")  # test_contributing.py, test_user_rules.py
BLOCKS = [block for block in find_blocks("yaml") if block.document not in TESTED_ELSEWHERE]
BASE_SPECS = {"vpc-id": "examples/existing-vpc.yaml", "BondConfig": "examples/colocation.yaml"}
"""The spec that an example with this word belongs to. All others extend the reference."""
NAMED_FILES = {
    "patches/kubelet.yaml": "machine: {kubelet: {extraConfig: {maxPods: 200}}}",
    "patches/api-server.yaml": "cluster: {apiServer: {extraArgs: {event-ttl: 2h}}}",
    "cilium-manifests.yaml": "{apiVersion: v1, kind: Namespace, metadata: {name: cilium}}",
}


def merge(base: Any, fragment: Any) -> Any:
    """Merge mappings by key, and lists of components by name. Any other value is replaced."""
    if isinstance(base, dict):
        return base | {key: merge(base.get(key), value) for key, value in fragment.items()}
    if isinstance(base, list) and all(isinstance(item, dict) and "name" in item for item in base + fragment):
        by_name = [{item["name"]: item for item in items} for items in (base, fragment)]
        return list(merge(*by_name).values())
    return fragment


@pytest.mark.parametrize("block", BLOCKS, ids=lambda block: block.name)
def test_yaml_example_is_accepted(block: CodeBlock, tmp_path: Path) -> None:
    fragment = yaml.safe_load(block.text)
    file = tmp_path / "example.yaml"
    if "faults" in fragment:
        file.write_text(block.text)
        assert len(meshlab.load_scenario(file, meshlab.reference()).faults) == len(fragment["faults"])
        return
    if "cluster" in fragment:
        fragment = {
            "versions": {"cni": "cilium"},
            "groups": [{"name": "control-plane", "patches": [fragment]}],
        }
    (tmp_path / "patches").mkdir()
    for name, text in NAMED_FILES.items():
        (tmp_path / name).write_text(text)
    base = next((spec for word, spec in BASE_SPECS.items() if word in block.text), "reference.yaml")
    spec = merge(yaml.safe_load((ROOT / "data" / base).read_text()), fragment)
    file.write_text(yaml.safe_dump(spec))
    meshlab.load(file)
    if block.document == "docs/patches.md":  # only a plan reads patches
        for mode, talos in (
            ("direct", "v1.13.9"),
            ("direct", "v1.14.1"),
            ("omni", "v1.13.9"),
            ("omni", "v1.14.1"),
        ):
            spec["versions"]["talos"] = talos
            file.write_text(yaml.safe_dump(spec))
            assert len(meshlab.load(file).plan(mode=mode).to_frame()) > 0


def test_registry_login_example_is_accepted(tmp_path: Path) -> None:
    file = tmp_path / "config.json"
    file.write_text(find_block("json", '"auths"').text)
    file.chmod(0o600)
    assert list(read_logins(str(file))) == ["registry.example.com"]
