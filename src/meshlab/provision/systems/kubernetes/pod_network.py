"""Verify from the probe pods that the pod network has the spec's MTU and enforces NetworkPolicies."""

import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from meshlab.live.kubernetes import KubernetesError
from meshlab.model.components.settings import VXLAN_OVERHEAD_BYTES
from meshlab.provision.manifests import probe
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import VerificationResult
from meshlab.provision.systems.kubernetes.network_policies import is_enforcement_assumed
from meshlab.provision.systems.kubernetes.pod_failures import Pod
from meshlab.provision.systems.kubernetes.redaction import redact
from meshlab.provision.systems.talos.manifest_sync import format_sync_command

MTU_CHECK = "probe pods have the expected MTU"
POLICY_CHECK = "a NetworkPolicy blocks a forbidden connection"
POLICY_KIND = ("networking.k8s.io/v1", "NetworkPolicy")


@dataclass(frozen=True)
class ExpectedPodNetwork:
    """What the spec says about the pod network.

    Attributes
    ----------
    mtu, max_mtu
        The stated pod MTU, and the largest that fits the tunnel; 0 if unknown.
    mtu_limitation
        Why the MTU cannot be set. A wrong one is then reported, but does not fail the run.
    sync_command
        The command that updates flannel; empty for another CNI.
    """

    mtu: int = 0
    max_mtu: int = 0
    mtu_limitation: str = ""
    enforces_policies: bool = False
    sync_command: str = ""

    @classmethod
    def from_spec(cls, builder: PlanBuilder) -> ExpectedPodNetwork:
        topology = builder.topology
        versions = topology.versions
        max_mtu, sync_command = 0, ""
        if versions.cni == "flannel":
            sync_command = format_sync_command(topology, builder.mode)
            if topology.overlay:
                max_mtu = topology.overlay.mtu - VXLAN_OVERHEAD_BYTES
        return cls(
            # Cilium sets the MTU on a pod's route, and leaves a larger one on its interface.
            mtu=0 if versions.cni == "cilium" else topology.networks.pod_mtu,
            max_mtu=max_mtu,
            mtu_limitation=versions.pod_mtu_limitation,
            enforces_policies=versions.enforces_network_policies and not is_enforcement_assumed(builder),
            sync_command=sync_command,
        )

    @property
    def checks(self) -> list[str]:
        """The checks for which there is an expectation."""
        applies = {MTU_CHECK: self.mtu or self.max_mtu, POLICY_CHECK: self.enforces_policies}
        return [check for check in applies if applies[check]]


def run_check(
    context: OperationContext, check: str, pods: Sequence[Pod], expected: ExpectedPodNetwork
) -> VerificationResult:
    """Run one of `expected.checks`. The policy check needs pods that have just reached each other."""
    timeouts = context.target.timeouts
    deadline = time.monotonic() + timeouts.retries
    while True:
        try:
            if check == MTU_CHECK:
                return _check_mtu(context, pods, expected)
            result = _check_policy(context, pods, expected)  # A CNI needs a moment to enforce a new policy.
        except KubernetesError as error:
            result = VerificationResult(
                check, redact(context, str(error)), False, ran=False, required=error.status != 403
            )
        if not result.is_blocking or time.monotonic() >= deadline or context.stop.wait(timeouts.poll):
            return result


def _run(context: OperationContext, pod: Pod, command: Sequence[str]) -> str:
    from meshlab.live.kubernetes_streams import run

    output = run(
        context.connections.kubernetes, probe.NAMESPACE, pod["metadata"]["name"], probe.CONTAINER, command
    )
    return output.decode(errors="replace").strip()


def _check_mtu(
    context: OperationContext, pods: Sequence[Pod], expected: ExpectedPodNetwork
) -> VerificationResult:
    outputs = {pod["spec"]["nodeName"]: _run(context, pod, probe.MTU_COMMAND) for pod in pods}
    if not all(output.isdecimal() for output in outputs.values()):
        return VerificationResult.skipped(MTU_CHECK, f"`{' '.join(probe.MTU_COMMAND)}` printed no number")
    measured = ", ".join(f"{mtu} on {node}" for node, mtu in outputs.items())
    mtus = set(map(int, outputs.values()))
    if expected.mtu and mtus != {expected.mtu}:
        problem = f"`pod-mtu` is {expected.mtu}"
    elif expected.max_mtu and max(mtus) > expected.max_mtu:
        problem = f"only {expected.max_mtu} fits the KubeSpan tunnel"
    else:
        return VerificationResult(MTU_CHECK, measured, True)
    if expected.mtu_limitation:
        advice = expected.mtu_limitation
    elif expected.mtu > expected.max_mtu > 0:
        advice = "lower `pod-mtu`"
    elif expected.sync_command:
        reason = f"the pod MTU is {measured}, but {problem}: reboot each node after the manifest sync"
        return VerificationResult.pending(MTU_CHECK, reason, expected.sync_command)
    else:
        advice = "set it in the CNI's own configuration"
    return VerificationResult(
        MTU_CHECK, f"{measured}, but {problem}: {advice}", False, required=not expected.mtu_limitation
    )


def _check_policy(
    context: OperationContext, pods: Sequence[Pod], expected: ExpectedPodNetwork
) -> VerificationResult:
    from meshlab.live.kubernetes_streams import CommandFailed

    api = context.connections.kubernetes
    for policy in api.list(*POLICY_KIND, probe.NAMESPACE):
        if _conflicts(policy):
            return VerificationResult.skipped(
                POLICY_CHECK, f"NetworkPolicy {policy['metadata']['name']} conflicts with the test's policy"
            )
    api.apply(probe.build_policy())
    source, destination = pods[:2]
    path = f"{source['spec']['nodeName']} to {destination['spec']['nodeName']}"
    with suppress(CommandFailed):
        _run(context, source, probe.build_request_command(destination["status"]["podIP"]))
        advice = (
            f"run `{expected.sync_command}`" if expected.sync_command else "check the CNI's policy settings"
        )
        return VerificationResult(POLICY_CHECK, f"{path} still connects: {advice}", False)
    _run(context, destination, probe.build_request_command("127.0.0.1"))  # A dead server would look blocked.
    return VerificationResult(POLICY_CHECK, f"{path} is blocked", True)


def _conflicts(policy: Mapping[str, Any]) -> bool:
    """Return whether someone else's policy has the test's name, or may allow its connection. Policies are additive."""
    if probe.LABEL in policy["metadata"].get("labels", {}):
        return False
    selector = policy["spec"].get("podSelector") or {}
    needed_labels = set(selector.get("matchLabels") or ()) | {
        term["key"] for term in selector.get("matchExpressions") or () if term["operator"] in ("In", "Exists")
    }
    may_allow = needed_labels <= {probe.LABEL} and bool(policy["spec"].get("ingress"))
    return may_allow or policy["metadata"]["name"] == probe.POLICY
