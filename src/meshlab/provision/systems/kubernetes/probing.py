"""Verify with short-lived pods that workloads are scheduled, resolve names and reach each other across sites."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from itertools import permutations
from typing import Any

from meshlab.model import LiveError, Topology
from meshlab.provision.manifests import probe
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Claim
from meshlab.provision.systems.kubernetes.calls import is_true, kubernetes_errors, unanswered
from meshlab.provision.systems.kubernetes.failures import Pod, reading_pods, wait_for_pods
from meshlab.provision.systems.kubernetes.redaction import redacted
from meshlab.provision.systems.kubernetes.waits import phase, unplaced
from meshlab.provision.systems.outcome import Absent, Found, Probe, StepFailed
from meshlab.provision.systems.permissions import Right, into_pods, on_kubernetes
from meshlab.provision.systems.talos.cluster_operations import patiently

SCHEDULED = "a probe pod is scheduled in every site"
RESOLVES = "probe pods resolve a Service name"
REACHES = "probe pods reach each other"
_NOT_EXECUTABLE = (126, 127)

Placement = Mapping[str, Sequence[str]]
"""By pod name, the nodes that it may run on."""


def placement(topology: Topology) -> dict[str, list[str]]:
    """Plan one pod per site; in a cluster with one site, two pods on different nodes."""
    sites: dict[str, list[str]] = {}
    for machine in topology.machines:
        sites.setdefault(machine.site, []).append(machine.name)
    groups = list(sites.values())
    if len(groups) == 1:
        groups = [groups[0][:1], groups[0][1:]]
    return {f"meshlab-probe-{number}": nodes for number, nodes in enumerate(groups) if nodes}


def rights(pods: Placement) -> set[Right]:
    """Return the permissions needed to run these probe pods."""
    return on_kubernetes("create patch delete", "pods", probe.NAMESPACE, *pods).union(
        reading_pods(probe.NAMESPACE),
        into_pods("exec", probe.NAMESPACE, pods),
        on_kubernetes("list", "networkpolicies.networking.k8s.io", probe.NAMESPACE),
    )


def not_run(reason: str) -> list[Claim]:
    """Return a skipped result for each probe check."""
    return [Claim.skipped(check, reason) for check in (SCHEDULED, RESOLVES, REACHES)]


def run_probes(context: Context, pods: Placement) -> list[Claim]:
    """Create the probe pods, run their checks, and delete them whatever the outcome."""
    try:
        return list(_checks(context, pods))
    finally:
        remove_probes(context, pods)


def remove_probes(context: Context, pods: Placement) -> None:
    """Delete the probe pods. Their names are fixed, so this also finds those of a runner that crashed."""
    from meshlab.live.kubernetes import KubernetesError

    def delete_pods() -> Probe:
        with kubernetes_errors("deleting the probe pods"):
            try:
                remaining = _listed(context, pods)
            except KubernetesError as error:
                if error.status != 403:
                    raise
                remaining = {}  # Without this permission, none was created.
            for name in remaining:
                # They hold no state, and a graceful deletion would hang on an unreachable node.
                context.connections.kubernetes.delete("v1", "Pod", name, probe.NAMESPACE, grace_s=0)
        return Found()

    context.wait_until(
        lambda: patiently(delete_pods), context.target.patience.retries, "deleting the probe pods"
    )


def _listed(context: Context, pods: Placement) -> dict[str, Pod]:
    labelled = context.connections.kubernetes.list("v1", "Pod", probe.NAMESPACE, labels=probe.LABEL)
    return {pod["metadata"]["name"]: pod for pod in labelled if pod["metadata"]["name"] in pods}


def _checks(context: Context, pods: Placement) -> Iterator[Claim]:
    from meshlab.live.kubernetes import KubernetesError

    try:
        running = _start(context, pods)
    except KubernetesError as error:
        yield from not_run(f"the cluster does not allow the probe pods: {error}")
        return
    except StepFailed as error:
        if context.stop.is_set():
            raise
        yield Claim(SCHEDULED, str(error), False)
        yield from not_run("the probe pods did not start")[1:]
        return
    node_by_pod = {name: str(pod["spec"]["nodeName"]) for name, pod in running.items()}
    yield Claim(SCHEDULED, f"running on {', '.join(node_by_pod.values())}", True)
    yield _executed(
        context, RESOLVES, {f"from {node_by_pod[name]}": (name, probe.RESOLVE) for name in running}
    )
    paths = {
        f"{node_by_pod[source]} to {node_by_pod[destination]}": (
            source,
            probe.download(running[destination]["status"]["podIP"]),
        )
        for source, destination in permutations(running, 2)
    }
    yield _executed(context, REACHES, paths) if paths else Claim.skipped(REACHES, "the cluster has one node")


def _start(context: Context, pods: Placement) -> dict[str, Pod]:
    """Return the pods once they run. A `KubernetesError` means that RBAC or admission control refused them."""
    from meshlab.live.kubernetes import KubernetesError

    def ensure_running() -> Probe:
        try:
            existing = _listed(context, pods)
            for name in sorted(pods.keys() - existing.keys()):
                _require_unused(context, name)
                context.connections.kubernetes.apply(probe.pod(name, _schedulable(context, pods[name])))
        except KubernetesError as error:
            if unanswered(error.status):
                return Absent(str(error))
            raise
        unready = [name for name in pods if not is_true(existing.get(name, {}), "Ready")]
        states = (
            f"{name} is {phase(existing[name])}{unplaced(existing[name])}"
            for name in unready
            if name in existing
        )
        return Absent("; ".join(states)) if unready else Found(existing)

    deadline_s = context.target.patience.pods_running
    return wait_for_pods(
        context, ensure_running, deadline_s, "probe pods", lambda: _listed(context, pods).values()
    )


def _require_unused(context: Context, name: str) -> None:
    """Applying a probe over another pod of its name would label that pod, and the cleanup would delete it."""
    pods = context.connections.kubernetes.list("v1", "Pod", probe.NAMESPACE, fields=f"metadata.name={name}")
    if any(probe.LABEL not in pod["metadata"].get("labels", {}) for pod in pods):
        raise StepFailed(f"pod {probe.NAMESPACE}/{name} was not created by meshlab: rename or delete it")


def _schedulable(context: Context, nodes: Sequence[str]) -> list[str]:
    """Drop cordoned nodes, which the pod's toleration would otherwise accept."""
    listed = context.connections.kubernetes.list("v1", "Node")
    cordoned = {node["metadata"]["name"] for node in listed if node.get("spec", {}).get("unschedulable")}
    if cordoned >= set(nodes):
        raise StepFailed(f"cordoned: {', '.join(nodes)}; run `kubectl uncordon`")
    return [node for node in nodes if node not in cordoned]


def _executed(context: Context, check: str, commands: Mapping[str, tuple[str, Sequence[str]]]) -> Claim:
    """Run each (pod, command) until it succeeds or the time for retries is over."""
    from meshlab.live.kubernetes import KubernetesError
    from meshlab.live.kubernetes_streams import CommandFailed, run

    patience = context.target.patience
    deadline = time.monotonic() + patience.retries
    for label, (pod, command) in commands.items():
        while True:
            try:
                run(context.connections.kubernetes, probe.NAMESPACE, pod, probe.CONTAINER, command)
                break
            except KubernetesError as error:
                problem = f"{label}: {redacted(context, str(error))}"
                code = error.exit_status if isinstance(error, CommandFailed) else None
                if error.status == 403 or code in _NOT_EXECUTABLE:
                    return Claim.skipped(check, problem)
            if time.monotonic() >= deadline or context.stop.wait(patience.poll):
                if code is not None and (policies := _network_policies(context, check)):
                    return Claim.skipped(
                        check, f"{problem}; NetworkPolicy {policies} may isolate the probe pods"
                    )
                return Claim(check, problem, False, ran=code is not None)
    return Claim(check, ", ".join(commands), True)


def _network_policies(context: Context, check: str) -> str:
    """Return the names of the policies that may block a check's traffic."""
    try:
        policies = context.connections.kubernetes.list(
            "networking.k8s.io/v1", "NetworkPolicy", probe.NAMESPACE
        )
    except LiveError:
        return ""
    return ", ".join(isolating_policies(policies, check))


def isolating_policies(policies: Sequence[Mapping[str, Any]], check: str) -> list[str]:
    """Name the namespace-wide policies that restrict a check. One empty rule in any of them allows all traffic."""
    specs = {
        policy["metadata"]["name"]: policy["spec"]
        for policy in policies
        if not policy["spec"].get("podSelector")
    }
    names: set[str] = set()
    for direction in ("Egress",) if check == RESOLVES else ("Egress", "Ingress"):
        rules = {
            name: spec.get(direction.lower()) or ()
            for name, spec in specs.items()
            if direction in spec.get("policyTypes", ("Ingress",))
        }
        if all(any(rule.values()) for listed in rules.values() for rule in listed):
            names.update(rules)
    return sorted(names)
