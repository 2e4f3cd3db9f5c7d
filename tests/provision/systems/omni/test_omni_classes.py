"""Machine labels in Omni, and machine classes that select workers by label."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from fakes.omni_site import OmniSite, with_machine_class
from meshlab.live.omni import clusters, machine_labels
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient, OmniError
from meshlab.live.omni.template import DesiredResource
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.outcome import Absent, Found, StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.omni.calls import find_machine, list_eligible_machines
from meshlab.provision.systems.omni.steps import add_stale_machine_steps
from meshlab.provision.systems.operations import create_operation
from support import clock
from support.message_values import extract_values
from support.provision.omni_classes import make_omni_cluster_step, run_with_omni


def get_worker_labels(site: OmniSite) -> dict[str, str]:
    return dict(site.client.get(types.MACHINE_LABELS, site.worker.hardware.uuid).labels)


def set_labels(site: OmniSite, uuid: str, labels: dict[str, str]) -> None:
    existing = site.client.get(types.MACHINE_LABELS, uuid)
    site.client.update(existing, existing.spec, labels)
    clock.until(
        lambda: labels.items() <= site.client.get(types.MACHINE_STATUS, uuid).labels.items(), "its labels"
    )


def is_worker_unallocated(site: OmniSite) -> bool:
    status = site.client.get(types.MACHINE_STATUS, site.worker.hardware.uuid)
    return site.worker.config is None and not status.spec.cluster


@pytest.mark.parametrize("how", ["retired", "out of the spec", "destroyed"])
def test_worker_joins_by_class_and_keeps_foreign_labels(
    how: str, tmp_path: Path, cluster: Topology, target: Target
) -> None:
    step = make_omni_cluster_step(with_machine_class(cluster), target, "master-1", "worker-1")

    def scenario(site: OmniSite, context: OperationContext) -> None:
        set_labels(site, site.worker.hardware.uuid, {"rack": "7"})
        create_operation(step).perform(context)
        clock.until(lambda: site.worker.ready and site.master.ready, "both to run")
        node = site.client.get(types.MACHINE_SET_NODE, site.worker.hardware.uuid)
        assert (
            types.LABEL_BY_CLASS in node.labels
            and get_worker_labels(site)[machine_labels.NAME_LABEL] == "worker-1"
        )
        assert site.worker.config is not None
        assert (
            site.worker.config.get_value("machine.nodeLabels") == step.settings["nodes"]["worker-1"]["labels"]
        )
        assert create_operation(step).probe(context) == Found.with_details(cluster="hybrid")
        assert create_operation(step).find_unmet_preconditions(context) == ()
        (reason,) = create_operation(
            make_omni_cluster_step(cluster, target, "master-1", "worker-1")
        ).find_unmet_preconditions(context)
        assert extract_values(reason) == ["worker-1"] and "machine class" in reason

        if how == "retired":
            settings = {"address": site.worker.hardware.address, "lost": False}
            create_operation(replace(step, operation="omni.member", settings=settings)).undo(context)
        elif how == "out of the spec":
            fewer = make_omni_cluster_step(with_machine_class(cluster), target, "master-1")
            class_settings = {"classes": {"worker-2": "workers"}}
            assert extract_values(create_operation(fewer).find_unmet_preconditions(context)[0]) == [
                "worker-1"
            ]
            create_operation(replace(fewer, settings={**fewer.settings, **class_settings})).perform(context)
        else:
            removal = create_operation(replace(step, intent="remove"))
            removal.undo(context)
            assert removal.probe(context) == Absent() and not site.client.resources(types.MACHINE_CLASS)
        clock.until(lambda: is_worker_unallocated(site), "it to be wiped")
        assert get_worker_labels(site) == {"rack": "7"}
        assert not site.client.resources(types.CONFIG_PATCH, {machine_labels.CLUSTER_LABEL: "hybrid"})

    run_with_omni(tmp_path, target, scenario)


def test_cluster_label_resolves_duplicate_address(tmp_path: Path, target: Target) -> None:
    def scenario(site: OmniSite, context: OperationContext) -> None:
        def find_uuid() -> str:
            machines = list_eligible_machines(context, site.client)
            for candidate in machines:
                candidate.spec.network.addresses[:] = ["10.0.0.1/24"]
            machine = find_machine(machines, "10.0.0.1")
            return machine.id if machine else ""

        with pytest.raises(StepFailed, match="set the label meshlab/cluster"):
            find_uuid()
        set_labels(site, site.worker.hardware.uuid, {machine_labels.CLUSTER_LABEL: "hybrid"})
        assert find_uuid() == site.worker.hardware.uuid
        set_labels(site, site.worker.hardware.uuid, {machine_labels.CLUSTER_LABEL: "another"})
        assert find_uuid() == site.master.hardware.uuid

    run_with_omni(tmp_path, target, scenario)


def test_a_plan_removes_a_stale_machine_whose_address_another_one_has(
    tmp_path: Path, target: Target, cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    def scenario(site: OmniSite, context: OperationContext) -> None:
        stale, new = site.worker.hardware.uuid, site.master.hardware.uuid
        address = cluster.machine("worker-1").address
        list_machines = OmniClient.machines

        def share_address(client: OmniClient) -> list[Any]:
            machines = list_machines(client)
            for machine in machines:
                machine.spec.network.addresses[:] = [f"{address}/24"]
                machine.spec.connected = machine.id == new
            return machines

        monkeypatch.setattr(OmniClient, "machines", share_address)
        assert find_machine(site.client.machines(), address).id == new
        builder = PlanBuilder(cluster, target, mode="omni")
        add_stale_machine_steps(builder, context)
        (step,) = builder.steps
        assert step.natural_key == stale
        create_operation(step).undo(context)
        clock.until(lambda: [machine.id for machine in site.client.machines()] == [new], "its removal")

    run_with_omni(tmp_path, target, scenario)


def test_deleted_labels_can_be_removed_but_not_set(tmp_path: Path, target: Target) -> None:
    def scenario(site: OmniSite, _: OperationContext) -> None:
        uuid = site.worker.hardware.uuid
        kind = types.MACHINE_LABELS
        set_labels(site, uuid, {machine_labels.CLUSTER_LABEL: "hybrid"})
        deleted = replace(site.client.get(kind, uuid), id="forgotten")

        def sync(desired: DesiredResource) -> None:
            clusters.sync(
                site.client, [clusters.TemplateChange(kind, deleted.id, desired, deleted)], lambda _: None
            )

        sync(machine_labels.strip_managed_labels(deleted))
        with pytest.raises(OmniError, match="NOT_FOUND"):
            sync(machine_labels.build_labels("hybrid", deleted.id, "worker-1"))

    run_with_omni(tmp_path, target, scenario)
