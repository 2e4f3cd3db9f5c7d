"""Choose the logs that can explain a snapshot, so that the triage of a running cluster reads no others."""

import math
from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from meshlab.base.parsing.coercion import dig
from meshlab.importers.snapshot import Record, Snapshot
from meshlab.incident.catalogue.table import BUILT_IN
from meshlab.incident.detect.capture import capture_state, iter_container_statuses
from meshlab.incident.detect.interface import Evidence
from meshlab.incident.graph.alerts import Alert, select_focus
from meshlab.incident.graph.causes import diagnose_objects
from meshlab.incident.graph.clients import Clients
from meshlab.incident.graph.dependencies import is_application_failure
from meshlab.incident.graph.interface import Failure, ObjectDiagnosis
from meshlab.incident.graph.logs import LogIndex
from meshlab.incident.graph.objects import ObjectIndex
from meshlab.model import Topology
from meshlab.model.profiles.deployment import CHAIN_NAMESPACE

MAX_LOGS = 24
MAX_OBJECTS_PER_CAUSE = 2


class ContainerLog(NamedTuple):
    """A log that the Kubernetes API serves."""

    namespace: str
    pod: str
    container: str
    previous: bool = False


class MachineLog(NamedTuple):
    """A log that the Talos API serves: that of a service, a static pod or the ``kernel``."""

    machine: str
    program: str
    is_static_pod: bool = False


def list_needed_logs(
    snapshot: Snapshot, topology: Topology, about: str | None = None, alert: Alert | None = None
) -> list[ContainerLog | MachineLog]:
    """Return the logs of the root causes, of their clients and servers, and of other workloads; at most `MAX_LOGS`."""
    evidence = Evidence((), topology)
    objects = ObjectIndex(capture_state(snapshot, evidence, math.nan))
    no_logs = LogIndex(objects, evidence)
    diagnosis = diagnose_objects(objects, no_logs, evidence, BUILT_IN)
    logs: list[ContainerLog | MachineLog] = []
    if not any(server.health.state == "up" for server in snapshot.get_records("ApiServer")):
        members = (service for service in snapshot.get_records("TalosService") if service.name == "etcd")
        logs += (MachineLog(service.node, "kube-apiserver", is_static_pod=True) for service in members)
    for cause in diagnosis.causes:
        for failure in cause.failures[:MAX_OBJECTS_PER_CAUSE]:
            logs += _list_own_logs(failure)
    clients = Clients(objects, no_logs)
    if focus := select_focus(about, alert, clients):
        in_focus = set(map(objects.get_workload, (*focus.records, *focus.servers)))
        logs[:0] = islice(
            _list_ready_logs(sorted(in_focus, key=lambda record: record.key), objects), MAX_LOGS // 2
        )
    # Only its log shows whether a client fails because of a server or for a reason of its own.
    applications = {one.workload: one for one in reversed(diagnosis.failures) if is_application_failure(one)}
    for failure in applications.values():
        logs += _list_own_logs(failure)
    logs += _list_client_logs(diagnosis, objects, clients)
    for failure in applications.values():
        logs += _list_server_logs(failure, clients)
    logs += _list_ready_logs(_order_workloads(clients, diagnosis), objects)
    return list(islice(dict.fromkeys(logs), MAX_LOGS))


def _order_workloads(clients: Clients, diagnosis: ObjectDiagnosis) -> list[Record]:
    """Return the cluster DNS, the workloads near a failure, other applications, and then the rest of kube-system."""
    objects = clients.objects
    affected = {failure.check.namespace for failure in diagnosis.failures}
    dns = set(clients.list_servers(clients.dns))
    # An operator's pods have no built-in controller, so one of them stands for their owner.
    others = {
        pod.owner or pod.key: pod
        for pod in objects.pods
        if pod.health.state == "up" and not (objects.get_controller(pod) or objects.is_static(pod))
    }
    return sorted(
        (*objects.controllers, *others.values()),
        key=lambda workload: (
            workload not in dns,
            workload.namespace not in affected,
            workload.namespace == "kube-system",
            workload.kind != "StatefulSet",
            workload.kind == "Pod",
        ),
    )


def _list_ready_logs(workloads: list[Record], objects: ObjectIndex) -> Iterator[ContainerLog]:
    """Yield the logs of one Ready pod of each workload."""
    for workload in workloads:
        yield from _list_ready_pod_logs(objects.get_pods(workload), objects)


def _list_ready_pod_logs(pods: list[Record], objects: ObjectIndex) -> Iterator[ContainerLog]:
    for pod in islice(filter(objects.is_up, pods), 1):
        yield from _list_container_logs(pod, only_failing=False)


def _list_own_logs(failure: Failure) -> Iterator[ContainerLog | MachineLog]:
    check = failure.check
    if failure.kind == "Pod" and failure.record:
        yield from _list_container_logs(failure.record, only_failing=True)
    elif failure.layer != "workload" and check.node:
        programs = {"service": check.name, "etcd": "etcd", "node": "kubelet", "pressure": "kubelet"}
        yield MachineLog(check.node, programs.get(check.kind, "controller-runtime"))
        yield MachineLog(check.node, "kernel")


def _list_container_logs(pod: Record, *, only_failing: bool) -> Iterator[ContainerLog]:
    """Yield the logs of the containers that have started. A chain's clients depend on each other, so all count."""
    for status in iter_container_statuses(pod):
        has_exited = bool(dig(status, "lastState", "terminated"))
        if only_failing and status.get("ready") and not has_exited and pod.namespace != CHAIN_NAMESPACE:
            continue
        log = ContainerLog(pod.namespace, pod.name, str(status.get("name")))
        # If the container has crashed again since the snapshot, its previous log is gone.
        has_stopped = has_exited or dig(status, "state", "terminated")
        if dig(status, "state", "running") is not None or (only_failing and has_stopped):
            yield log
        if only_failing and has_exited:
            yield log._replace(previous=True)


def _list_client_logs(
    diagnosis: ObjectDiagnosis, objects: ObjectIndex, clients: Clients
) -> Iterator[ContainerLog]:
    """Yield the logs that can show whether a broken reference is used."""
    broken = [*(cause.lead for cause in diagnosis.causes), *diagnosis.unused]
    broken = [failure for failure in broken if failure.check.kind in ("endpoints", "reference")]
    paths = {failure.path for failure in broken}
    workloads = [failure.workload for failure in broken if failure.workload]
    workloads += (
        setting.workload
        for setting in clients.settings
        if f"{setting.address.namespace}/{setting.address.name}" in paths
    )
    for workload in workloads:
        for pod in objects.get_pods(workload)[:1]:
            yield from _list_container_logs(pod, only_failing=False)


def _list_server_logs(client: Failure, clients: Clients) -> Iterator[ContainerLog]:
    """Yield the logs of one ready pod behind each Service that a failing pod calls."""
    for address in clients.list_configured(client.record) if client.record else ():
        yield from _list_ready_pod_logs(clients.list_servers(address), clients.objects)
