"""Wait for chain nodes to serve RPC after their manifests are applied."""

from __future__ import annotations

from meshlab.provision.manifests.chains import NAMESPACE
from meshlab.provision.systems.chains.pods import SEEING_TROUBLE, trouble
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Waiting
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.kubernetes.failures import Pod, WaitsOnPods
from meshlab.provision.systems.outcome import Absent, Found, Probe
from meshlab.provision.systems.permissions import Right


class ChainServes(WaitsOnPods, Waiting):
    """Wait until a chain node serves RPC on its assigned worker. It does not have to be in sync."""

    name = "chains.serves"
    patience = "chains_ready"
    namespace = NAMESPACE

    def rights(self) -> set[Right]:
        return super().rights() | SEEING_TROUBLE

    def watches(self, pod: Pod) -> bool:
        return pod["metadata"]["name"] in self.settings["pods"]

    def look(self, context: Context) -> Probe:
        placement = dict(self.settings["pods"])
        baseline = context.known(self.settings.get("baseline", ""), "baseline") or {}
        workloads = {f"StatefulSet/{NAMESPACE}/{pod.removesuffix('-0')}" for pod in placement}
        if baseline and workloads <= set(baseline["degraded"]):
            return Found({"said": "not awaited: the chain node was not Ready before the reboot"})
        with kubernetes_errors(self.step.title):
            problems = list(filter(None, trouble(context.connections.kubernetes, placement).values()))
        return Absent("; ".join(problems)) if problems else Found({"places": placement})


OPERATIONS = (ChainServes,)
