"""The readiness conditions of an emulated Talos machine, and the MachineStatus resource and event that report them."""

from typing import Any

from meshlab.emulate.talos.environment import MachineProtocol
from meshlab.emulate.talos.log import pb
from meshlab.emulate.talos.status_resources import runtime_pb
from meshlab.live.talos import resources as types

STAGE_NUMBERS = {
    "off": 0,
    "booting": 1,
    "installing": 2,
    "maintenance": 3,
    "running": 4,
    "rebooting": 5,
    "shutting down": 6,
    "resetting": 7,
    "upgrading": 8,
}
REQUIRED_SERVICES = ("apid", "machined", "kubelet")
REQUIRED_CONTROL_PLANE_SERVICES = ("etcd", "trustd")


def list_unmet_service_conditions(machine: MachineProtocol) -> list[tuple[str, str]]:
    """Return the ``services`` condition and its reason, or nothing if all required services are healthy."""
    if machine.config is None:
        return []
    names = REQUIRED_SERVICES + (REQUIRED_CONTROL_PLANE_SERVICES if machine.config.is_control_plane else ())
    problems = []
    for name in names:
        service = machine.services.get(name)
        if service is None or service.state != "Running" or service.healthy is False:
            problem = "not healthy" if service and service.state == "Running" else "not running"
            problems.append(f"{name} {problem}")
        elif service.healthy is None:
            problems.append(f"{name} health unknown")
    return [("services", ", ".join(problems))] if problems else []


def list_unmet_pod_conditions(machine: MachineProtocol) -> list[tuple[str, str]]:
    """Return the ``staticPods`` condition and its reason, or nothing if all static pods are ready."""
    pods = sorted(machine.store.specs(types.STATIC_POD_STATUS).items())
    problems = [f"{id} not ready" for id, pod in pods if pod.pod_status["conditions"][0]["status"] != "True"]
    return [("staticPods", ", ".join(problems))] if problems else []


def publish_status(machine: MachineProtocol, ready: bool, unmet_conditions: list[tuple[str, str]]) -> bool:
    """Publish the MachineStatus resource and return whether it changed."""
    old_status = machine.store.get(types.MACHINE_STATUS, "machine")
    spec = runtime_pb.MachineStatusSpec(**_build_status_fields(machine, ready, unmet_conditions))
    new_status = machine.store.put(types.MACHINE_STATUS, "machine", spec)
    return old_status is not new_status


def publish_status_event(
    machine: MachineProtocol, ready: bool, unmet_conditions: list[tuple[str, str]]
) -> None:
    """Add the same status to the machine's event log."""
    machine.events.publish(pb.MachineStatusEvent(**_build_status_fields(machine, ready, unmet_conditions)))


def _build_status_fields(
    machine: MachineProtocol, ready: bool, unmet_conditions: list[tuple[str, str]]
) -> dict[str, Any]:
    conditions = [{"name": name, "reason": reason} for name, reason in unmet_conditions]
    return {"stage": STAGE_NUMBERS[machine.stage], "status": {"ready": ready, "unmet_conditions": conditions}}
