"""Build the pod status that a kubelet reports from the runtime's state."""

import hashlib

from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.pods.pods import ContainerState, PodState


def _build_condition(
    pod: Object, condition_type: str, is_true: bool, reason: str = "", message: str = ""
) -> Object:
    condition: Object = {"type": condition_type, "status": str(is_true)}
    old = meta.find_condition(pod, condition_type) or {}
    since = old.get("lastTransitionTime") if old.get("status") == condition["status"] else None
    condition["lastTransitionTime"] = since or meta.now()
    if not is_true and reason:
        condition |= {"reason": reason, "message": message}
    return condition


def _parse_waiting_reason(message: str) -> str:
    prefix = message.partition(":")[0].strip()
    return prefix if prefix.isidentifier() else "ContainerCreating"


def _build_container_status(
    pod: Object, container: Object, state: PodState | None, waiting_message: str, prior_restarts: int
) -> Object:
    name, image = container["name"], container["image"]
    not_created = ContainerState(False, False, False, 0, state.message if state else "")
    current = state.containers.get(name, not_created) if state else not_created
    restarts = current.restarts + prior_restarts
    entry: Object = {
        "name": name,
        "image": image,
        "imageID": "",
        "ready": current.ready,
        "restartCount": restarts,
        "started": current.started,
    }
    if current.running and state is not None and state.started_at is not None:
        digest = hashlib.sha256(f"{pod['metadata']['uid']}/{name}/{restarts}".encode()).hexdigest()
        entry["state"] = {"running": {"startedAt": meta.format_timestamp(state.started_at)}}
        entry["containerID"] = f"containerd://{digest}"
        entry["imageID"] = f"{image}@sha256:{hashlib.sha256(image.encode()).hexdigest()}"
    elif state is not None and state.phase in ("Succeeded", "Failed"):
        entry["state"] = _build_terminated_state(0 if state.phase == "Succeeded" else 1)
    else:
        message = waiting_message or current.message
        entry["state"] = {"waiting": {"reason": _parse_waiting_reason(message)}}
        if message:
            entry["state"]["waiting"]["message"] = message
    if (code := current.previous_exit_code) is not None:
        # A negative code is a signal number.
        entry["lastState"] = _build_terminated_state(code if code >= 0 else 128 - code)
    return entry


def _build_terminated_state(exit_code: int) -> Object:
    return {"terminated": {"exitCode": exit_code, "reason": "Error" if exit_code else "Completed"}}


def _build_completed_status(container: Object) -> Object:
    return {
        "name": container["name"],
        "image": container["image"],
        "imageID": "",
        "ready": True,
        "restartCount": 0,
        "started": False,
        "state": _build_terminated_state(0),
    }


def build_pod_status(
    pod: Object,
    state: PodState | None,
    *,
    host: str,
    address: str,
    start_time: str,
    waiting_message: str = "",
    prior_restarts: int = 0,
) -> Object:
    """Build the ``status`` of a pod.

    Parameters
    ----------
    state
        The runtime's state, or None if the pod has not started.
    host, address
        The IP addresses of the node and of the pod.
    waiting_message
        The reason the pod has not started.
    prior_restarts
        The restart count carried over from earlier boots of the machine.
    """
    phase = state.phase if state is not None else "Pending"
    ready = state is not None and phase == "Running" and state.ready
    names = [c["name"] for c in pod["spec"]["containers"]]
    unready_message = f"containers with unready status: [{' '.join(names)}]"
    reason = "PodCompleted" if phase == "Succeeded" else "ContainersNotReady"
    gates = [gate["conditionType"] for gate in pod["spec"].get("readinessGates") or ()]
    closed_gates = [gate for gate in gates if (meta.find_condition(pod, gate) or {}).get("status") != "True"]
    gate_message = f"readiness gates that are not True: {', '.join(closed_gates)}"
    conditions = [
        _build_condition(pod, "PodReadyToStartContainers", state is not None),
        _build_condition(pod, "Initialized", True),
        _build_condition(pod, "Ready", False, "ReadinessGatesNotReady", gate_message)
        if ready and closed_gates
        else _build_condition(pod, "Ready", ready, reason, unready_message),
        _build_condition(pod, "ContainersReady", ready, reason, unready_message),
        _build_condition(pod, "PodScheduled", True),
    ]
    managed_types = {c["type"] for c in conditions}
    conditions += [c for c in pod.get("status", {}).get("conditions") or () if c["type"] not in managed_types]
    status: Object = {
        "phase": phase,
        "conditions": conditions,
        "hostIP": host,
        "hostIPs": [{"ip": host}],
        "startTime": start_time,
        "qosClass": pod.get("status", {}).get("qosClass", "BestEffort"),
        "containerStatuses": [
            _build_container_status(pod, container, state, waiting_message, prior_restarts)
            for container in pod["spec"]["containers"]
        ],
    }
    # The runtime creates the containers only after the init containers have succeeded.
    if state is not None and state.containers and (init_containers := pod["spec"].get("initContainers")):
        status["initContainerStatuses"] = list(map(_build_completed_status, init_containers))
    if state is not None and address:
        status |= {"podIP": address, "podIPs": [{"ip": address}]}
    return status
