"""Restart the kube-system pods after the Kubernetes CA is rotated.

A pod reads the CA only at startup, so it rejects an API server certificate that a new CA has signed.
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
"""The pod template annotation that records the fingerprint of the CA that its pods started with."""


class SystemPods(WaitsOnPods):
    """Roll every DaemonSet and Deployment in kube-system so that its pods trust the current CA.

    The CA comes from the secret store. With Omni it comes from kube-root-ca.crt, after `WaitForOldCaRemoval`.
    """

    name = "kubernetes.system-pods"
    repeatable = True

    def rights(self) -> set[Right]:
        configmap_permissions = on_kubernetes("get", "configmaps", NAMESPACE, "kube-root-ca.crt")
        return configmap_permissions.union(
            super().rights(),
            *(on_kubernetes("list patch", resource_of(kind, "apps"), NAMESPACE) for kind in _KINDS),
        )

    def watches(self, pod: Pod) -> bool:
        return _MARK in (pod["metadata"].get("annotations") or {})

    def _print(self, context: Context) -> str:
        from meshlab.live.talos.pki import prints

        if TALOS_SECRETS not in context.strongbox:
            return max(told_to_pods(context, self.step.title))
        (fingerprint,) = prints(context.connections.talos_secrets.kubernetes.certificate)
        return fingerprint

    def _all(self, context: Context) -> list[dict[str, Any]]:
        with kubernetes_errors(self.step.title):
            api = context.connections.kubernetes
            return [
                {**workload, "apiVersion": "apps/v1", "kind": kind}
                for kind in _KINDS
                for workload in api.list("apps/v1", kind, NAMESPACE)
            ]

    def probe(self, context: Context) -> Probe:
        fingerprint = self._print(context)
        outdated = [
            workload["metadata"]["name"]
            for workload in self._all(context)
            if _mark(workload) != fingerprint or not rolled_out(workload)
        ]
        return Absent(f"rollout pending: {', '.join(sorted(outdated))}") if outdated else Found()

    def perform(self, context: Context) -> Result:
        timeout_s = context.target.patience.pods_running
        context.wait_until(lambda: patiently(lambda: self._told(context)), timeout_s, self.step.title)
        fingerprint = self._print(context)
        for workload in self._all(context):
            if _mark(workload) != fingerprint:
                change = {"spec": {"template": {"metadata": {"annotations": {_MARK: fingerprint}}}}}
                with kubernetes_errors(self.step.title):
                    context.connections.kubernetes.merge(workload, change)
        return self.wait_until(context, lambda: patiently(lambda: self.probe(context)), timeout_s)

    def _told(self, context: Context) -> Probe:
        """Check that kube-root-ca.crt contains the current CA. The controllers are the last to pick it up."""
        if self._print(context) in told_to_pods(context, self.step.title):
            return Found()
        return Absent("kube-root-ca.crt does not contain the new CA yet")


class Told(Waiting):
    """Wait until kube-root-ca.crt contains no old CA. Settings: `former`, the old fingerprints."""

    name = "kubernetes.authority-told"
    patience = "pods_running"

    def rights(self) -> set[Right]:
        return on_kubernetes("get", "configmaps", NAMESPACE, "kube-root-ca.crt")

    def look(self, context: Context) -> Probe:
        outdated = told_to_pods(context, self.step.title) & set(self.settings["former"])
        return Absent("kube-root-ca.crt still contains the old CA") if outdated else Found()


def told_to_pods(context: Context, what: str) -> set[str]:
    """Return the fingerprints of the CAs that a newly started pod would trust."""
    from meshlab.live.talos.pki import prints

    with kubernetes_errors(what):
        configmap = context.connections.kubernetes.get("v1", "ConfigMap", "kube-root-ca.crt", NAMESPACE)
    return set(prints(str(configmap["data"]["ca.crt"])))


def _mark(one: Mapping[str, Any]) -> str:
    return str((one["spec"]["template"]["metadata"].get("annotations") or {}).get(_MARK, ""))


OPERATIONS = (SystemPods, Told)
