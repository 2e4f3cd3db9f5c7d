"""Apply the alert rules, with one that records the expiry of Vault's certificate.

Neither Vault nor Prometheus has a metric for that date, so the rule contains it. It is read from the secret store when
the step runs, because the same run may issue or renew the certificate.
"""

from dataclasses import dataclass, replace
from typing import Any

from meshlab.live.talos.pki import expiry
from meshlab.model.alerts import build_certificate_group
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Found, Probe
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.objects import ApplyManifest
from meshlab.provision.systems.kubernetes.secrets import (
    VAULT_CERTIFICATE,
    decode_key_pair,
    diff_certificate_expiry,
)


@dataclass(kw_only=True)
class ApplyAlertRules(ApplyManifest):
    """Apply the PrometheusRule in `manifest`, and add the rule for the stored certificate."""

    name = "kubernetes.alert-rules"
    destroys = Destroys.NOTHING

    def get_manifest(self, context: OperationContext) -> dict[str, Any]:
        manifest = super().get_manifest(context)
        certificate = _find_certificate(context)
        if not certificate:
            return manifest
        group = build_certificate_group(context.cluster, f"{expiry(certificate).timestamp():.0f}")
        return manifest | {"spec": {"groups": [*manifest["spec"]["groups"], group]}}

    def probe(self, context: OperationContext) -> Probe:
        probe = super().probe(context)
        certificate = _find_certificate(context)
        if not isinstance(probe, Found) or not certificate:
            return probe
        # A plan that renews the certificate also changes the rule, although the two still agree.
        return replace(probe, differs=(*probe.differs, *diff_certificate_expiry(certificate)))


def _find_certificate(context: OperationContext) -> str:
    stored = context.secret_store.get(VAULT_CERTIFICATE)
    return decode_key_pair(stored).certificate if stored else ""
