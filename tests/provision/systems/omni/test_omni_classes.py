"""Machine labels in Omni, and machine classes that select workers by label."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from fakes.omni_site import Joined, in_a_class
from meshlab.live.omni import clusters, labelled
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniError
from meshlab.live.omni.template import Wanted
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.omni.calls import known_as, to_be_had
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found, StepFailed
from support import clock
from support.message_values import values
from support.provision.omni_classes import asking_for, told


def labels_of(here: Joined) -> dict[str, str]:
    return dict(here.client.get(types.MACHINE_LABELS, here.worker.hardware.uuid).labels)


def give(here: Joined, uuid: str, labels: dict[str, str]) -> None:
    existing = here.client.get(types.MACHINE_LABELS, uuid)
    here.client.update(existing, existing.spec, labels)
    clock.until(
        lambda: labels.items() <= here.client.get(types.MACHINE_STATUS, uuid).labels.items(), "its labels"
    )


def is_free(here: Joined) -> bool:
    status = here.client.get(types.MACHINE_STATUS, here.worker.hardware.uuid)
    return here.worker.config is None and not status.spec.cluster


@pytest.mark.parametrize("how", ["retired", "out of the spec", "destroyed"])
def test_a_worker_comes_by_its_class_as_it_would_by_its_name_and_leaves_with_the_labels_of_others(
    how: str, tmp_path: Path, cluster: Topology, target: Target
) -> None:
    step = asking_for(in_a_class(cluster), target, "master-1", "worker-1")

    def scenario(here: Joined, context: Context) -> None:
        give(here, here.worker.hardware.uuid, {"rack": "7"})
        operation_for(step).perform(context)
        clock.until(lambda: here.worker.ready and here.master.ready, "both to run")
        node = here.client.get(types.MACHINE_SET_NODE, here.worker.hardware.uuid)
        assert types.LABEL_BY_CLASS in node.labels and labels_of(here)[labelled.NAME] == "worker-1"
        assert here.worker.config is not None
        assert here.worker.config.at("machine.nodeLabels") == step.settings["nodes"]["worker-1"]["labels"]
        assert operation_for(step).probe(context) == Found({"cluster": "hybrid"})
        assert operation_for(step).unmet(context) == ()
        (reason,) = operation_for(asking_for(cluster, target, "master-1", "worker-1")).unmet(context)
        assert values(reason) == ["worker-1"] and "machine class" in reason

        if how == "retired":
            settings = {"address": here.worker.hardware.address, "lost": False}
            operation_for(replace(step, operation="omni.member", settings=settings)).undo(context)
        elif how == "out of the spec":
            fewer = asking_for(in_a_class(cluster), target, "master-1")
            class_settings = {"classes": {"worker-2": "workers"}}
            assert values(operation_for(fewer).unmet(context)[0]) == ["worker-1"]
            operation_for(replace(fewer, settings={**fewer.settings, **class_settings})).perform(context)
        else:
            removal = operation_for(replace(step, intent="remove"))
            removal.undo(context)
            assert removal.probe(context) == Absent() and not here.client.resources(types.MACHINE_CLASS)
        clock.until(lambda: is_free(here), "it to be wiped")
        assert labels_of(here) == {"rack": "7"}
        assert not here.client.resources(types.CONFIG_PATCH, {labelled.CLUSTER: "hybrid"})

    told(tmp_path, target, scenario)


def test_of_two_machines_at_one_address_a_label_says_which_and_one_of_another_cluster_is_not_taken(
    tmp_path: Path, target: Target
) -> None:
    def scenario(here: Joined, context: Context) -> None:
        def find_uuid() -> str:
            machines = to_be_had(context, here.client)
            for candidate in machines:
                candidate.spec.network.addresses[:] = ["10.0.0.1/24"]
            machine = known_as(machines, {"address": "10.0.0.1"}, "")
            return machine.id if machine else ""

        with pytest.raises(StepFailed, match="set the label meshlab/cluster"):
            find_uuid()
        give(here, here.worker.hardware.uuid, {labelled.CLUSTER: "hybrid"})
        assert find_uuid() == here.worker.hardware.uuid
        give(here, here.worker.hardware.uuid, {labelled.CLUSTER: "another"})
        assert find_uuid() == here.master.hardware.uuid

    told(tmp_path, target, scenario)


def test_labels_that_omni_forgot_meanwhile_are_off_but_cannot_be_given(
    tmp_path: Path, target: Target
) -> None:
    def scenario(here: Joined, _: Context) -> None:
        uuid = here.worker.hardware.uuid
        kind = types.MACHINE_LABELS
        give(here, uuid, {labelled.CLUSTER: "hybrid"})
        deleted = replace(here.client.get(kind, uuid), id="forgotten")

        def sync(wanted: Wanted) -> None:
            clusters.sync(here.client, [clusters.Change(kind, deleted.id, wanted, deleted)], lambda _: None)

        sync(labelled.taken_off(deleted))
        with pytest.raises(OmniError, match="NOT_FOUND"):
            sync(labelled.labels("hybrid", deleted.id, "worker-1"))

    told(tmp_path, target, scenario)
