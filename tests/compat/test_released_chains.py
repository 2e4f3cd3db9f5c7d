"""The chain objects that a release exported keep their names, their data and their immutable fields.

To record a release: PYTHONPATH=TREE/src python tests/compat/test_released_chains.py COMMIT > chains.json
"""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from meshlab.live.target import Target
from meshlab.model.spec import load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.export.files import ExportContent, build_export
from meshlab.provision.systems.kubernetes.objects import list_manifests

DATA = Path(__file__).parent / "data"
RELEASES = sorted(path.parent.name for path in DATA.glob("*/chains.json"))
DESIGNS = ("hardened", "reference")
KEPT_FIELDS = {
    "StatefulSet": ("selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"),
    "PersistentVolume": ("claimRef", "local", "hostPath", "nodeAffinity", "storageClassName"),
    "PersistentVolumeClaim": ("accessModes", "storageClassName", "volumeName"),
    "Service": ("clusterIP",),
    "UserVolumeConfig": ("volumeType", "provisioning", "filesystem", "encryption"),
}


def summarize_export(release: str, design: str) -> dict[str, Any]:
    """Return the kept fields of each object, except Vault's, in an export that follows the manifests of `apply`.

    The releases before 0.7 exported those manifests. An export to an empty folder has other claim sizes.
    """
    topology = load(DATA / release / f"{design}.yaml")
    applied = list_manifests(plan_bringup(topology, Target.live(), "direct", compare_live=False).steps)
    files = build_export(topology, Target.live(), "direct", ExportContent(objects=tuple(applied))).files
    summary: dict[str, Any] = {}
    for path, text in files.items():
        if not path.endswith(".yaml"):
            continue
        for item in yaml.load_all(text, yaml.CSafeLoader):
            if isinstance(item, dict) and (kind := item.get("kind")) in KEPT_FIELDS:
                # A Talos document has no metadata, and belongs to the machine that its file names.
                metadata = item.get("metadata", {"namespace": Path(path).stem, "name": item.get("name")})
                fields = item.get("spec", item)
                key = f"{kind} {metadata.get('namespace', '')}/{metadata['name']}"
                summary[key] = {name: fields[name] for name in KEPT_FIELDS[kind] if name in fields}
    return {key: fields for key, fields in summary.items() if "vault" not in key}


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize("design", DESIGNS)
def test_a_released_design_keeps_its_chain_objects(release: str, design: str) -> None:
    released = json.loads((DATA / release / "chains.json").read_text())[design]
    current = summarize_export(release, design)
    # The API server keeps an omitted cluster IP; tests/cluster/test_chain_changes.py checks that.
    current |= {key: released[key] | current[key] for key in current if key.startswith("Service")}
    assert {key: current.get(key) for key in released} == released
    assert {key for key in current if key.startswith(("StatefulSet", "PersistentVolume"))} <= released.keys()


if __name__ == "__main__":
    print(json.dumps({design: summarize_export(sys.argv[1], design) for design in DESIGNS}, indent=1))
