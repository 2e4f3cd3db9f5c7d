"""A Vault pod serves the newest certificate: it reads it anew when it is told to, and goes on serving meanwhile.

Sources: openbao and hashicorp/vault, documentation of the ``tcp`` listener: ``tls_cert_file`` and ``tls_key_file`` are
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
"""An annotation of a pod. The kubelet brings a pod's files up to date at once when one changes, else within minutes."""


class Certificate(WaitsOnVault):
    """One pod serves the certificate that is in the strongbox."""

    name = "vault.certificate"
    repeatable = True

    def rights(self) -> set[Right]:
        marking = on_kubernetes("patch", "pods", manifests.NAMESPACE, self.pods[0])
        return super().rights() | marking | into_pods("exec", manifests.NAMESPACE, self.pods[:1])

    def probe(self, context: Context) -> Probe:
        from meshlab.live.talos.pki import expiry

        wanted = _newest(context)
        served = self._served(context)
        if not served:
            return Absent(f"{self.pods[0]} is not running yet")
        if _same(served, wanted):
            return Found({"until": f"{expiry(served):%Y-%m-%d}"}, due(wanted))
        end = f"{expiry(served):%Y-%m-%d}"
        words = f"{self.pods[0]} serves an outdated certificate, which expires on {end}"
        return Found({}, (Edit("served certificate", f"expires on {end}", "latest certificate", words),))

    def _served(self, context: Context) -> str:
        """Gives the certificate that the pod shows; nothing where there is no pod, or one that does not run yet."""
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
        wanted = _newest(context)
        there = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": pod, "namespace": manifests.NAMESPACE},
        }
        mark = {"metadata": {"annotations": {_MARK: f"{load_certificate(wanted).serial_number:x}"}}}
        with kubernetes_errors(self.step.title):
            api.merge(there, mark)

        def serves() -> Probe:
            served = self._served(context)
            if _same(served, wanted):
                return Found({"until": f"{expiry(wanted):%Y-%m-%d}"})
            if not served:
                return Absent(f"{pod} is not running yet")
            with kubernetes_errors(self.step.title):
                if not _same(run(api, manifests.NAMESPACE, pod, CONTAINER, ["cat", FILE]).decode(), wanted):
                    return Absent(f"the kubelet has not updated the certificate file in {pod} yet")
                run(api, manifests.NAMESPACE, pod, CONTAINER, ["sh", "-c", "kill -HUP 1"])
            return Absent(f"sent SIGHUP to {pod} to reload its certificate")

        patience = context.target.patience.pods_running
        return self.wait_until(context, lambda: patiently(serves), patience)


def _newest(context: Context) -> str:
    return pair_of(context.strongbox.need(VAULT_CERTIFICATE)).certificate


def _same(one: str, other: str) -> bool:
    """Whether two texts are the same certificate."""
    try:
        return ssl.PEM_cert_to_DER_cert(one.strip()) == ssl.PEM_cert_to_DER_cert(other.strip())
    except ValueError:
        return False


OPERATIONS = (Certificate,)
