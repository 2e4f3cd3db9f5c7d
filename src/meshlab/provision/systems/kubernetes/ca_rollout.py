"""Restart the kube-system pods after the Kubernetes CA is rotated.

A pod reads the CA only at startup, so it rejects an API server certificate that a new CA has signed.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from meshlab.live.talos.pki import compute_fingerprints
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result
from meshlab.provision.plan.settings import setting
from meshlab.provision.state.connections import TALOS_SECRETS
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import WaitOperation
from meshlab.provision.systems.kubernetes.calls import is_rolled_out, translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.pod_failures import Pod, PodWatchingOperation
from meshlab.provision.systems.permissions import Permission, allow_kubernetes, get_resource_name
from meshlab.provision.systems.retries import tolerate_transient_errors

NAMESPACE = "kube-system"
_KINDS = ("DaemonSet", "Deployment")
_CA_ANNOTATION = "meshlab/authority"
"""The pod template annotation that records the fingerprint of the CA that its pods started with."""


@dataclass(kw_only=True)
class RestartSystemPods(PodWatchingOperation):
    """Roll every DaemonSet and Deployment in kube-system so that its pods trust the current CA.

    The CA comes from the secret store. With Omni it comes from kube-root-ca.crt, after `WaitForOldCaRemoval`.
    """

    name = "kubernetes.system-pods"
    always_restarts = ("the system pods",)
    repeatable = True
    systems = ("kubernetes",)
    destroys = Destroys.POD_SCRATCH

    def permissions(self) -> set[Permission]:
        configmap_permissions = allow_kubernetes("get", "configmaps", NAMESPACE, "kube-root-ca.crt")
        return configmap_permissions.union(
            super().permissions(),
            *(allow_kubernetes("list patch", get_resource_name(kind, "apps"), NAMESPACE) for kind in _KINDS),
        )

    def watches(self, pod: Pod) -> bool:
        return _CA_ANNOTATION in (pod["metadata"].get("annotations") or {})

    def _get_ca_fingerprint(self, context: OperationContext) -> str:
        if TALOS_SECRETS not in context.secret_store:
            return max(read_published_ca_fingerprints(context, self.step.title))
        (fingerprint,) = compute_fingerprints(context.connections.talos_secrets.kubernetes.certificate)
        return fingerprint

    def _list_workloads(self, context: OperationContext) -> list[dict[str, Any]]:
        with translate_kubernetes_errors(self.step.title):
            api = context.connections.kubernetes
            return [
                {**workload, "apiVersion": "apps/v1", "kind": kind}
                for kind in _KINDS
                for workload in api.list("apps/v1", kind, NAMESPACE)
            ]

    def probe(self, context: OperationContext) -> Probe:
        fingerprint = self._get_ca_fingerprint(context)
        outdated = [
            workload["metadata"]["name"]
            for workload in self._list_workloads(context)
            if _get_ca_annotation(workload) != fingerprint or not is_rolled_out(workload)
        ]
        return Absent(f"rollout pending: {', '.join(sorted(outdated))}") if outdated else Found()

    def perform(self, context: OperationContext) -> Result:
        timeout_s = context.target.timeouts.pods_running
        context.wait_until(
            lambda: tolerate_transient_errors(lambda: self._check_ca_published(context)),
            timeout_s,
            self.step.title,
        )
        fingerprint = self._get_ca_fingerprint(context)
        for workload in self._list_workloads(context):
            if _get_ca_annotation(workload) != fingerprint:
                change = {"spec": {"template": {"metadata": {"annotations": {_CA_ANNOTATION: fingerprint}}}}}
                with translate_kubernetes_errors(self.step.title):
                    context.connections.kubernetes.merge(workload, change)
        return self.wait_for_probe(context, timeout_s)

    def _check_ca_published(self, context: OperationContext) -> Probe:
        """Check that kube-root-ca.crt contains the current CA. The controllers are the last to pick it up."""
        if self._get_ca_fingerprint(context) in read_published_ca_fingerprints(context, self.step.title):
            return Found()
        return Absent("kube-root-ca.crt does not contain the new CA yet")


@dataclass(kw_only=True)
class WaitForOldCaRemoval(WaitOperation):
    """Wait until kube-root-ca.crt contains no old CA."""

    name = "kubernetes.authority-told"
    timeout_name = "pods_running"
    systems = ("kubernetes",)

    former_fingerprints: list[str] = setting(key="former")

    def permissions(self) -> set[Permission]:
        return allow_kubernetes("get", "configmaps", NAMESPACE, "kube-root-ca.crt")

    def check(self, context: OperationContext) -> Probe:
        outdated = read_published_ca_fingerprints(context, self.step.title) & set(self.former_fingerprints)
        return Absent("kube-root-ca.crt still contains the old CA") if outdated else Found()


def read_published_ca_fingerprints(context: OperationContext, action: str) -> set[str]:
    """Return the fingerprints of the CAs that a newly started pod would trust."""
    with translate_kubernetes_errors(action):
        configmap = context.connections.kubernetes.get("v1", "ConfigMap", "kube-root-ca.crt", NAMESPACE)
    return set(compute_fingerprints(str(configmap["data"]["ca.crt"])))


def _get_ca_annotation(workload: Mapping[str, Any]) -> str:
    return str((workload["spec"]["template"]["metadata"].get("annotations") or {}).get(_CA_ANNOTATION, ""))
