"""Make a Vault pod reload its TLS certificate without downtime.

Sources: openbao and hashicorp/vault, documentation of the ``tcp`` listener: ``tls_cert_file`` and
``tls_key_file`` are
read again on SIGHUP (OpenBao 2.7.2: after 5 ms, and it stays unsealed).
"""

from __future__ import annotations

import ssl

from meshlab.provision.manifests import vault as manifests
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.kubernetes.secrets import VAULT_CERTIFICATE, due, pair_of
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result
from meshlab.provision.systems.permissions import Right, into_pods, on_kubernetes
from meshlab.provision.systems.talos.cluster_operations import patiently
from meshlab.provision.systems.vault.operations import WaitsOnVault

CONTAINER = "vault"
FILE = "/vault/tls/tls.crt"
_MARK = "meshlab/certificate"
"""Changing an annotation makes the kubelet refresh a pod's mounted files at once, instead of within minutes."""


class Certificate(WaitsOnVault):
    """Ensure that one pod serves the certificate in the secret store."""

    name = "vault.certificate"
    repeatable = True

    def rights(self) -> set[Right]:
        annotate = on_kubernetes("patch", "pods", manifests.NAMESPACE, self.pods[0])
        return super().rights() | annotate | into_pods("exec", manifests.NAMESPACE, self.pods[:1])

    def probe(self, context: Context) -> Probe:
        from meshlab.live.talos.pki import expiry

        latest = _newest(context)
        served = self._served(context)
        if not served:
            return Absent(f"{self.pods[0]} is not running yet")
        if _same(served, latest):
            return Found({"until": f"{expiry(served):%Y-%m-%d}"}, due(latest))
        end = f"{expiry(served):%Y-%m-%d}"
        description = f"{self.pods[0]} serves an outdated certificate, which expires on {end}"
        return Found(
            {}, (Edit("served certificate", f"expires on {end}", "latest certificate", description),)
        )

    def _served(self, context: Context) -> str:
        """Return the certificate that the pod presents; empty if the pod is missing or not running yet."""
        from meshlab.live.kubernetes import KubernetesError
        from meshlab.live.kubernetes_streams import certificate

        with kubernetes_errors(self.step.title):
            api = context.connections.kubernetes
            try:
                return certificate(api, manifests.NAMESPACE, self.pods[0], manifests.PORT)
            except KubernetesError as error:
                if error.code not in (400, 404):
                    raise
                return ""

    def perform(self, context: Context) -> Result:
        from meshlab.live.kubernetes_streams import run
        from meshlab.live.talos.pki import expiry, load_certificate

        pod = self.pods[0]
        api = context.connections.kubernetes
        latest = _newest(context)
        pod_reference = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": pod, "namespace": manifests.NAMESPACE},
        }
        patch = {"metadata": {"annotations": {_MARK: f"{load_certificate(latest).serial_number:x}"}}}
        with kubernetes_errors(self.step.title):
            api.merge(pod_reference, patch)

        def reload_if_outdated() -> Probe:
            served = self._served(context)
            if _same(served, latest):
                return Found({"until": f"{expiry(latest):%Y-%m-%d}"})
            if not served:
                return Absent(f"{pod} is not running yet")
            with kubernetes_errors(self.step.title):
                if not _same(run(api, manifests.NAMESPACE, pod, CONTAINER, ["cat", FILE]).decode(), latest):
                    return Absent(f"the kubelet has not updated the certificate file in {pod} yet")
                run(api, manifests.NAMESPACE, pod, CONTAINER, ["sh", "-c", "kill -HUP 1"])
            return Absent(f"sent SIGHUP to {pod} to reload its certificate")

        timeout_s = context.target.patience.pods_running
        return self.wait_until(context, lambda: patiently(reload_if_outdated), timeout_s)


def _newest(context: Context) -> str:
    return pair_of(context.strongbox.need(VAULT_CERTIFICATE)).certificate


def _same(one: str, other: str) -> bool:
    try:
        return ssl.PEM_cert_to_DER_cert(one.strip()) == ssl.PEM_cert_to_DER_cert(other.strip())
    except ValueError:
        return False


OPERATIONS = (Certificate,)
