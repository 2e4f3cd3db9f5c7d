"""The Kubernetes checks that `meshlab verify` runs against a live cluster."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Claim, Subject, versions_claim
from meshlab.provision.systems.kubernetes.calls import is_true, kubernetes_errors, rolled_out
from meshlab.provision.systems.kubernetes.failures import SYSTEM, containers, describe, reading_pods
from meshlab.provision.systems.kubernetes.waits import phase, unplaced
from meshlab.provision.systems.permissions import Right, on_kubernetes

_LEADERS = ("kube-scheduler", "kube-controller-manager")
_NAMED = 10


def api_servers(context: Context, subject: Subject) -> Iterator[Claim]:
    """The Kubernetes API is ready on every control-plane node."""
    ready = [
        machine["name"] for machine in subject.masters if context.connections.api_ready(machine["address"])
    ]
    yield Claim(
        "the Kubernetes API is ready on every control-plane node",
        f"ready on {', '.join(ready)}",
        len(ready) == len(subject.masters),
    )


def nodes(context: Context, subject: Subject) -> Iterator[Claim]:
    """Every machine is a Ready node with the spec's zone label and Kubernetes version."""
    with kubernetes_errors("reading the nodes"):
        nodes_by_name = {
            node["metadata"]["name"]: node for node in context.connections.kubernetes.list("v1", "Node")
        }
    ready = [
        machine["name"]
        for machine in subject.machines
        if machine["name"] in nodes_by_name and is_true(nodes_by_name[machine["name"]], "Ready")
    ]
    yield Claim(
        "every machine is a Ready node",
        f"{len(ready)} of {len(subject.machines)}",
        len(ready) == len(subject.machines),
    )
    zone = "topology.kubernetes.io/zone"
    correctly_labelled = [
        machine["name"]
        for machine in subject.machines
        if _label(nodes_by_name.get(machine["name"]), zone) == machine["place"]
    ]
    yield Claim(
        "every node has the correct zone label",
        f"{len(correctly_labelled)} of {len(subject.machines)}",
        len(correctly_labelled) == len(subject.machines),
    )
    node_info = {name: node.get("status", {}).get("nodeInfo", {}) for name, node in nodes_by_name.items()}
    versions = {name: str(info.get("kubeletVersion", "")) for name, info in node_info.items()}
    yield versions_claim("node", "Kubernetes", str(subject.parts["kubernetes"]["version"]), versions)


def _label(node: dict[str, Any] | None, label: str) -> str:
    return str((node or {}).get("metadata", {}).get("labels", {}).get(label, ""))


def leases(context: Context, subject: Subject) -> Iterator[Claim]:
    """The scheduler and the controller manager hold their leases."""
    for name in _LEADERS:
        yield _if_permitted(f"{name} holds its leader lease", partial(_lease_held, context, name))


def _lease_held(context: Context, name: str) -> tuple[str, bool]:
    """Wait for a renewal: a dead holder stays in its Lease, and our clock may differ from the nodes'."""

    def read() -> dict[str, Any]:
        lease = context.connections.kubernetes.find("coordination.k8s.io/v1", "Lease", name, SYSTEM)
        return dict((lease or {}).get("spec") or {})

    first = lease = read()
    deadline = time.monotonic() + min(first.get("leaseDurationSeconds", 15), 60)
    while holder := str(lease.get("holderIdentity") or "").partition("_")[0]:
        if lease.get("renewTime") != first.get("renewTime"):
            return f"renewed by {holder}", True
        if time.monotonic() > deadline or context.stop.wait(min(1.0, context.target.patience.poll)):
            return f"{holder} has not renewed it since {lease.get('renewTime')}", False
        lease = read()
    return "no holder", False


def system_pods(context: Context, subject: Subject) -> Iterator[Claim]:
    """The system pods are Ready."""
    yield _if_permitted(f"the pods in {SYSTEM} are Ready", partial(_system_pods_ready, context))


def _system_pods_ready(context: Context) -> tuple[str, bool]:
    api = context.connections.kubernetes
    # Finished pods linger after Jobs and node shutdowns; a missing replacement shows in its workload's status.
    pods = [
        pod
        for pod in api.list("v1", "Pod", SYSTEM)
        if phase(pod) not in ("Succeeded", "Failed") and "deletionTimestamp" not in pod["metadata"]
    ]
    unready = [pod for pod in pods if not is_true(pod, "Ready")]
    problems = [
        f"{pod['metadata']['name']} is {phase(pod)}, not Ready{unplaced(pod)}" for pod in unready[:_NAMED]
    ]
    for kind in ("DaemonSet", "Deployment"):
        for workload in api.list("apps/v1", kind, SYSTEM):
            if not rolled_out(workload):
                problems.append(f"{kind} {workload['metadata']['name']} is not rolled out")
    if failing := next((container for container in containers(unready) if container.failure), None):
        problems.append(describe(context, failing))
    return "; ".join([f"{len(pods) - len(unready)} of {len(pods)}", *problems]), bool(pods) and not problems


def _if_permitted(check: str, measure: Callable[[], tuple[str, bool]]) -> Claim:
    """Skip a check that restricted credentials may not run, such as those issued for an older plan."""
    from meshlab.live.kubernetes import KubernetesError

    try:
        return Claim(check, *measure())
    except KubernetesError as error:
        if error.status != 403:
            raise
        return Claim.skipped(check, f"{error}; `meshlab plan --policy` lists the permissions")


def rights() -> set[Right]:
    """Return the permissions that these checks need."""
    return on_kubernetes("list", "nodes").union(
        on_kubernetes("get", "leases.coordination.k8s.io", SYSTEM, *_LEADERS),
        on_kubernetes("list", "daemonsets.apps", SYSTEM),
        on_kubernetes("list", "deployments.apps", SYSTEM),
        reading_pods(SYSTEM),
    )


CLAIMS = (
    api_servers,
    nodes,
    leases,
    system_pods,
)
