"""Make a Vault pod reload its TLS certificate without downtime.

Sources: openbao and hashicorp/vault, documentation of the ``tcp`` listener: ``tls_cert_file`` and
``tls_key_file`` are read again on SIGHUP (OpenBao 2.7.2: after 5 ms, and it stays unsealed).
"""

import ssl
from dataclasses import dataclass

from meshlab.live.kubernetes import KubernetesError
from meshlab.live.talos.pki import expiry, load_certificate
from meshlab.provision.manifests import vault as manifests
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result
from meshlab.provision.plan.traits import Trait
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.secrets import (
    VAULT_CERTIFICATE,
    decode_key_pair,
    diff_certificate_expiry,
)
from meshlab.provision.systems.permissions import Permission, allow_kubernetes, allow_pod_streams
from meshlab.provision.systems.vault.operations import WaitsOnVault

CONTAINER = "vault"
CERTIFICATE_PATH = "/vault/tls/tls.crt"
_SERIAL_ANNOTATION = "meshlab/certificate"
"""Changing an annotation makes the kubelet refresh a pod's mounted files at once, instead of within minutes."""


@dataclass(kw_only=True)
class ReloadVaultCertificate(WaitsOnVault):
    """Ensure that one pod serves the certificate in the secret store."""

    name = "vault.certificate"
    traits = Trait.REPAIRS_ONLY
    repeatable = True
    destroys = Destroys.NOTHING

    def permissions(self) -> set[Permission]:
        annotate = allow_kubernetes("patch", "pods", manifests.NAMESPACE, self.pods[0])
        return (
            super().permissions() | annotate | allow_pod_streams("exec", manifests.NAMESPACE, self.pods[:1])
        )

    def export(self, export: Export) -> None:
        """Add nothing: a new pod has the latest certificate, and the README has the renewal."""

    def probe(self, context: OperationContext) -> Probe:
        stored_pem = _get_stored_certificate(context)
        served_pem = self._fetch_served_certificate(context)
        if not served_pem:
            return Absent(f"{self.pods[0]} is not running yet")
        if _is_same_certificate(served_pem, stored_pem):
            return Found(
                Result(details={"until": f"{expiry(served_pem):%Y-%m-%d}"}),
                diff_certificate_expiry(stored_pem),
            )
        expiry_date = f"{expiry(served_pem):%Y-%m-%d}"
        description = f"{self.pods[0]} serves an outdated certificate, which expires on {expiry_date}"
        return Found(
            differs=(
                FieldDiff(
                    "served certificate", f"expires on {expiry_date}", "latest certificate", description
                ),
            ),
        )

    def _fetch_served_certificate(self, context: OperationContext) -> str:
        """Return the certificate that the pod presents; empty if the pod is missing or not running yet."""
        from meshlab.live.kubernetes_streams import fetch_pod_certificate

        with translate_kubernetes_errors(self.step.title):
            try:
                with context.connections.pod_streams(self.pods[0]) as api:
                    return fetch_pod_certificate(api, manifests.NAMESPACE, self.pods[0], manifests.PORT)
            except KubernetesError as error:
                if error.code not in (400, 404):
                    raise
                return ""

    def perform(self, context: OperationContext) -> Result:
        from meshlab.live.kubernetes_streams import run

        pod = self.pods[0]
        api = context.connections.kubernetes
        stored_pem = _get_stored_certificate(context)
        pod_reference = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": pod, "namespace": manifests.NAMESPACE},
        }
        patch = {
            "metadata": {
                "annotations": {_SERIAL_ANNOTATION: f"{load_certificate(stored_pem).serial_number:x}"}
            }
        }
        with translate_kubernetes_errors(self.step.title):
            api.merge(pod_reference, patch)

        def reload_if_outdated() -> Probe:
            served_pem = self._fetch_served_certificate(context)
            if _is_same_certificate(served_pem, stored_pem):
                return Found.with_details(until=f"{expiry(stored_pem):%Y-%m-%d}")
            if not served_pem:
                return Absent(f"{pod} is not running yet")
            with translate_kubernetes_errors(self.step.title):
                mounted_pem = run(
                    api, manifests.NAMESPACE, pod, CONTAINER, ["cat", CERTIFICATE_PATH]
                ).decode()
                if not _is_same_certificate(mounted_pem, stored_pem):
                    return Absent(f"the kubelet has not updated the certificate file in {pod} yet")
                run(api, manifests.NAMESPACE, pod, CONTAINER, ["sh", "-c", "kill -HUP 1"])
            return Absent(f"sent SIGHUP to {pod} to reload its certificate")

        timeout_s = context.target.timeouts.pods_running
        return self.poll(context, reload_if_outdated, timeout_s)


def _get_stored_certificate(context: OperationContext) -> str:
    return decode_key_pair(context.secret_store.require(VAULT_CERTIFICATE)).certificate


def _is_same_certificate(first_pem: str, second_pem: str) -> bool:
    try:
        return ssl.PEM_cert_to_DER_cert(first_pem.strip()) == ssl.PEM_cert_to_DER_cert(second_pem.strip())
    except ValueError:
        return False
