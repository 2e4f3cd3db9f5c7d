"""An upgrade keeps system extensions and handwritten values, and stays within the versions that `apply` manages."""

from __future__ import annotations

import json
import threading
from contextlib import nullcontext
from dataclasses import replace
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest

from meshlab.live.secret import Secret
from meshlab.live.talos import image_factory
from meshlab.live.talos.config_schema.minors import LEGACY_INSTALLER as STOCK_INSTALLER
from meshlab.live.talos.config_text import CannotEdit, with_entries, with_scalar
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.extensions import EMPTY_SCHEMATIC, OFFICIAL_AMI
from meshlab.live.talos.resources import EXTENSION_STATUS, PLATFORM_METADATA, SECURITY_STATE
from meshlab.model import InputError, MeshlabError
from meshlab.provision.maintenance import upgrade
from meshlab.provision.maintenance.running_versions import RunningVersions
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.plan.outcome import Found, StepFailed
from meshlab.provision.request import PlanRequest
from meshlab.provision.state.connections import Connections
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.images import INSTALLER_IMAGE_PATH
from meshlab.provision.systems.talos.installer import register_schematic
from meshlab.provision.systems.talos.rebooting import supports_staged_upgrade

SCHEMATIC = "a1" * 32
MIRRORED = f"mirror:5000/metal-installer-secureboot/{SCHEMATIC}"
FROM_FACTORY = {"iscsi-tools": "v0.2.0", "modules.dep": "6.18", "schematic": SCHEMATIC}
SELF_BUILT = {"drbd": "9.2"}
INSTALL = "talos/install-worker-1"


@pytest.fixture
def plan_with(cluster, target, monkeypatch):
    """Plan an upgrade of machines that report these ExtensionStatuses, or this error."""

    def plan(
        statuses,
        configured=STOCK_INSTALLER,
        *images,
        mode="direct",
        running="v1.13.8",
        secure_boot=False,
        **spec,
    ):
        def list_resources(kind):
            if isinstance(statuses, TalosError):
                raise statuses
            author = "Image Factory (https://factory.example/)"
            data = {
                EXTENSION_STATUS: [
                    {"metadata": {"name": name, "version": version, "author": author}}
                    for name, version in statuses.items()
                ],
                PLATFORM_METADATA: [{"platform": "metal"}],
                SECURITY_STATE: [] if secure_boot is None else [{"secureBoot": secure_boot}],
            }
            return [SimpleNamespace(data=entry) for entry in data[kind]]

        config = Secret(
            f"version: v1alpha1\nmachine: {{install: {{image: '{configured and configured + ':v1.13.8'}'}}}}"
        )
        client = SimpleNamespace(list=list_resources, machine_configuration=lambda: config)
        names = [machine.name for machine in cluster.machines]
        versions = RunningVersions(dict.fromkeys(names, running), dict.fromkeys(names, "v1.36.3"))
        monkeypatch.setattr(upgrade, "read_running_versions", lambda *_: versions)
        monkeypatch.setattr(upgrade, "refuse_unavailable_releases", lambda *_: None)
        monkeypatch.setattr(Connections, "talos", lambda *_, **__: nullcontext(client))
        return upgrade.plan_upgrade(
            replace(cluster, **spec), replace(target, mode=mode), "talos", installer_images=images
        )

    return plan


@pytest.mark.parametrize(
    ("statuses", "configured", "secure_boot", "selected"),
    [
        ({}, STOCK_INSTALLER, False, STOCK_INSTALLER),
        ({}, "", False, STOCK_INSTALLER),
        ({}, "registry.example/installer", False, "registry.example/installer"),
        ({"schematic": EMPTY_SCHEMATIC}, STOCK_INSTALLER, False, STOCK_INSTALLER),
        ({}, STOCK_INSTALLER, True, f"metal-installer-secureboot/{EMPTY_SCHEMATIC}"),
        (FROM_FACTORY, MIRRORED, True, MIRRORED),
        (FROM_FACTORY, MIRRORED.replace("a1", "b2"), True, MIRRORED),
        (FROM_FACTORY, STOCK_INSTALLER, False, f"factory.example/metal-installer/{SCHEMATIC}"),
        (FROM_FACTORY, "", True, f"factory.example/metal-installer-secureboot/{SCHEMATIC}"),
        (
            {"schematic": OFFICIAL_AMI.schematic},
            STOCK_INSTALLER,
            None,
            f"aws-installer/{OFFICIAL_AMI.schematic}",
        ),
    ],
)
def test_an_installer_that_keeps_the_schematic_is_selected(
    plan_with, statuses, configured, secure_boot, selected
):
    assert f"{selected}:v1.13.9" in plan_with(statuses, configured, secure_boot=secure_boot)[INSTALL].why


@pytest.mark.parametrize(
    ("statuses", "configured", "mode", "named"),
    [
        (FROM_FACTORY, STOCK_INSTALLER, "direct", f"iscsi-tools.*--installer-image .*{SCHEMATIC}"),
        (SELF_BUILT, "registry.example/installer", "direct", "drbd"),
        (SELF_BUILT, "", "omni", "drbd"),
    ],
)
def test_an_upgrade_that_could_drop_extensions_is_refused(plan_with, statuses, configured, mode, named):
    with pytest.raises(CannotPlan, match=named):
        plan_with(statuses, configured, mode=mode, secure_boot=None)


def test_schematic_ids_equal_those_of_image_factory():
    assert (
        image_factory.compute_schematic_id(["siderolabs/ecr-credential-provider"]) == OFFICIAL_AMI.schematic
    )


def test_new_extensions_in_the_spec_reinstall_the_same_version(plan_with):
    extensions = ("siderolabs/nvme-cli", "siderolabs/iscsi-tools")
    schematic = image_factory.compute_schematic_id(extensions)
    plan = plan_with(FROM_FACTORY, running="v1.13.9", secure_boot=True, extensions=extensions)
    assert (
        plan[INSTALL].settings["image"] == f"factory.talos.dev/metal-installer-secureboot/{schematic}:v1.13.9"
    )
    assert plan[INSTALL].settings["new_schematic"] == plan["talos/extensions-worker-1"].settings["schematic"]
    assert plan[INSTALL].caution
    assert plan_with(FROM_FACTORY, running="v1.13.9", extensions=extensions[1:]).empty
    kept = plan_with(FROM_FACTORY, extensions=extensions[1:])
    assert kept["talos/extensions-worker-1"].settings["schematic"] == SCHEMATIC


def test_the_tag_of_the_specs_installer_follows_the_version(plan_with):
    plan = plan_with(SELF_BUILT, installer_image="registry.example:5000/installer:v1.13.8")
    for step in (INSTALL, "talos/installer-worker-1"):
        assert plan[step].settings["image"] == "registry.example:5000/installer:v1.13.9"
    with pytest.raises(CannotPlan, match="digest"):
        plan_with({}, installer_image=f"registry.example/installer:v1.13.8@sha256:{'0' * 64}")


@pytest.mark.parametrize(
    ("before", "after", "mode", "passes"),
    [
        (FROM_FACTORY, FROM_FACTORY, "direct", True),
        (FROM_FACTORY, {"renamed": "v1", "schematic": SCHEMATIC}, "direct", True),
        (FROM_FACTORY, {}, "direct", False),
        (FROM_FACTORY, FROM_FACTORY | {"schematic": "b2" * 32}, "direct", False),
        (FROM_FACTORY, FROM_FACTORY | {"schematic": "b2" * 32}, "omni", True),
        (FROM_FACTORY, {"schematic": "b2" * 32}, "omni", False),
    ],
)
def test_extensions_are_verified_after_the_reboot(plan_with, target, before, after, mode, passes):
    statuses = dict(before)
    plan = plan_with(statuses, mode=mode)
    check = "talos/extensions-worker-1"
    assert mode == "omni" or check in plan.ancestors("kubernetes/uncordon-worker-1")
    statuses.clear()
    statuses.update(after)
    with open_context(target, "hybrid") as context, nullcontext() if passes else pytest.raises(StepFailed):
        assert isinstance(create_operation(plan[check]).probe(context), Found)


@pytest.mark.parametrize(
    ("status", "correct_id", "reported"), [(201, True, 0), (201, False, 1), (503, True, 1)]
)
def test_a_derived_schematic_is_registered(monkeypatch, status, correct_id, reported):
    class Factory(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps({"id": sha256(body if correct_id else b"").hexdigest()}).encode())

    messages = []
    with HTTPServer(("127.0.0.1", 0), Factory) as server:
        monkeypatch.setattr(
            image_factory, "SCHEMATICS_URL", f"http://127.0.0.1:{server.server_port}/schematics"
        )
        monkeypatch.setenv("NO_PROXY", "127.0.0.1")
        thread = threading.Thread(target=server.handle_request)
        thread.start()
        target = SimpleNamespace(real=True, timeouts=SimpleNamespace(call=30))
        register_schematic(
            SimpleNamespace(target=target, report_progress=messages.append), ["siderolabs/zfs"]
        )
        thread.join()
    assert len(messages) == reported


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
