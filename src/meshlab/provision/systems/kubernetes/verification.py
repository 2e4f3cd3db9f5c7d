"""The Kubernetes checks that `meshlab verify` runs against a live cluster."""

import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NamedTuple

from meshlab.live.kubernetes import KubernetesError
from meshlab.model.components.settings import FLANNEL_SOURCE_PORTS_FLAG
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import VerificationResult, VerificationSubject, verify_versions
from meshlab.provision.systems.kubernetes.calls import (
    is_condition_true,
    is_rolled_out,
    translate_kubernetes_errors,
)
from meshlab.provision.systems.kubernetes.flannel import POLICY_CONTAINER, list_features
from meshlab.provision.systems.kubernetes.pod_failures import (
    SYSTEM_NAMESPACE,
    describe_failure,
    get_pod_read_permissions,
    iter_containers,
)
from meshlab.provision.systems.kubernetes.waits import describe_scheduling_failure, get_pod_phase
from meshlab.provision.systems.permissions import Permission, allow_kubernetes

_LEADER_LEASES = ("kube-scheduler", "kube-controller-manager")
_MAX_LISTED_PODS = 10


class _Measurement(NamedTuple):
    """What a check saw, and whether its claim holds."""

    measured: str
    holds: bool


def check_api_servers(
    context: OperationContext, subject: VerificationSubject
) -> Iterator[VerificationResult]:
    """The Kubernetes API is ready on every control-plane node."""
    ready = [
        machine["name"]
        for machine in subject.control_plane_nodes
        if context.connections.is_api_ready(machine["address"])
    ]
    yield VerificationResult(
        "the Kubernetes API is ready on every control-plane node",
        f"ready on {', '.join(ready)}",
        len(ready) == len(subject.control_plane_nodes),
    )


def check_nodes(context: OperationContext, subject: VerificationSubject) -> Iterator[VerificationResult]:
    """Every machine is a Ready node with the spec's zone label and Kubernetes version."""
    with translate_kubernetes_errors("reading the nodes"):
        nodes_by_name = {
            node["metadata"]["name"]: node for node in context.connections.kubernetes.list("v1", "Node")
        }
    ready = [
        machine["name"]
        for machine in subject.machines
        if machine["name"] in nodes_by_name and is_condition_true(nodes_by_name[machine["name"]], "Ready")
    ]
    yield VerificationResult(
        "every machine is a Ready node",
        f"{len(ready)} of {len(subject.machines)}",
        len(ready) == len(subject.machines),
    )
    zone = "topology.kubernetes.io/zone"
    correctly_labelled = [
        machine["name"]
        for machine in subject.machines
        if _get_label(nodes_by_name.get(machine["name"]), zone) == machine["place"]
    ]
    yield VerificationResult(
        "every node has the correct zone label",
        f"{len(correctly_labelled)} of {len(subject.machines)}",
        len(correctly_labelled) == len(subject.machines),
    )
    node_info = {name: node.get("status", {}).get("nodeInfo", {}) for name, node in nodes_by_name.items()}
    versions = {name: str(info.get("kubeletVersion", "")) for name, info in node_info.items()}
    yield verify_versions("node", "Kubernetes", str(subject.expectations["kubernetes"]["version"]), versions)


def _get_label(node: dict[str, Any] | None, label: str) -> str:
    return str((node or {}).get("metadata", {}).get("labels", {}).get(label, ""))


def check_leader_leases(
    context: OperationContext, subject: VerificationSubject
) -> Iterator[VerificationResult]:
    """The scheduler and the controller manager hold their leases."""
    for name in _LEADER_LEASES:
        yield _check_if_permitted(
            f"{name} holds its leader lease", partial(_wait_for_lease_renewal, context, name)
        )


def _wait_for_lease_renewal(context: OperationContext, name: str) -> _Measurement:
    """Wait for a renewal: a dead holder stays in its Lease, and our clock may differ from the nodes'."""

    def read() -> dict[str, Any]:
        lease = context.connections.kubernetes.find("coordination.k8s.io/v1", "Lease", name, SYSTEM_NAMESPACE)
        return dict((lease or {}).get("spec") or {})

    initial_lease = lease = read()
    deadline = time.monotonic() + min(initial_lease.get("leaseDurationSeconds", 15), 60)
    # A holder identity has the form HOSTNAME_UUID.
    while holder := str(lease.get("holderIdentity") or "").partition("_")[0]:
        if lease.get("renewTime") != initial_lease.get("renewTime"):
            return _Measurement(f"renewed by {holder}", holds=True)
        if time.monotonic() > deadline or context.stop.wait(min(1.0, context.target.timeouts.poll)):
            return _Measurement(f"{holder} has not renewed it since {lease.get('renewTime')}", holds=False)
        lease = read()
    return _Measurement("no holder", holds=False)


def check_system_pods(
    context: OperationContext, subject: VerificationSubject
) -> Iterator[VerificationResult]:
    """The system pods are Ready."""
    yield _check_if_permitted(
        f"the pods in {SYSTEM_NAMESPACE} are Ready", partial(_measure_system_pods, context)
    )


def _measure_system_pods(context: OperationContext) -> _Measurement:
    api = context.connections.kubernetes
    # Finished pods linger after Jobs and node shutdowns; a missing replacement shows in its workload's status.
    pods = [
        pod
        for pod in api.list("v1", "Pod", SYSTEM_NAMESPACE)
        if get_pod_phase(pod) not in ("Succeeded", "Failed") and "deletionTimestamp" not in pod["metadata"]
    ]
    unready = [pod for pod in pods if not is_condition_true(pod, "Ready")]
    problems = [
        f"{pod['metadata']['name']} is {get_pod_phase(pod)}, not Ready{describe_scheduling_failure(pod)}"
        for pod in unready[:_MAX_LISTED_PODS]
    ]
    for kind in ("DaemonSet", "Deployment"):
        for workload in api.list("apps/v1", kind, SYSTEM_NAMESPACE):
            if not is_rolled_out(workload):
                problems.append(f"{kind} {workload['metadata']['name']} is not rolled out")
    if failing := next((container for container in iter_containers(unready) if container.failure), None):
        problems.append(describe_failure(context, failing))
    ready_count = f"{len(pods) - len(unready)} of {len(pods)}"
    return _Measurement("; ".join([ready_count, *problems]), holds=bool(pods) and not problems)


def check_flannel_policies(
    context: OperationContext, subject: VerificationSubject
) -> Iterator[VerificationResult]:
    """flannel runs the container that enforces NetworkPolicies."""
    if subject.expectations["kubernetes"].get("flannel_sync_command"):
        measure = partial(_measure_flannel, context, POLICY_CONTAINER, "no NetworkPolicy is enforced")
        yield _check_if_permitted(f"flannel runs {POLICY_CONTAINER}", measure)


def check_flannel_source_ports(
    context: OperationContext, subject: VerificationSubject
) -> Iterator[VerificationResult]:
    """flannel keeps the source ports of chain nodes."""
    if command := subject.expectations["kubernetes"].get("source_ports_sync_command"):
        problem = "chain nodes get few inbound peers"
        measure = partial(_measure_flannel, context, FLANNEL_SOURCE_PORTS_FLAG, problem)
        result = _check_if_permitted("flannel keeps source ports", measure)
        if result.status == "failed":
            result = VerificationResult.pending(result.claim, result.measured, command)
        yield result


def _measure_flannel(context: OperationContext, feature: str, problem: str) -> _Measurement:
    for daemon_set in context.connections.kubernetes.list("apps/v1", "DaemonSet", SYSTEM_NAMESPACE):
        if feature in list_features(daemon_set):
            return _Measurement(f"in DaemonSet {daemon_set['metadata']['name']}", holds=True)
    return _Measurement(f"{problem}: `apply` updates flannel once every node is Ready", holds=False)


def _check_if_permitted(check: str, measure: Callable[[], _Measurement]) -> VerificationResult:
    """Skip a check that restricted credentials may not run, such as those issued for an older plan."""
    try:
        return VerificationResult(check, *measure())
    except KubernetesError as error:
        if error.status != 403:
            raise
        return VerificationResult.skipped(check, f"{error}; `meshlab plan --policy` lists the permissions")


def get_permissions() -> set[Permission]:
    """Return the permissions that these checks need."""
    return allow_kubernetes("list", "nodes").union(
        allow_kubernetes("get", "leases.coordination.k8s.io", SYSTEM_NAMESPACE, *_LEADER_LEASES),
        allow_kubernetes("list", "daemonsets.apps", SYSTEM_NAMESPACE),
        allow_kubernetes("list", "deployments.apps", SYSTEM_NAMESPACE),
        get_pod_read_permissions(SYSTEM_NAMESPACE),
    )


CHECKS = (
    check_api_servers,
    check_nodes,
    check_leader_leases,
    check_system_pods,
    check_flannel_policies,
    check_flannel_source_ports,
)
