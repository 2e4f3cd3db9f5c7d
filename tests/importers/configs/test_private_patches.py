"""Secrets in imported patches stay out of the spec, and still reach the machines."""

import pytest
import yaml

import meshlab
from meshlab.api.scaffold import init_project
from meshlab.importers import import_design
from meshlab.model.spec import dump, load
from meshlab.model.spec.patch_reading import read_patch

SECRET = "swordfish"
EXTENSION = {"apiVersion": "v1alpha1", "kind": "ExtensionServiceConfig", "name": "nut-client"}
MANIFEST = f"apiVersion: v1\nkind: Secret\nstringData:\n  pin: {SECRET}\n"
PATCHES = {
    "file": {"machine": {"files": [{"path": "/var/pin", "op": "create", "content": SECRET}]}},
    "extension": {
        **EXTENSION,
        "configFiles": [{"mountPath": "/a", "content": f"MONITOR ups 1 nut {SECRET}"}],
    },
    "manifest": {"cluster": {"inlineManifests": [{"name": "pin", "contents": MANIFEST}]}},
    "talenv": {**EXTENSION, "environment": ["PIN=${pin}"]},
    "url": {"cluster": {"extraManifests": [f"https://example.com/a.yaml?sig={SECRET}"]}},
}


def write_talconfig(folder, patch):
    node = {"hostname": "cp-1", "ipAddress": "10.0.0.2", "controlPlane": True, "installDisk": "/dev/sda"}
    config = {"clusterName": "lab", "endpoint": "https://10.0.0.2:6443", "nodes": [node]}
    (folder / "talenv.yaml").write_text(f"pin: {SECRET}\n")
    (folder / "talconfig.yaml").write_text(yaml.safe_dump({**config, "patches": [yaml.safe_dump(patch)]}))
    return folder / "talconfig.yaml"


def check_saved(spec):
    assert SECRET not in spec.read_text()
    (entry,) = load(spec).patches
    assert (spec.parent / entry).stat().st_mode & 0o077 == 0
    assert SECRET in str(read_patch(entry, str(spec), "lab", 1).documents)


@pytest.mark.parametrize("name", PATCHES)
def test_secret_goes_to_a_private_file(name, tmp_path):
    source = write_talconfig(tmp_path, PATCHES[name])
    assert SECRET not in dump(import_design(source).topology)
    init_project(tmp_path / "project", source)
    check_saved(tmp_path / "project/cluster.yaml")


def test_edited_cluster_keeps_the_patch_private(tmp_path):
    cluster = meshlab.import_design(write_talconfig(tmp_path, PATCHES["file"])).update("cp-1", memory="32GiB")
    assert SECRET not in f"{cluster.to_dict()} {cluster!r}"
    check_saved(cluster.save(tmp_path / "cluster.yaml"))


def test_containerd_settings_stay_inline(tmp_path):
    file = {"path": "/etc/cri/conf.d/20-customization.part", "op": "create", "content": "[metrics]"}
    assert "[metrics]" in dump(
        import_design(write_talconfig(tmp_path, {"machine": {"files": [file]}})).topology
    )
