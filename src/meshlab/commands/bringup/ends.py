"""Expiry and renewal dates of a cluster's certificates and credentials, for `meshlab status`."""

from __future__ import annotations

from datetime import datetime

from meshlab.live.kubeconfig import Kubeconfig
from meshlab.live.secret import Secret
from meshlab.live.talos.pki import RENEWAL, expiry, renewed_from
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.state.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.state.secret_store import Strongbox, StrongboxError
from meshlab.provision.systems.kubernetes.secrets import VAULT_CERTIFICATE, pair_of
from meshlab.provision.systems.session import opened


def vault_certificate(topology: Topology, where: Target) -> dict[str, str] | None:
    """Return the expiry and renewal dates of Vault's certificate, or None if it is not stored."""
    with opened(where, topology.name) as context:
        try:
            stored = context.strongbox.get(VAULT_CERTIFICATE)
        except StrongboxError:
            return None
    if stored is None:
        return None
    pem = pair_of(stored).certificate
    return _days(expiry(pem), renewed_from(pem))


def authorities(topology: Topology, where: Target) -> dict[str, str]:
    """Return the expiry dates of the Talos and Kubernetes CAs; empty if they are not stored."""
    with opened(where, topology.name) as context:
        try:
            if TALOS_SECRETS not in context.strongbox:
                return {}
            bundle = context.connections.talos_secrets
        except StrongboxError:
            return {}
    cas = {"talos": bundle.os, "kubernetes": bundle.kubernetes}
    return {system: f"{expiry(ca.certificate):%Y-%m-%d}" for system, ca in cas.items()}


def access(topology: Topology, where: Target) -> dict[str, str] | None:
    """Return the expiry and renewal dates of the first Talos or Kubernetes credential to expire, if any."""
    with opened(where, topology.name) as context:
        try:
            expiries = _ends(context.strongbox)
        except StrongboxError:
            return None
    return _days(min(expiries), min(expiries) - RENEWAL) if expiries else None


def _ends(strongbox: Strongbox) -> list[datetime]:
    expiries: list[datetime | None] = []
    certificates = []
    if talos := strongbox.get(TALOSCONFIG):
        certificates.append(
            Talosconfig.from_yaml(Secret(talos.reveal_text(), name="talosconfig")).certificate
        )
    if kubernetes := strongbox.get(KUBECONFIG):
        kubeconfig = Kubeconfig.read(kubernetes)
        certificates.append(kubeconfig.certificate)
        expiries.append(kubeconfig.token_ends)
    expiries += [expiry(pem) for pem in certificates if pem]
    return [expires_at for expires_at in expiries if expires_at]


def _days(ends: datetime, renewed_from: datetime) -> dict[str, str]:
    return {"ends": f"{ends:%Y-%m-%d}", "renewed_from": f"{renewed_from:%Y-%m-%d}"}
