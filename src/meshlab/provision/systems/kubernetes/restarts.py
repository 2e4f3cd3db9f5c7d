"""Wait until the kubelet and the static pods of a machine run its current config.

The kubelet fetches static pods every 20 seconds, so the old API server stays ready for that long after a change. An
instance is new if it started after Talos last changed its definition. Both times come from the machine's clock through
the Talos API, so the check needs neither a working API server nor a record of the old instance.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Any

from meshlab.base.parsing.coercion import dig
from meshlab.live.talos.resources import (
    KUBELET_SPEC,
    NODENAME,
    SERVICE,
    STATIC_POD,
    STATIC_POD_STATUS,
    Resource,
)
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result
from meshlab.provision.plan.settings import setting
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.kubernetes.calls import is_condition_true
from meshlab.provision.systems.kubernetes.pod_failures import wait_for_pods
from meshlab.provision.systems.kubernetes.waits import iter_static_pods, read_static_pod_log
from meshlab.provision.systems.talos.calls import MachineOperation, probe_talos

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient

_STABLE_POLLS = 4
"""How long the same instances must stay ready: 20 s on a real target.

Up to Talos 1.13 the API server has no probe, so it is Ready until it exits. Talos refreshes pod statuses every 15 s.
"""
_HINT = (
    "Correct the patches and plan again; `talosctl logs kubelet` and `talosctl containers -k` show the cause"
)


@dataclass(kw_only=True)
class ComponentsRestarted(MachineOperation, WaitOperation):
    """Wait for the new instances on one machine."""

    name = "talos.components"

    restarts_kubelet: bool = setting(key="kubelet")

    def check(self, context: OperationContext) -> Probe:
        with probe_talos(context, self.address, self.step.title) as client:
            if self.restarts_kubelet and not _has_kubelet_restarted(client, context.connections.through_omni):
                return Absent("the kubelet is not healthy with its new configuration yet", _HINT)
            # Talos updates the control plane's definitions only while etcd is healthy (v1.13.9,
            # ``control_plane_static_pod.go``).
            etcd = next((service for service in client.list(SERVICE) if service.id == "etcd"), None)
            if etcd is not None and not etcd.data.get("healthy"):
                return Absent("etcd is not healthy, so Talos does not update the static pods", _HINT)
            node = next((resource.data["nodename"] for resource in client.list(NODENAME)), "")
            definitions = client.list(STATIC_POD)
            statuses = {resource.id: resource.data for resource in client.list(STATIC_POD_STATUS)}
        if etcd is not None and not any(item.id == "kube-apiserver" for item in definitions):
            return Absent(f"Talos has not defined kube-apiserver on {node} yet", _HINT)
        containers = []
        for definition in definitions:
            metadata = definition.data["metadata"]
            namespace = metadata.get("namespace") or "default"
            status = statuses.get(f"{namespace}/{metadata['name']}-{node}", {})
            if problem := _explain_outdated(definition, status):
                return Absent(f"{metadata['name']} on {node} {problem}", _HINT)
            containers += [entry.get("containerID") for entry in status.get("containerStatuses") or ()]
        return Found.with_details(containers=containers)

    def wait_until(self, context: OperationContext, check: Callable[[], Probe], deadline_s: float) -> Result:
        probes: list[Probe] = []

        def check_stable() -> Probe:
            probe = check()
            is_stable = probes[-_STABLE_POLLS:] == [probe] * _STABLE_POLLS
            probes.append(probe)
            if isinstance(probe, Found) and not is_stable:
                return Absent("checking that the components stay ready", _HINT)
            return probe

        return wait_for_pods(
            context,
            check_stable,
            deadline_s,
            self.step.title,
            lambda: iter_static_pods(context, self.address, "kube"),
            log=read_static_pod_log,
        )


def _has_kubelet_restarted(client: TalosClient, through_omni: bool) -> bool:
    service = next((resource for resource in client.list(SERVICE) if resource.id == "kubelet"), None)
    if service is None or not (service.data["running"] and service.data["healthy"]):
        return False
    if through_omni:
        # Omni does not grant the role that can read KubeletSpec. Talos stops the kubelet as soon as that changes,
        # and the machine's turn ends only some time after it has confirmed the config.
        return True
    return not any(_changed_after(spec, service.updated) for spec in client.list(KUBELET_SPEC))


def _explain_outdated(definition: Resource, status: Mapping[str, Any]) -> str:
    """Return why a pod's status is not that of a ready instance of its definition; empty if it is."""
    if status.get("phase") == "Succeeded":
        return ""
    starts = [dig(entry, "state", "running", "startedAt") for entry in status.get("containerStatuses") or ()]
    are_all_running = starts and all(starts)
    if not are_all_running or not is_condition_true({"status": status}, "Ready"):
        return "is not ready"
    started_at = min(datetime.fromisoformat(str(start)) for start in starts)
    return "still runs its old configuration" if _changed_after(definition, started_at) else ""


def _changed_after(definition: Resource, started_at: datetime | None) -> bool:
    # The first version has no older instance, and may date from before the clock was set.
    if definition.version == "1" or definition.updated is None or started_at is None:
        return False
    # The kubelet reports whole seconds.
    return definition.updated.replace(microsecond=0) > started_at
