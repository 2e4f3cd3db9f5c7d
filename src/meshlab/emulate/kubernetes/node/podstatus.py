"""Build the pod status that a kubelet reports from the runtime's state."""

import hashlib

from meshlab.emulate.kubernetes.objects import meta
from meshlab.emulate.kubernetes.objects.status import Object
from meshlab.emulate.pods.pods import PodState


def _build_condition(pod: Object, condition_type: str, is_true: bool, reason: str, message: str) -> Object:
    value = "True" if is_true else "False"
    old_condition = meta.find_condition(pod, condition_type)
    changed = old_condition is None or old_condition["status"] != value
    condition: Object = {
        "type": condition_type,
        "status": value,
        "lastProbeTime": None,
        "lastTransitionTime": meta.now()
        if changed or old_condition is None
        else old_condition.get("lastTransitionTime"),
    }
    if not is_true and reason:
        condition |= {"reason": reason, "message": message}
    return {k: v for k, v in condition.items() if v is not None}


def _parse_waiting_reason(message: str) -> str:
    prefix = message.partition(":")[0].strip()
    return prefix if prefix.isidentifier() else "ContainerCreating"


def _build_container_statuses(
    pod: Object, state: PodState | None, waiting_message: str, prior_restarts: int
) -> list[Object]:
    statuses = []
    for container in pod["spec"]["containers"]:
        container_state = state.containers.get(container["name"]) if state is not None else None
        restarts = (container_state.restarts if container_state is not None else 0) + prior_restarts
        digest = hashlib.sha256(
            f"{pod['metadata']['uid']}/{container['name']}/{restarts}".encode()
        ).hexdigest()
        running = (
            state is not None
            and container_state is not None
            and container_state.running
            and state.started_at is not None
        )
        entry: Object = {
            "name": container["name"],
            "image": container["image"],
            "imageID": "",
            "ready": bool(container_state is not None and container_state.ready),
            "restartCount": restarts,
            "started": bool(container_state is not None and container_state.started),
        }
        if running and state is not None and state.started_at is not None:
            entry["state"] = {"running": {"startedAt": meta.format_timestamp(state.started_at)}}
            entry["containerID"] = f"containerd://{digest}"
            entry["imageID"] = (
                f"{container['image']}@sha256:{hashlib.sha256(container['image'].encode()).hexdigest()}"
            )
        elif state is not None and state.phase in ("Succeeded", "Failed"):
            succeeded = state.phase == "Succeeded"
            entry["state"] = {
                "terminated": {
                    "exitCode": 0 if succeeded else 1,
                    "reason": "Completed" if succeeded else "Error",
                }
            }
        else:
            message = waiting_message
            if not message and state is not None:
                message = container_state.message if container_state is not None else state.message
            reason: Object = {"reason": _parse_waiting_reason(message)}
            if message:
                reason["message"] = message
            entry["state"] = {"waiting": reason}
        if container_state is not None and (code := container_state.previous_exit_code) is not None:
            code = code if code >= 0 else 128 - code  # A negative code is a signal number.
            entry["lastState"] = {
                "terminated": {"exitCode": code, "reason": "Error" if code else "Completed"}
            }
        statuses.append(entry)
    return statuses


def _build_completed_status(container: Object) -> Object:
    return {
        "name": container["name"],
        "image": container["image"],
        "imageID": "",
        "ready": True,
        "restartCount": 0,
        "started": False,
        "state": {"terminated": {"exitCode": 0, "reason": "Completed"}},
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
        _build_condition(pod, "PodReadyToStartContainers", state is not None, "", ""),
        _build_condition(pod, "Initialized", True, "", ""),
        _build_condition(pod, "Ready", False, "ReadinessGatesNotReady", gate_message)
        if ready and closed_gates
        else _build_condition(pod, "Ready", ready, reason, unready_message),
        _build_condition(pod, "ContainersReady", ready, reason, unready_message),
        _build_condition(pod, "PodScheduled", True, "", ""),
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
        "containerStatuses": _build_container_statuses(pod, state, waiting_message, prior_restarts),
    }
    # The runtime creates the containers only after the init containers have succeeded.
    if state is not None and state.containers and (init_containers := pod["spec"].get("initContainers")):
        status["initContainerStatuses"] = list(map(_build_completed_status, init_containers))
    if state is not None and address:
        status |= {"podIP": address, "podIPs": [{"ip": address}]}
    return status
