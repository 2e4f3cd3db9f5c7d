"""What bring-up does for the chain nodes beyond applying their objects: wait until each serves."""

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
    """A chain node runs on its own worker and answers; how far behind its network it is, is watched, not waited for."""

    name = "chains.serves"
    patience = "chains_ready"
    namespace = NAMESPACE

    def rights(self) -> set[Right]:
        return super().rights() | SEEING_TROUBLE

    def watches(self, pod: Pod) -> bool:
        return pod["metadata"]["name"] in self.settings["pods"]

    def look(self, context: Context) -> Probe:
        places = dict(self.settings["pods"])
        baseline = context.known(self.settings.get("baseline", ""), "baseline") or {}
        workloads = {f"StatefulSet/{NAMESPACE}/{pod.removesuffix('-0')}" for pod in places}
        if baseline and workloads <= set(baseline["degraded"]):
            return Found({"said": "not awaited: the chain node was not Ready before the reboot"})
        with kubernetes_errors(self.step.title):
            wrong = list(filter(None, trouble(context.connections.kubernetes, places).values()))
        return Absent("; ".join(wrong)) if wrong else Found({"places": places})


OPERATIONS = (ChainServes,)
