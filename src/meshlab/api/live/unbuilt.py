"""Tell what a bring-up has yet to create from what has failed. Both look "down" to the systems that are read."""

from __future__ import annotations

from meshlab.api.live.assessment import Assessment
from meshlab.api.live.inventory import Inventory
from meshlab.api.live.managed_state import ManagedState
from meshlab.api.live.readings import NOT_BUILT, UNKNOWN, HealthReading
from meshlab.model import Machine
from meshlab.provision.run.status import RunStatus

_AWAITED = "waits for the bring-up"
_BUILT_WITH_NODES = ("etcd", "kubernetes-api", "mesh", "management")


def mark_unbuilt(assessment: Assessment, managed: ManagedState | None) -> dict[str, HealthReading]:
    """Return the rows of a status report, with the state ``not-built`` for what does not exist yet.

    During the first bring-up, a machine that is on its way to Ready is ``booting``. What that run has built already,
    but could not be read, stays unknown.
    """
    run = managed.run if managed else None
    unread = {}
    if run is not None and _is_first_bring_up(run) and "kubernetes/nodes" in run.completed_steps:
        built = {*assessment.machines, *_BUILT_WITH_NODES}
        readings = assessment.all_readings
        unread = {name: row for name, row in readings.items() if name in built and row.state == UNKNOWN}
    return _mark_awaited(assessment, managed) | unread


def _mark_awaited(assessment: Assessment, managed: ManagedState | None) -> dict[str, HealthReading]:
    inventory = assessment.inventory
    run = managed.run if managed else None
    is_first_bring_up = run is not None and _is_first_bring_up(run)
    # A run that has stopped with an error builds nothing more, so what it left unhealthy is a failure.
    is_building = is_first_bring_up and run is not None and not run.outcome.final
    is_new = is_first_bring_up or _has_no_cluster(inventory, managed)
    readings = assessment.all_readings
    for machine in inventory.topology.machines:
        reading = readings[machine.name]
        is_untouched = reading.state == UNKNOWN and _is_unused_emulation(inventory, managed)
        if is_untouched or _is_unbuilt(inventory, machine, reading, is_new=is_new):
            readings[machine.name] = reading._replace(state=NOT_BUILT)
        elif is_building and _is_joining(inventory, machine, reading):
            readings[machine.name] = reading._replace(state="booting")

    control_plane = {readings[machine.name].state for machine in inventory.topology.control_plane}
    has_lost_machine = any(readings[name].state == "down" for name in assessment.machines)
    services_are_awaited = control_plane == {NOT_BUILT} or (is_building and not has_lost_machine)
    if not services_are_awaited:
        return readings
    for name, reading in readings.items():
        if name not in assessment.machines and reading.state != "up":
            readings[name] = HealthReading(NOT_BUILT, reading.source, _AWAITED)
        elif reading.state in (UNKNOWN, "unreachable") and name not in inventory.nodes:
            readings[name] = reading._replace(state=NOT_BUILT)
    return readings


def _is_first_bring_up(run: RunStatus) -> bool:
    return run.open and run.plan.purpose == "bring-up" and not run.is_update


def _has_no_cluster(inventory: Inventory, managed: ManagedState | None) -> bool:
    """Return whether no Node exists, and meshlab has either run nothing yet or destroyed the cluster."""
    if managed is None or inventory.nodes:
        return False
    return managed.run is None or (managed.run.plan.purpose == "destroy" and not managed.run.open)


def _is_unused_emulation(inventory: Inventory, managed: ManagedState | None) -> bool:
    """Return whether nothing can exist yet. A real cluster without credentials may have been built by other means."""
    if managed is None or managed.local_error or managed.remote_run:
        return False
    return managed.is_emulated and _has_no_cluster(inventory, managed)


def _is_unbuilt(inventory: Inventory, machine: Machine, reading: HealthReading, *, is_new: bool) -> bool:
    """Return whether a machine has never joined. In a cluster that `is_new`, less evidence is enough."""
    if machine.name in inventory.nodes or reading.state not in ("down", "unreachable", UNKNOWN):
        return False
    if _is_unconfigured(inventory, machine):
        return is_new or inventory.snapshot.covers("Node") or "kubernetes" not in inventory.contacted_systems
    return is_new and machine.name in inventory.regions and inventory.find_instances(machine) == []


def _is_unconfigured(inventory: Inventory, machine: Machine) -> bool:
    """Return whether a machine waits for its configuration, in maintenance mode or in no cluster of Omni."""
    talos = inventory.talos.get(machine.name)
    if talos is not None and talos.status.get("stage") == "maintenance":
        return True
    omni = inventory.find_omni_machine(machine)
    return omni is not None and bool(omni.status.get("connected")) and not omni.status.get("cluster")


def _is_joining(inventory: Inventory, machine: Machine, reading: HealthReading) -> bool:
    """Return whether a machine runs, and waits for its Node or for something such as the pod network."""
    node = inventory.nodes.get(machine.name)
    if node is not None and node.health.reason == "NotReady":  # its kubelet reports
        return True
    return reading.state == "degraded" and (node is None or node.health.state != "up")
