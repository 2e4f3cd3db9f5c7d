"""The pods of Kubernetes itself start anew where they know an authority that is no more.

A pod reads the authority of the API as it starts, and speaks with nobody that another one vouches for.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Waiting
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors, rolled_out
from meshlab.provision.systems.kubernetes.failures import Pod, WaitsOnPods
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result
from meshlab.provision.systems.permissions import Right, on_kubernetes, resource_of
from meshlab.provision.systems.talos.cluster_operations import patiently

NAMESPACE = "kube-system"
_KINDS = ("DaemonSet", "Deployment")
_MARK = "meshlab/authority"
"""An annotation of a pod template: the print of the authority that its pods have read."""


class SystemPods(WaitsOnPods):
    """Every DaemonSet and Deployment of Kubernetes itself has pods that know the present authority of the API.

    That is the strongbox'; where Omni has it, the one that pods are told after `Told`.
    """

    name = "kubernetes.system-pods"
    repeatable = True

    def rights(self) -> set[Right]:
        told = on_kubernetes("get", "configmaps", NAMESPACE, "kube-root-ca.crt")
        return told.union(
            super().rights(),
            *(on_kubernetes("list patch", resource_of(kind, "apps"), NAMESPACE) for kind in _KINDS),
        )

    def watches(self, pod: Pod) -> bool:
        return _MARK in (pod["metadata"].get("annotations") or {})

    def _print(self, context: Context) -> str:
        from meshlab.live.talos.pki import prints

        if TALOS_SECRETS not in context.strongbox:
            return max(told_to_pods(context, self.step.title))
        (own,) = prints(context.connections.talos_secrets.kubernetes.certificate)
        return own

    def _all(self, context: Context) -> list[dict[str, Any]]:
        with kubernetes_errors(self.step.title):
            api = context.connections.kubernetes
            return [
                {**one, "apiVersion": "apps/v1", "kind": kind}
                for kind in _KINDS
                for one in api.list("apps/v1", kind, NAMESPACE)
            ]

    def probe(self, context: Context) -> Probe:
        own = self._print(context)
        late = [
            one["metadata"]["name"] for one in self._all(context) if _mark(one) != own or not rolled_out(one)
        ]
        return Absent(f"rollout pending: {', '.join(sorted(late))}") if late else Found()

    def perform(self, context: Context) -> Result:
        patience = context.target.patience.pods_running
        context.wait_until(lambda: patiently(lambda: self._told(context)), patience, self.step.title)
        own = self._print(context)
        for one in self._all(context):
            if _mark(one) != own:
                change = {"spec": {"template": {"metadata": {"annotations": {_MARK: own}}}}}
                with kubernetes_errors(self.step.title):
                    context.connections.kubernetes.merge(one, change)
        return self.wait_until(context, lambda: patiently(lambda: self.probe(context)), patience)

    def _told(self, context: Context) -> Probe:
        """Whether Kubernetes gives pods the present authority: its controllers learn of it last."""
        if self._print(context) in told_to_pods(context, self.step.title):
            return Found()
        return Absent("kube-root-ca.crt does not contain the new CA yet")


class Told(Waiting):
    """Kubernetes gives its pods none of the authorities that it had. Settings: `former`, their prints."""

    name = "kubernetes.authority-told"
    patience = "pods_running"

    def rights(self) -> set[Right]:
        return on_kubernetes("get", "configmaps", NAMESPACE, "kube-root-ca.crt")

    def look(self, context: Context) -> Probe:
        late = told_to_pods(context, self.step.title) & set(self.settings["former"])
        return Absent("kube-root-ca.crt still contains the old CA") if late else Found()


def told_to_pods(context: Context, what: str) -> set[str]:
    """Gives the prints of the authorities that a pod gets which starts now."""
    from meshlab.live.talos.pki import prints

    with kubernetes_errors(what):
        known = context.connections.kubernetes.get("v1", "ConfigMap", "kube-root-ca.crt", NAMESPACE)
    return set(prints(str(known["data"]["ca.crt"])))


def _mark(one: Mapping[str, Any]) -> str:
    return str((one["spec"]["template"]["metadata"].get("annotations") or {}).get(_MARK, ""))


OPERATIONS = (SystemPods, Told)
