"""An upgrade keeps system extensions and handwritten values, and stays within the versions that `apply` manages."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from meshlab.live.secret import Secret
from meshlab.live.talos.config_text import CannotEdit, with_entries, with_scalar
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.extensions import EMPTY_SCHEMATIC, OFFICIAL_AMI
from meshlab.live.talos.secrets_bundle import SecretsBundle, UnsupportedConfiguration
from meshlab.model import InputError, MeshlabError
from meshlab.provision.maintenance import upgrade
from meshlab.provision.maintenance.running_versions import RunningVersions
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.connections import Connections
from meshlab.provision.systems.talos.images import INSTALLER_IMAGE_PATH
from meshlab.provision.systems.talos.installer import STOCK_INSTALLER
from meshlab.provision.systems.talos.rebooting import supports_staged_upgrade

SCHEMATIC = "a1" * 32
MIRRORED = f"mirror:5000/metal-installer-secureboot/{SCHEMATIC}"
FROM_FACTORY = {"iscsi-tools": "v0.2.0", "modules.dep": "6.18", "schematic": SCHEMATIC}
SELF_BUILT = {"drbd": "9.2"}
INSTALL = "talos/install-worker-1"


@pytest.fixture
def plan_with(cluster, target, monkeypatch):
    """Plan an upgrade of machines that report these ExtensionStatuses, or this error."""

    def plan(statuses, configured=STOCK_INSTALLER, *images, mode="direct"):
        def extensions(kind):
            if isinstance(statuses, TalosError):
                raise statuses
            return [
                SimpleNamespace(data={"metadata": {"name": name, "version": version}})
                for name, version in statuses.items()
            ]

        config = Secret(
            f"version: v1alpha1\nmachine: {{install: {{image: '{configured and configured + ':v1.13.8'}'}}}}"
        )
        client = SimpleNamespace(list=extensions, machine_configuration=lambda: config)
        names = [machine.name for machine in cluster.machines]
        versions = RunningVersions(dict.fromkeys(names, "v1.13.8"), dict.fromkeys(names, "v1.36.3"))
        monkeypatch.setattr(upgrade, "read_running_versions", lambda *_: versions)
        monkeypatch.setattr(Connections, "talos", lambda *_, **__: nullcontext(client))
        return upgrade.plan_upgrade(cluster, replace(target, mode=mode), "talos", installer_images=images)

    return plan


@pytest.mark.parametrize(
    ("statuses", "configured", "selected"),
    [
        ({}, STOCK_INSTALLER, STOCK_INSTALLER),
        ({"schematic": EMPTY_SCHEMATIC}, STOCK_INSTALLER, STOCK_INSTALLER),
        (FROM_FACTORY, MIRRORED, MIRRORED),
        ({"schematic": OFFICIAL_AMI.schematic}, STOCK_INSTALLER, f"aws-installer/{OFFICIAL_AMI.schematic}"),
    ],
)
def test_an_installer_that_keeps_the_extensions_is_selected(plan_with, statuses, configured, selected):
    assert f"{selected}:v1.13.9" in plan_with(statuses, configured)[INSTALL].why


@pytest.mark.parametrize(
    ("statuses", "configured", "mode", "named"),
    [
        (FROM_FACTORY, STOCK_INSTALLER, "direct", f"iscsi-tools.*--installer-image .*{SCHEMATIC}"),
        (FROM_FACTORY, f"factory.talos.dev/installer/{'b2' * 32}", "direct", "iscsi-tools"),
        (FROM_FACTORY, "", "direct", SCHEMATIC),
        ({"schematic": SCHEMATIC}, STOCK_INSTALLER, "direct", SCHEMATIC),
        (SELF_BUILT, "registry.example/installer", "direct", "drbd"),
        (SELF_BUILT, "", "omni", "drbd"),
    ],
)
def test_an_upgrade_that_could_drop_extensions_is_refused(plan_with, statuses, configured, mode, named):
    with pytest.raises(CannotPlan, match=named):
        plan_with(statuses, configured, mode=mode)


@pytest.mark.parametrize("mode", ["direct", "omni"])
@pytest.mark.parametrize("code", ["UNAVAILABLE", "PERMISSION_DENIED", "NOT_FOUND"])
def test_unreadable_extensions_stop_the_upgrade(plan_with, mode, code):
    with pytest.raises(MeshlabError, match="system extensions"):
        plan_with(TalosError(code, "failed", "worker-1"), mode=mode)


def test_explicit_images_are_accepted_with_a_caution_if_they_differ(plan_with):
    pinned = f"registry.example/installer:v1.13.9@sha256:{'0' * 64}"
    plan = plan_with(FROM_FACTORY, STOCK_INSTALLER, f"worker-1={pinned}", MIRRORED)
    assert plan[INSTALL].settings["image"] == pinned
    assert plan["talos/upgrade-worker-2"].settings["image"] == f"{MIRRORED}:v1.13.9"
    assert [step.id for step in plan if "iscsi-tools" in step.caution] == [INSTALL]


@pytest.mark.parametrize(
    "images",
    [[""], ["a/b:v1.14.0"], ["https://a/b"], ["a/b", "a/c"], ["worker-1="], [f"a/b@sha256:{'0' * 64}"]],
)
def test_an_invalid_explicit_image_is_rejected(plan_with, images):
    with pytest.raises(InputError, match="--installer-image"):
        plan_with({}, STOCK_INSTALLER, *images)


def test_an_explicit_image_is_never_ignored(plan_with):
    with pytest.raises(CannotPlan, match="--installer-image"):
        plan_with({}, STOCK_INSTALLER, MIRRORED, mode="omni")
    with pytest.raises(InputError, match="--upgrade talos"):
        PlanRequest(upgrade="kubernetes", installer_image=(MIRRORED,))


@pytest.mark.parametrize("mode", ["direct", "omni"])
@pytest.mark.parametrize(
    ("software", "field", "version"),
    [
        ("talos", "talos", "v1.15.0"),
        ("talos", "talos", "v1.11.6"),
        ("kubernetes", "kubernetes", "v1.38.0"),
        ("kubernetes", "talos", "v1.15.1"),
    ],
)
def test_a_version_that_apply_cannot_manage_is_refused(cluster, target, mode, software, field, version):
    desired = replace(cluster, versions=replace(cluster.versions, **{field: version}))
    with pytest.raises(CannotPlan, match=version):
        upgrade.plan_upgrade(desired, replace(target, mode=mode), software, compare_live=False)


def test_the_lifecycle_service_exists_from_talos_1_13():
    assert [minor for minor in range(10, 15) if supports_staged_upgrade(f"v1.{minor}.0")] == [13, 14]


def test_keys_in_talos_1_14_documents_are_reported_as_unsupported():
    with pytest.raises(UnsupportedConfiguration, match="KubeAPIServerCAConfig"):
        SecretsBundle.from_configuration(Secret("machine: {}\n---\nkind: KubeAPIServerCAConfig\n"))


HANDWRITTEN = """\
kind: HostnameConfig
---
# Zürich, installed with a/b:v1
machine:
    files: [{permissions: 0644}]
    nodeLabels: {release: 1.10, gpu: no, from: a/b:v1}
    acceptedCAs: [old]
    install:
        image: SCALAR
---
"""


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
@pytest.mark.parametrize("scalar", ["{} # a/b:v1", '"{}"', "&unused !!str '{}'", ">-\n          {}"])
def test_only_the_text_of_the_image_changes(scalar, newline):
    old, new = (
        HANDWRITTEN.replace("SCALAR", scalar.format(image)).replace("\n", newline)
        for image in ("a/b:v1", "a/b:v22")
    )
    assert with_scalar(Secret(old), INSTALLER_IMAGE_PATH, "a/b:v22").reveal() == new


@pytest.mark.parametrize("scalar", ["&i canary\n        other: *i", "[canary]", '"canary', '"\\x41canary"'])
def test_uneditable_image_is_refused_without_leaking(scalar):
    with pytest.raises(CannotEdit) as refused:
        with_scalar(Secret(HANDWRITTEN.replace("SCALAR", scalar)), INSTALLER_IMAGE_PATH, "a/b:v2")
    assert "canary" not in str(refused.value)


def test_a_ca_rotation_keeps_handwritten_values():
    text = with_entries(Secret(HANDWRITTEN), "machine", {"acceptedCAs": None, "ca": {"crt": "new"}}).reveal()
    assert all(part in text for part in ("permissions: 0644", "release: 1.10", "gpu: no", "crt: new"))
    assert "acceptedCAs" not in text
