"""Wait for blockchain ("chain") nodes to serve RPC after their manifests are applied."""

from __future__ import annotations

from meshlab.model.chain_replicas import NAMESPACE
from meshlab.provision.systems.chains.pods import POD_STATUS_PERMISSIONS, find_pod_problems
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.pod_failures import Pod, PodWatchingOperation
from meshlab.provision.systems.outcome import Absent, Found, Probe
from meshlab.provision.systems.permissions import Permission


class WaitForChainRpc(PodWatchingOperation, WaitOperation):
    """Wait until a chain node serves RPC on its assigned worker. It does not have to be in sync."""

    name = "chains.serves"
    timeout_name = "chains_ready"
    """The name of the target's timeout that limits this wait."""
    namespace = NAMESPACE

    def permissions(self) -> set[Permission]:
        return super().permissions() | POD_STATUS_PERMISSIONS

    def watches(self, pod: Pod) -> bool:
        return pod["metadata"]["name"] in self.settings["pods"]

    def check(self, context: OperationContext) -> Probe:
        placement = dict(self.settings["pods"])
        baseline = context.get_result_value(self.settings.get("baseline", ""), "baseline") or {}
        workloads = {f"StatefulSet/{NAMESPACE}/{pod.removesuffix('-0')}" for pod in placement}
        if baseline and workloads <= set(baseline["degraded"]):
            # `said` is the step's result message.
            return Found({"said": "not awaited: the chain node was not Ready before the reboot"})
        with translate_kubernetes_errors(self.step.title):
            problems = list(
                filter(None, find_pod_problems(context.connections.kubernetes, placement).values())
            )
        hint = (
            f"`kubectl -n {NAMESPACE} describe pods` shows why, such as a missing folder for a local volume"
            if any("Pending" in problem for problem in problems)
            else ""
        )
        return Absent("; ".join(problems), hint) if problems else Found({"places": placement})


OPERATIONS = (WaitForChainRpc,)
