"""Delete a cluster in Omni, and wait for Omni to tear resources down."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from meshlab.live.omni import clusters, machine_labels
from meshlab.live.omni import resources as types
from meshlab.live.omni.client import OmniClient
from meshlab.live.talos.resources import Resource
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.step import Step
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.state.records import RecordKind
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.omni.calls import connect_to_omni, find_offline_machines, has_address
from meshlab.provision.systems.omni.ownership import OWNED_TYPES, classify

CLUSTER_RESOURCE = "the cluster in Omni"


@dataclass(kw_only=True)
class DeleteOmniCluster(Operation):
    """The cluster in Omni, for removal only. Omni wipes its machines, except those at the `left_out` addresses."""

    name = "omni.cluster"
    repeatable = True
    marks_resources = True
    systems = ("omni",)
    destroys_when_undone = Destroys.SYSTEM_VOLUMES

    left_out: list[str] = setting(default_factory=list, always=True)
    cloud_addresses: list[str] = setting(key="cloud", default_factory=list, always=True)

    def list_machines(self) -> tuple[str, ...]:
        return self.step.affected_components

    def name_resource(self) -> str:
        return CLUSTER_RESOURCE

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        with connect_to_omni(context, self.step.title) as omni:
            labelled_resources = machine_labels.list_managed(omni, context.cluster)
        ownership = context.ownership
        return [classify(ownership, item) for item in labelled_resources if item.type in OWNED_TYPES]

    def probe(self, context: OperationContext) -> Probe:
        with connect_to_omni(context, self.step.title) as omni:
            remaining = clusters.list_cluster_resources(omni, context.cluster)
            remaining += machine_labels.list_managed(omni, context.cluster)
        if not (any(item.type in OWNED_TYPES for item in remaining) or _has_written(context)):
            return Absent()  # someone else has labelled machines for a cluster of this name
        return Found.with_details(resources=len(remaining)) if remaining else Absent()

    def perform(self, context: OperationContext) -> Result:
        raise StepFailed(f"{self.step.title}: only a bring-up plan can create the cluster")

    def undo(self, context: OperationContext) -> Result:
        """Delete the cluster.

        Excluded machines and offline instances are unlinked first, or Omni would wait indefinitely to reset
        them. A later step deletes each instance along with its disk.
        """
        with connect_to_omni(context, self.step.title, mutating=True) as omni:
            machines = [machine for machine in omni.machines() if machine.spec.cluster == context.cluster]
            instances = [machine for machine in machines if _is_at_any(machine, self.cloud_addresses)]
            excluded = {machine.id for machine in machines if _is_at_any(machine, self.left_out)}
            offline = {machine.id for machine in find_offline_machines(context, instances)}
            for uuid in sorted(excluded | offline):
                omni.remove(types.LINK, uuid)
            clusters.delete(
                omni, context.cluster, make_teardown_waiter(context, omni, self.step, self.left_out)
            )
        return Result()


def make_teardown_waiter(
    context: OperationContext, omni: OmniClient, step: Step, left_out: Sequence[str] = ()
) -> Callable[[Callable[[], list[str]]], None]:
    """Return a function that waits for Omni's teardown, and names the machines that block it."""

    def wait(list_remaining: Callable[[], list[str]]) -> None:
        def check_removed() -> Probe:
            remaining = list_remaining()
            if not remaining:
                return Found()
            return Absent(f"Omni is still removing {', '.join(remaining[:3])}{describe_disconnected()}")

        context.wait_until(check_removed, context.target.timeouts.deletion, step.title)

    def describe_disconnected() -> str:
        names = [
            machine.spec.network.hostname or machine.id
            for machine in omni.machines()
            if machine.spec.cluster == context.cluster
            and not machine.spec.connected
            and not _is_at_any(machine, left_out)
        ]
        if not names:
            return ""
        hint = ", or skip it with --leave-out" if step.intent == "remove" else ""
        return f" and is waiting for {', '.join(names)} (disconnected): power it on{hint}"

    return wait


def _is_at_any(machine: Resource, addresses: Sequence[str]) -> bool:
    return any(has_address(machine, address) for address in addresses)


def _has_written(context: OperationContext) -> bool:
    """Return whether the journal shows an attempt to create or delete the cluster in Omni since the last destroy."""
    steps = ("omni/cluster", "remove/omni/cluster")
    return any(row.step in steps and row.kind is RecordKind.INTENT for row in context.ownership.current_rows)
