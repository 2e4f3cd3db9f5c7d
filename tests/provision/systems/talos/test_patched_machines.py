"""Patches on emulated machines: disk selectors, try mode, Omni's config patches and encrypted user volumes."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from fakes.racks import DATA, SYSTEM, BareMetalSite, start_bare_metal_site
from meshlab.emulate.talos.machine import Machine
from meshlab.model.components import Orchestrator, Workload
from meshlab.model.spec import reference
from meshlab.model.spec.inline_patch import InlinePatch
from meshlab.provision.plan.outcome import Absent, StepFailed
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos import reconfiguring
from support.clock import until

pytestmark = pytest.mark.long


def set_patch(site: BareMetalSite, text: str) -> None:
    site.topology = replace(site.topology, patches=(InlinePatch(text),))


def install(site: BareMetalSite, *worker_disks: Any) -> tuple[Machine, Machine]:
    master, worker = site.boot("master-1"), site.boot("worker-1", *worker_disks)
    assert site.run(site.plan_installation()) is Outcome.DONE, site.text
    until(
        lambda: all(machine.disk.installed and machine.config for machine in (master, worker)),
        "the installation",
    )
    return master, worker


def test_talos_is_installed_on_the_selected_disk(tmp_path: Path) -> None:
    with start_bare_metal_site(tmp_path, "direct") as site:
        set_patch(site, "machine: {install: {diskSelector: {size: '< 500GB'}}}")
        master, worker = install(
            site, replace(DATA, name="sda", transport="sata"), replace(SYSTEM, name="sdb")
        )
        assert (master.disk.device, worker.disk.device) == ("sda", "sdb")


def test_network_change_that_cuts_off_a_machine_is_reverted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with start_bare_metal_site(tmp_path, "direct") as site:
        _, worker = install(site)
        set_patch(site, "{apiVersion: v1alpha1, kind: LinkConfig, name: eth0, up: false}")
        operation = create_operation(site.plan()["talos/worker-1-config"])
        tried = []

        def lose_contact(*arguments: Any) -> Absent:  # The emulator does not configure links.
            tried.append(bool(worker.config and worker.config.document("LinkConfig")))
            return Absent("no route to host")

        monkeypatch.setattr(reconfiguring, "_check_machine", lose_contact)
        monkeypatch.setattr(reconfiguring, "_TRIAL_CALLS", 3 / site.target.timeouts.call)
        with open_context(site.target, "lab") as context:
            with pytest.raises(StepFailed) as caught:
                operation.perform(context)
            until(lambda: worker.config and not worker.config.document("LinkConfig"), "the revert")
            assert any(tried) and caught.value.reaction == "needs-you"
            assert [edit.path for edit in operation.pending_edits(context)] == ["document LinkConfig eth0"]


@pytest.mark.parametrize("mode", ["omni", "class"])
def test_omni_applies_and_removes_patches(tmp_path: Path, mode: str) -> None:
    with start_bare_metal_site(tmp_path, mode) as site:
        patched = replace(
            site.topology.machine("worker-1"), patches=(InlinePatch("machine: {sysctls: {a.b: 1.10}}"),)
        )
        plain = site.topology
        site.topology = plain.with_component(patched)
        set_patch(site, "machine: {sysctls: {a.b: 0644}}")
        master, worker = install(site)
        assert master.config_text and "a.b: 0644" in master.config_text.reveal()
        assert worker.config_text and "a.b: 1.10" in worker.config_text.reveal()

        site.topology = plain
        assert site.run(site.plan_installation()) is Outcome.DONE, site.text
        until(lambda: worker.config and not worker.config.get_value("machine.sysctls"), "the removal")


def test_only_new_user_volumes_are_encrypted(tmp_path: Path) -> None:
    def with_workload(role: str) -> None:
        workload = Workload(
            name=role,
            role=role,
            machines=("worker-1",),
            replicas=1,
            image=reference().workload(role).image,
            storage=1e11,
        )
        site.topology = site.topology.with_component(workload)

    def read_encryption() -> dict[str, Any]:
        assert worker.config
        return {
            item["name"]: item.get("encryption") for item in worker.config.get_documents("UserVolumeConfig")
        }

    with start_bare_metal_site(tmp_path, "omni") as site:
        with_workload("ethereum")
        site.topology = site.topology.with_component(
            Orchestrator(name="omni", disk_encryption=True, backup_every=0)
        )
        with pytest.MonkeyPatch.context() as patch:  # An exported template encrypts no user volume.
            patch.setattr("meshlab.provision.systems.omni.volume_encryption._read_kms_endpoint", lambda _: "")
            _, worker = install(site)
        with_workload("tron")
        with pytest.MonkeyPatch.context() as patch:  # Only the volumes are installed, and no pod is deployed.
            patch.setattr("meshlab.provision.systems.chains.steps._require_free_machines", lambda *_: None)
            plan = site.plan_installation()
        assert site.run(plan) is Outcome.DONE, site.text
        until(lambda: "tron" in read_encryption(), "the new volume")

        key = {"slot": 0, "kms": {"endpoint": site.omni.url}}
        assert read_encryption() == {"ethereum": None, "tron": {"provider": "luks2", "keys": [key]}}
