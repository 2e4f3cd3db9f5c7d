"""Installing bare-metal machines through Omni: the join token, the install disk, the boot image and the role."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from dataclasses import replace
from datetime import date, timedelta
from pathlib import Path
from typing import Any

import pytest

import meshlab
from fakes.omni_site import list_valid_token_ids, wait_for_cleanup
from fakes.racks import DATA, HOSTS, SYSTEM, BareMetalSite, start_bare_metal_site
from meshlab.emulate.omni.audit import AuditLog
from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.emulate.talos.hardware import DiskSpec
from meshlab.emulate.talos.machine import Machine
from meshlab.incident.collect.collectors.omni import _fetch_audit_log
from meshlab.live.omni import clusters, machine_labels
from meshlab.live.omni import resources as types
from meshlab.live.omni.authors import read_authors
from meshlab.live.omni.client import OmniClient
from meshlab.live.omni.roles import check_role
from meshlab.live.omni.talos_proxy import connect_through_omni
from meshlab.live.secret import Secret
from meshlab.live.talos.config_schema.minors import get_nearest_minor
from meshlab.model import LiveError, Orchestrator
from meshlab.provision.bringup import destroy
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.outcome import Found
from meshlab.provision.plan.plan import Plan, sort_topologically
from meshlab.provision.run.attach import start_or_attach
from meshlab.provision.state.approval import NotApproved
from meshlab.provision.state.ownership import OWNER_ANNOTATION
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.omni.calls import connect_to_omni, read_layout_version
from meshlab.provision.systems.omni.clusters import SyncOmniCluster
from meshlab.provision.systems.omni.ownership import add_owner_annotation
from meshlab.provision.systems.omni.rendering import render_template
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from support.clock import until
from support.omni_templates import diff_template

FINAL_STEPS = ("omni/running", "omni/token-revoked")
NIGHTLY = (pytest.mark.long, pytest.mark.nightly)


@pytest.fixture
def site(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[BareMetalSite]:
    with start_bare_metal_site(tmp_path, getattr(request, "param", "omni")) as rack_site:
        yield rack_site


def to_legacy_plan(plan: Plan) -> Plan:
    """Return the plan as release 440d48ed stored it: no inspections, and revocation right after the joins."""
    steps = (
        replace(
            step, needs=tuple(need for need in step.needs if not need.endswith(("-inspected", "/running")))
        )
        for step in plan
        if step.operation != "omni.inspected"
    )
    return replace(plan, steps=sort_topologically(tuple(steps)))


def run_checks(site: BareMetalSite) -> dict[str, str]:
    from meshlab.provision.systems.omni.checks import check_omni

    draft = PlanBuilder(site.topology, site.target, list(site.plan()), mode="omni")
    with open_context(site.target, "lab") as context:
        return {result.id: result.status for result in check_omni(context, draft)}


def swap_machine(site: BareMetalSite, old: Machine, system: DiskSpec) -> Machine:
    """Delete a machine from Omni, and boot another at its address."""
    site.wait(old.power_off())
    until(lambda: site.client.remove(types.LINK, old.hardware.uuid), "Omni to delete the machine")
    hardware = replace(old.hardware, name="new", uuid="1" + old.hardware.uuid[1:], disks=(DATA, system))
    new = Machine(hardware, old.site, old.directory.with_name("new"))
    site.wait(new.power_on())
    return new


def get_owner_id(site: BareMetalSite) -> str:
    with open_context(site.target, "lab") as context:
        return context.ownership.owner_id()


def sync_unguarded(site: BareMetalSite) -> None:
    """Create the cluster as this state, without checking any precondition."""
    machines = {name: site.site.site.machines[name].hardware.uuid for name in HOSTS}
    text = render_template(SyncOmniCluster.from_step(site.plan()["omni/cluster"]).template, machines)
    owner = get_owner_id(site)
    changes = [add_owner_annotation(change, owner) for change in diff_template(site.client, text)]
    clusters.sync(site.client, changes, wait_for_cleanup)


@pytest.mark.parametrize("stored", [False, pytest.param(True, marks=NIGHTLY)])
def test_the_join_token_is_revoked_only_after_installation(site: BareMetalSite, stored: bool) -> None:
    machines = [site.boot(name) for name in HOSTS]
    plan = site.plan(*FINAL_STEPS)
    assert site.run(to_legacy_plan(plan) if stored else plan) is Outcome.DONE, site.text
    assert all(machine.disk.installed and machine.siderolink_address for machine in machines)
    assert list_valid_token_ids(site.client, "lab") == []
    site.set_role("Operator")
    assert set(run_checks(site).values()) == {"pass"}, "Admin is needed only to create a token"


@pytest.mark.long
@pytest.mark.nightly
def test_machines_rejoin_after_token_revocation(site: BareMetalSite) -> None:
    _, worker = (site.boot(name) for name in HOSTS)
    (token,) = list_valid_token_ids(site.client, "lab")
    site.client.revoke_join_token(Secret(token))
    sync_unguarded(site)
    until(lambda: "unauthorized" in str(worker.kernel.lines), "Omni to refuse the installed worker")
    assert site.run(site.plan(*FINAL_STEPS)) is Outcome.DONE, site.text
    assert worker.siderolink_address and list_valid_token_ids(site.client, "lab") == []


def test_expired_token_is_extended_and_revoked_replaced(site: BareMetalSite) -> None:
    plan = site.plan()
    step = create_operation(plan["omni/join-token"])
    joined = create_operation(plan["omni/worker-1-joined"])
    with open_context(site.target, "lab") as context:
        step.perform(context)
        (token,) = list_valid_token_ids(site.client, "lab")
        site.client.renew_join_token(Secret(token), timedelta(seconds=-1))
        assert step.probe(context).differs and joined.find_unmet_preconditions(context)
        step.perform(context)
        assert list_valid_token_ids(site.client, "lab") == [token] and not joined.find_unmet_preconditions(
            context
        )
        site.client.revoke_join_token(Secret(token))
        step.perform(context)
        (other,) = list_valid_token_ids(site.client, "lab")
    assert other != token


@pytest.mark.parametrize("site", ["class"], indirect=True)
@pytest.mark.parametrize("version", ["v1.11.0", pytest.param("v1.10.4", marks=NIGHTLY)])
def test_talos_is_installed_on_the_disk_in_the_spec(site: BareMetalSite, version: str) -> None:
    """The control-plane node is named in the template, and the worker is taken by a class."""
    site.omni.set_version(version)
    machines = [site.boot(name) for name in HOSTS]
    plan = site.plan_installation()
    assert site.run(plan) is Outcome.DONE, site.text
    until(lambda: all(machine.disk.installed for machine in machines), "the installation")
    assert [machine.disk.device for machine in machines] == ["sda", "sda"]
    with open_context(site.target, "lab") as context:
        with_results = context.with_changes(results=context.journal.read_results(plan.run))
        assert create_operation(plan["omni/cluster"]).probe(with_results) == Found.with_details(cluster="lab")


def test_disk_selection_is_fixed_before_allocation(site: BareMetalSite) -> None:
    site.omni.set_version("v1.11.0")
    site.client.create(types.INSTALL_DISK, "worker-1", types.INSTALL_DISK.spec_class(disk="/dev/nvme0n1"))
    text = render_template(
        SyncOmniCluster.from_step(site.plan()["omni/cluster"]).template, {name: name for name in HOSTS}
    )
    changes = [(item.verb, item.kind) for item in diff_template(site.client, text) if item.id == "worker-1"]
    assert changes == [("update", types.INSTALL_DISK), ("create", types.MACHINE_SET_NODE)]


def test_boot_time_kernel_arguments_block_installation(site: BareMetalSite) -> None:
    site.boot("master-1")
    worker = site.boot("worker-1", typed=True)
    assert site.run(site.plan_installation()) is Outcome.NEEDS_YOU and "siderolink.api" in site.text
    assert not site.client.resources(types.CLUSTER)
    assert [id for id, status in run_checks(site).items() if status != "pass"] == ["omni.image/worker-1"]
    sync_unguarded(site)
    until(
        lambda: worker.disk.installed and worker.services.get("kubelet"), "the worker to boot from its disk"
    )
    assert not worker.siderolink_address


def test_boot_time_kernel_arguments_suffice_from_omni_1_13(site: BareMetalSite) -> None:
    site.omni.set_version("v1.13.0")
    site.boot("master-1")
    worker = site.boot("worker-1", typed=True)
    assert run_checks(site)["omni.image/worker-1"] == "pass"
    assert site.run(site.plan(*FINAL_STEPS)) is Outcome.DONE, site.text
    assert worker.disk.installed and worker.siderolink_address


def test_patches_follow_a_config_contract_that_a_user_has_set(site: BareMetalSite) -> None:
    for contract, layout in (("", "v1.13.9"), ("v1.14", "v1.14")):
        status = types.CLUSTER_STATUS.spec_class(
            initial_talos_version="v1.13.9", config_version_contract=contract
        )
        site.omni.store.put(types.CLUSTER_STATUS, "other", status)
        assert read_layout_version(site.client, "other") == layout
    assert get_nearest_minor(layout).generates_kubernetes_documents


@pytest.mark.parametrize("site", ["class"], indirect=True)
@pytest.mark.parametrize("hazard", ["stored plan", "foreign patch", "foreign machine in the class"])
def test_uninspected_disk_is_never_wiped(site: BareMetalSite, hazard: str) -> None:
    site.boot("master-1")
    worker = site.boot("worker-1", DATA, replace(SYSTEM, holds=("culprit",) * (hazard == "stored plan")))
    culprit = "culprit"
    if hazard == "foreign patch":
        patch = types.CONFIG_PATCH.spec_class(data="machine: {install: {disk: /dev/nvme0n1}}")
        site.client.create(
            types.CONFIG_PATCH, culprit, patch, {types.LABEL_OWN_MACHINE: worker.hardware.uuid}
        )
    elif hazard == "foreign machine in the class":
        other = site.site.machine("other", 22, kernel_arguments=worker.hardware.kernel_arguments)
        culprit = other.hardware.uuid
        site.client.create(
            types.MACHINE_LABELS,
            culprit,
            types.MACHINE_LABELS.spec_class(),
            {machine_labels.CLASS_LABEL: "lab-pool"},
        )
        site.wait(other.power_on())
        until(lambda: other.siderolink_address, "the other machine to join")
    assert site.run(to_legacy_plan(site.plan_installation())) is Outcome.NEEDS_YOU and culprit in site.text
    assert not site.client.resources(types.CLUSTER)


@pytest.mark.long
@pytest.mark.nightly
@pytest.mark.parametrize("site", ["omni", "class"], indirect=True)
def test_a_replacement_worker_is_inspected_before_it_is_added(site: BareMetalSite) -> None:
    _, old = (site.boot(name) for name in HOSTS)
    plan = site.plan("omni/running")
    assert site.run(plan) is Outcome.DONE, site.text
    new = swap_machine(site, old, replace(SYSTEM, holds=("backup",), serial="S2"))
    again = replace(plan, serial=1)
    assert site.run(again) is Outcome.NEEDS_YOU and not new.disk.installed
    assert site.run(again, wipe="worker-1:sda:S2") is Outcome.DONE, site.text
    assert new.disk.device == "sda"


@pytest.mark.long
@pytest.mark.nightly
def test_rejected_machine_can_be_swapped_mid_run(site: BareMetalSite) -> None:
    site.boot("master-1")
    old = site.boot("worker-1", DATA, replace(SYSTEM, holds=("backup",)))
    plan = site.plan(*FINAL_STEPS)
    assert site.run(plan) is Outcome.NEEDS_YOU
    new = swap_machine(site, old, SYSTEM)
    assert site.run(plan) is Outcome.DONE, site.text
    assert new.disk.installed and not old.disk.installed


def test_an_operator_creates_the_join_token_from_omni_1_14(site: BareMetalSite) -> None:
    site.omni.set_version("v1.14.0")
    site.set_role("Operator")
    assert run_checks(site)["omni.role"] == "pass"
    assert site.run(site.plan("omni/account", "omni/join-token")) is Outcome.DONE, site.text
    assert len(list_valid_token_ids(site.client, "lab")) == 1


def test_an_operator_is_refused_by_the_account_check(site: BareMetalSite) -> None:
    site.omni.set_version("v1.13.3")
    site.set_role("Operator")
    assert site.run(site.plan("omni/account")) is Outcome.FAILED and "Admin" in site.text
    assert run_checks(site)["omni.role"] == "fail"


def test_a_reader_cannot_start_a_destroy(site: BareMetalSite) -> None:
    plan = destroy(site.topology, site.target, compare_live=False)
    site.set_role("Reader")
    with pytest.raises(CannotPlan, match="Operator"):
        start_or_attach(plan, site.topology, site.target)
    site.set_role("Operator")
    with pytest.raises(NotApproved):
        start_or_attach(plan, site.topology, site.target)


def test_every_call_needs_the_role_that_omni_requires(site: BareMetalSite) -> None:
    client = site.client
    day = timedelta(days=1)
    kind = types.MACHINE_LABELS
    uuid = site.boot("worker-1").hardware.uuid
    token = client.create_join_token("test", day)
    labels = client.get(kind, uuid)

    def talos(cluster: str, method: str) -> None:
        with connect_through_omni(site.omni.url, site.account, cluster, uuid, timeout_s=30.0) as machine:
            getattr(machine, method)()

    readers = ["Reader", "Auditor", "Operator", "Admin"]
    operators = ["Operator", "Admin"]
    calls: dict[str, tuple[list[str], Any]] = {
        "get": (["None", *readers], lambda: client.get(types.SYS_VERSION, "current")),
        "find": (readers, lambda: client.find(types.CLUSTER, "lab")),
        "resources": (readers, lambda: client.resources(types.JOIN_TOKEN)),
        "machines": (readers, client.machines),
        "machine_log": (readers, lambda: list(client.machine_log(uuid))),
        "talosconfig": (readers, lambda: client.talosconfig("lab")),
        "join_config": (readers, client.join_config),
        "join_arguments": (readers, client.join_arguments),
        "create": (operators, lambda: client.create(kind, "other", labels.spec)),
        "update": (operators, lambda: client.update(labels, labels.spec)),
        "remove": (operators, lambda: client.remove(kind, "other")),
        "kubeconfig": (operators, lambda: client.kubeconfig("lab", "user", [], day)),
        "renew_join_token": (operators, lambda: client.renew_join_token(token, day)),
        "revoke_join_token": (operators, lambda: client.revoke_join_token(token)),
        "create_join_token": (["Admin"], lambda: client.create_join_token("test", day)),
        "audit_log": (["Auditor", "Admin"], lambda: list(client.audit_log(date(2026, 1, 1)))),
        "Talos read": (readers, lambda: talos("lab", "version")),
        "Talos reboot": (operators, lambda: talos("lab", "reboot")),
        "Talos read in maintenance mode": (operators, lambda: talos("", "version")),
    }
    assert {name for name in vars(OmniClient) if not name.startswith("_")} - set(calls) == {
        "account",
        "close",
    }

    def is_allowed(role: str, call: Any) -> bool:
        site.set_role(role)
        try:
            call()
        except LiveError as error:
            return error.code != "PERMISSION_DENIED"
        return True

    for name, (roles, call) in calls.items():
        assert [role for role in ("None", *readers) if is_allowed(role, call)] == roles, name


@pytest.mark.parametrize(
    ("version", "status"), [("v1.6.6", "unknown"), ("v1.15.2", "pass"), ("v1.99.0", "unknown")]
)
def test_an_unsupported_omni_version_is_a_warning(site: BareMetalSite, version: str, status: str) -> None:
    site.omni.set_version(version)
    warnings: list[str] = []
    with open_context(site.target, "lab", warnings.append) as context:
        assert create_operation(site.plan()["omni/account"]).probe(context) == Found.with_details(
            version=version
        )
    assert (run_checks(site)["version.omni"], version in str(warnings)) == (status, status == "unknown")


@pytest.mark.parametrize(("version", "has_old_option"), [("v1.14.0", True), ("v1.15.2", False), ("", False)])
def test_the_advised_account_command_suits_the_release(
    site: BareMetalSite, version: str, has_old_option: bool
) -> None:
    site.omni.set_version(version)
    site.set_role("None")
    with open_context(site.target, "lab") as context, connect_to_omni(context, "checking") as omni:
        fix = check_role(omni).fix
    assert "--role Operator" in fix
    assert ("--use-user-role=false" in fix) == has_old_option


@pytest.mark.long
@pytest.mark.nightly
def test_bring_up_reuses_boot_media_token(site: BareMetalSite, tmp_path: Path) -> None:
    live = meshlab.load(site.spec).bind(target=site.target)
    with pytest.raises(NotApproved) as refusal:
        live.media(tmp_path / "media")
    assert list_valid_token_ids(site.client, "lab") == [] and not (tmp_path / "media").exists()
    media = live.media(tmp_path / "media", approve=str(refusal.value).split("'")[1])
    (token,) = list_valid_token_ids(site.client, "lab")
    assert all(token in path.read_text() for path in media.files) and token not in repr(media)
    assert live.plan().plan.actions["omni/join-token"] == "unchanged"


class Crash(BaseException):
    """Aborts a run without writing a journal record."""


@pytest.mark.long
@pytest.mark.nightly
@pytest.mark.parametrize("site", ["omni", "class"], indirect=True)
@pytest.mark.parametrize("version", ["v1.10.4", "v1.11.0"])
def test_crash_at_any_point_leaves_one_cluster(
    site: BareMetalSite, version: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.omni.set_version(version)
    seen: set[object] = set()
    send = OmniClient._call_once

    def crash_once(*where: object) -> None:
        if where not in seen:
            seen.add(where)
            raise Crash

    def send_then_crash(client: OmniClient, service: str, method: str, request: Any, metadata: Any) -> Any:
        reply = send(client, service, method, request, metadata)
        if method not in ("Get", "List"):
            crash_once(method, str(request) if service == "cosi.resource.State" else "")
        return reply

    def finish(plan: Plan) -> None:
        while True:
            with suppress(Crash):
                assert site.run(plan, boundary=crash_once) is Outcome.DONE, site.text
                return

    monkeypatch.setattr(OmniClient, "_call_once", send_then_crash)
    finish(site.plan("omni/join-token"))
    assert len(list_valid_token_ids(site.client, "lab")) == 1
    machines = [site.boot(name) for name in HOSTS]
    finish(site.plan(*FINAL_STEPS))
    assert [(machine.disk.device, machine.boots) for machine in machines] == [("sda", 2)] * 2
    assert len(site.client.resources(types.MACHINE_SET_NODE)) == 2 and not list_valid_token_ids(
        site.client, "lab"
    )
    owner = get_owner_id(site)
    removal = destroy(site.topology, site.target, compare_live=False)
    finish(replace(removal, steps=(replace(removal["remove/omni/cluster"], needs=()),)))
    assert not clusters.list_cluster_resources(site.client, "lab") and not machine_labels.list_managed(
        site.client, "lab"
    )
    if version == "v1.11.0":
        # Selections outlive the cluster. They keep the owner id, so that this state can change them later.
        selections = site.client.resources(types.INSTALL_DISK)
        assert [dict(item.annotations) for item in selections] == [{OWNER_ANNOTATION: owner}] * 2
    assert len(seen) > 40


@pytest.mark.parametrize(("booted", "wanted"), [("v1.12.6", "v1.13.9"), ("v1.13.9", "v1.12.6")])
def test_a_boot_image_that_omni_rejects_stops_the_inspection(site, booted, wanted):
    versions = replace(site.topology.versions, talos=wanted, kubernetes="v1.35.2")
    site.topology = replace(site.topology, versions=versions)
    site.boot("master-1", talos=wanted)
    site.boot("worker-1", talos=booted)
    assert [id for id, status in run_checks(site).items() if status == "fail"] == ["talos.version/worker-1"]
    assert site.run(site.plan("omni/worker-1-inspected")) is Outcome.NEEDS_YOU
    with pytest.raises(LiveError, match="version"):
        sync_unguarded(site)


def test_doctor_rejects_unavailable_extension_and_talos(site):
    for name, status in (("siderolabs/iscsi-tools", "pass"), ("siderolabs/iscsi-tool", "fail")):
        site.topology = site.topology.with_component(Orchestrator(name="omni", extensions=(name,)))
        assert run_checks(site)["omni.extensions"] == status
    assert site.run(site.plan("omni/account")) is Outcome.FAILED
    version = site.omni.store.spec(types.TALOS_VERSION, "1.13.9")
    version.unsupported = True
    site.omni.store.put(types.TALOS_VERSION, "1.13.9", version)
    assert run_checks(site)["omni.releases"] == "fail"


def test_a_compressed_patch_stops_the_installation(site):
    site.omni.set_version("v1.10.4")
    labels = {types.LABEL_OWN_MACHINE: site.boot("worker-1").hardware.uuid}
    site.client.create(
        types.CONFIG_PATCH, "large", types.CONFIG_PATCH.spec_class(compressed_data=b"x"), labels
    )
    assert site.run(site.plan("omni/worker-1-inspected")) is Outcome.NEEDS_YOU and "large" in site.text


def test_an_image_whose_join_token_was_deleted_fails(site):
    site.boot("worker-1")
    (token,) = list_valid_token_ids(site.client, "lab")
    until(lambda: site.client.remove(types.JOIN_TOKEN, token), "Omni to delete the token")
    assert run_checks(site)["omni.image/worker-1"] == "fail"


def test_audit_log_is_optional_and_redacted(site, monkeypatch):
    for id, data in (
        ("login", "kind: RegistryAuthConfig\npassword: correct horse,#1"),
        ("plain", "machine: {}"),
    ):
        site.client.create(types.CONFIG_PATCH, id, types.CONFIG_PATCH.spec_class(data=data))
    events = [
        json.loads(line)["event_data"]
        for line in _fetch_audit_log(lambda: nullcontext(site.client), time.time())
    ]
    assert [event["config_patch"]["data"] for event in events if "config_patch" in event] == [
        "<redacted>",
        "machine: {}",
    ]
    assert read_authors(site.client)

    def disabled(*_):
        raise TalosRpcError("UNKNOWN", "audit log is disabled")

    monkeypatch.setattr(AuditLog, "read", disabled)
    assert read_authors(site.client) == {}
