"""Verify with short-lived pods that workloads are scheduled, resolve names and reach each other across sites."""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import permutations
from typing import Any, NamedTuple

from meshlab.live.kubernetes import KubernetesError
from meshlab.model import LiveError, Topology
from meshlab.provision.manifests import probe
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import VerificationResult
from meshlab.provision.systems.kubernetes import pod_network
from meshlab.provision.systems.kubernetes.calls import (
    is_condition_true,
    is_transient_status,
    translate_kubernetes_errors,
)
from meshlab.provision.systems.kubernetes.pod_failures import Pod, get_pod_read_permissions, wait_for_pods
from meshlab.provision.systems.kubernetes.pod_network import ExpectedPodNetwork
from meshlab.provision.systems.kubernetes.redaction import redact
from meshlab.provision.systems.kubernetes.waits import describe_scheduling_failure, get_pod_phase
from meshlab.provision.systems.permissions import Permission, allow_kubernetes, allow_pod_streams
from meshlab.provision.systems.retries import tolerate_transient_errors

SCHEDULING_CHECK = "a probe pod is scheduled in every site"
DNS_CHECK = "probe pods resolve a Service name"
CONNECTIVITY_CHECK = "probe pods reach each other"
FULL_SIZE_CHECK = "full-size packets pass between probe pods"
_NO_EXPECTATIONS = ExpectedPodNetwork()
_NOT_EXECUTABLE_EXIT_CODES = (126, 127)
"""The shell's exit codes for "not executable" and "not found"."""

Placement = Mapping[str, Sequence[str]]
"""By pod name, the nodes that it may run on."""


class _PodCommand(NamedTuple):
    pod: str
    argv: Sequence[str]


def plan_placement(topology: Topology) -> dict[str, list[str]]:
    """Plan one pod per site; in a cluster with one site, two pods on different nodes."""
    sites: dict[str, list[str]] = {}
    for machine in topology.machines:
        sites.setdefault(machine.site, []).append(machine.name)
    groups = list(sites.values())
    if len(groups) == 1:
        first_node, *other_nodes = groups[0]
        groups = [[first_node], other_nodes]
    return {f"meshlab-probe-{number}": nodes for number, nodes in enumerate(groups) if nodes}


def get_permissions(pods: Placement, expected: ExpectedPodNetwork = _NO_EXPECTATIONS) -> set[Permission]:
    """Return the permissions needed to run these probe pods."""
    policies = "networkpolicies.networking.k8s.io"
    return allow_kubernetes("create patch delete", "pods", probe.NAMESPACE, *pods).union(
        get_pod_read_permissions(probe.NAMESPACE),
        allow_pod_streams("exec", probe.NAMESPACE, pods),
        allow_kubernetes("list", policies, probe.NAMESPACE),
        allow_kubernetes("create patch delete", policies, probe.NAMESPACE, probe.POLICY)
        if expected.enforces_policies
        else (),
    )


def skip_checks(reason: str, expected: ExpectedPodNetwork = _NO_EXPECTATIONS) -> list[VerificationResult]:
    """Return a skipped result for each probe check."""
    return [
        VerificationResult.skipped(check, reason)
        for check in (SCHEDULING_CHECK, DNS_CHECK, CONNECTIVITY_CHECK, FULL_SIZE_CHECK, *expected.checks)
    ]


def run_probes(
    context: OperationContext,
    pods: Placement,
    image: str = probe.IMAGE,
    expected: ExpectedPodNetwork = _NO_EXPECTATIONS,
) -> list[VerificationResult]:
    """Create the probe pods, run their checks, and delete them whatever the outcome."""
    try:
        return list(_run_checks(context, pods, image, expected))
    finally:
        remove_probes(context, pods)


def remove_probes(context: OperationContext, pods: Placement) -> None:
    """Delete the probe pods and their policy. The names are fixed, so this also cleans up after a crashed runner."""

    def delete_pods() -> Probe:
        with translate_kubernetes_errors("deleting the probe pods"):
            api = context.connections.kubernetes
            for version, kind, names in (("v1", "Pod", pods), (*pod_network.POLICY_KIND, [probe.POLICY])):
                try:
                    remaining = api.list(version, kind, probe.NAMESPACE, labels=probe.LABEL)
                except KubernetesError as error:
                    if error.status != 403:
                        raise
                    continue  # Without this permission, none was created.
                for name in sorted({item["metadata"]["name"] for item in remaining}.intersection(names)):
                    # They hold no state, and a graceful deletion would hang on an unreachable node.
                    api.delete(version, kind, name, probe.NAMESPACE, grace_s=0)
        return Found()

    context.wait_until(
        lambda: tolerate_transient_errors(delete_pods),
        context.target.timeouts.retries,
        "deleting the probe pods",
    )


def _list_probe_pods(context: OperationContext, pods: Placement) -> dict[str, Pod]:
    labelled_pods = context.connections.kubernetes.list("v1", "Pod", probe.NAMESPACE, labels=probe.LABEL)
    return {pod["metadata"]["name"]: pod for pod in labelled_pods if pod["metadata"]["name"] in pods}


def _run_checks(
    context: OperationContext, pods: Placement, image: str, expected: ExpectedPodNetwork
) -> Iterator[VerificationResult]:
    try:
        running_pods = _start_pods(context, pods, image)
    except KubernetesError as error:
        yield from skip_checks(f"the cluster does not allow the probe pods: {error}", expected)
        return
    except StepFailed as error:
        if context.stop.is_set():
            raise
        yield VerificationResult(SCHEDULING_CHECK, str(error), False)
        # Omit the scheduling check, which has just been reported.
        yield from skip_checks("the probe pods did not start", expected)[1:]
        return
    node_by_pod = {name: str(pod["spec"]["nodeName"]) for name, pod in running_pods.items()}
    yield VerificationResult(SCHEDULING_CHECK, f"running on {', '.join(node_by_pod.values())}", True)
    yield _run_commands(
        context,
        DNS_CHECK,
        {f"from {node_by_pod[name]}": _PodCommand(name, probe.RESOLVE_COMMAND) for name in running_pods},
    )
    connectivity = _check_paths(context, CONNECTIVITY_CHECK, running_pods, probe.build_request_command)
    yield connectivity
    for check in (FULL_SIZE_CHECK, *expected.checks):
        if not connectivity.holds and check != pod_network.MTU_CHECK:
            yield VerificationResult.skipped(check, "needs two probe pods that reach each other")
        elif check == FULL_SIZE_CHECK:
            yield _check_paths(context, check, running_pods, probe.build_download_command)
        else:
            yield pod_network.run_check(context, check, list(running_pods.values()), expected)


def _check_paths(
    context: OperationContext,
    check: str,
    pods: Mapping[str, Pod],
    build_command: Callable[[str], Sequence[str]],
) -> VerificationResult:
    """Run a command from each pod against the address of each other one."""
    paths = {
        f"{source['spec']['nodeName']} to {destination['spec']['nodeName']}": _PodCommand(
            source["metadata"]["name"],
            build_command(destination["status"]["podIP"]),
        )
        for source, destination in permutations(pods.values(), 2)
    }
    if not paths:
        return VerificationResult.skipped(check, "the cluster has one node")
    return _run_commands(context, check, paths)


def _start_pods(context: OperationContext, pods: Placement, image: str) -> dict[str, Pod]:
    """Return the pods once they run. A `KubernetesError` means that RBAC or admission control refused them."""

    def ensure_running() -> Probe:
        try:
            existing = _list_probe_pods(context, pods)
            for name in sorted(pods.keys() - existing.keys()):
                _require_unused(context, name)
                context.connections.kubernetes.apply(
                    probe.build_pod(name, _filter_schedulable(context, pods[name]), image)
                )
        except KubernetesError as error:
            if is_transient_status(error.status):
                return Absent(str(error))
            raise
        unready = [name for name in pods if not is_condition_true(existing.get(name, {}), "Ready")]
        states = (
            f"{name} is {get_pod_phase(existing[name])}{describe_scheduling_failure(existing[name])}"
            for name in unready
            if name in existing
        )
        return Absent("; ".join(states)) if unready else Found(Result(details=existing))

    deadline_s = context.target.timeouts.pods_running
    running = wait_for_pods(
        context, ensure_running, deadline_s, "probe pods", lambda: _list_probe_pods(context, pods).values()
    )
    return dict(running.details)


def _require_unused(context: OperationContext, name: str) -> None:
    """Applying a probe over another pod of its name would label that pod, and the cleanup would delete it."""
    pods = context.connections.kubernetes.list("v1", "Pod", probe.NAMESPACE, fields=f"metadata.name={name}")
    if any(probe.LABEL not in pod["metadata"].get("labels", {}) for pod in pods):
        raise StepFailed(f"pod {probe.NAMESPACE}/{name} was not created by meshlab: rename or delete it")


def _filter_schedulable(context: OperationContext, nodes: Sequence[str]) -> list[str]:
    """Drop cordoned nodes, which the pod's toleration would otherwise accept."""
    live_nodes = context.connections.kubernetes.list("v1", "Node")
    cordoned = {node["metadata"]["name"] for node in live_nodes if node.get("spec", {}).get("unschedulable")}
    if cordoned >= set(nodes):
        raise StepFailed(f"cordoned: {', '.join(nodes)}; run `kubectl uncordon`")
    return [node for node in nodes if node not in cordoned]


def _run_commands(
    context: OperationContext, check: str, commands: Mapping[str, _PodCommand]
) -> VerificationResult:
    """Run each command until it succeeds or the time for retries is over. Its key names it in messages."""
    from meshlab.live.kubernetes_streams import CommandFailed, run

    timeouts = context.target.timeouts
    deadline = time.monotonic() + timeouts.retries
    for label, (pod, command) in commands.items():
        while True:
            try:
                run(context.connections.kubernetes, probe.NAMESPACE, pod, probe.CONTAINER, command)
                break
            except KubernetesError as error:
                problem = f"{label}: {redact(context, str(error))}"
                code = error.exit_status if isinstance(error, CommandFailed) else None
                if error.status == 403 or code in _NOT_EXECUTABLE_EXIT_CODES:
                    return VerificationResult.skipped(check, problem)
            if time.monotonic() >= deadline or context.stop.wait(timeouts.poll):
                if code is None:  # The command itself never ran.
                    return VerificationResult(check, problem, False, ran=False)
                return _explain_failure(context, check, problem)
    return VerificationResult(check, ", ".join(commands), True)


def _explain_failure(context: OperationContext, check: str, problem: str) -> VerificationResult:
    """Return the result of a check whose command failed. It is skipped if a NetworkPolicy may be the cause."""
    if check == FULL_SIZE_CHECK:
        problem += "; small packets pass, so compare the MTUs of the pods, the tunnel and the link"
    elif policies := _describe_blocking_policies(context, check):
        return VerificationResult.skipped(
            check, f"{problem}; NetworkPolicy {policies} may isolate the probe pods"
        )
    return VerificationResult(check, problem, False, ran=True)


def _describe_blocking_policies(context: OperationContext, check: str) -> str:
    """Return the names of the policies that may block a check's traffic."""
    try:
        policies = context.connections.kubernetes.list(*pod_network.POLICY_KIND, probe.NAMESPACE)
    except LiveError:
        return ""
    return ", ".join(find_isolating_policies(policies, check))


def find_isolating_policies(policies: Sequence[Mapping[str, Any]], check: str) -> list[str]:
    """Name the namespace-wide policies that restrict a check. One empty rule in any of them allows all traffic."""
    specs = {
        policy["metadata"]["name"]: policy["spec"]
        for policy in policies
        if not policy["spec"].get("podSelector")
    }
    names: set[str] = set()
    directions = ("Egress",) if check == DNS_CHECK else ("Egress", "Ingress")
    for direction in directions:
        rules = {
            name: spec.get(direction.lower()) or ()
            for name, spec in specs.items()
            if direction in spec.get("policyTypes", ("Ingress",))
        }
        allows_all = any(not any(rule.values()) for policy_rules in rules.values() for rule in policy_rules)
        if not allows_all:
            names.update(rules)
    return sorted(names)
