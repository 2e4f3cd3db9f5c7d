"""Expiry and renewal dates of a cluster's certificates and credentials, for status reports."""

from __future__ import annotations

from datetime import datetime

from meshlab.live.kubeconfig import Kubeconfig
from meshlab.live.secret import Secret
from meshlab.live.talos.pki import RENEWAL_WINDOW, expiry, get_renewal_time
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.provision.state.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.secrets import VAULT_CERTIFICATE, decode_key_pair


def read_vault_certificate_dates(store: SecretStore) -> dict[str, str] | None:
    """Return the expiry and renewal dates of Vault's certificate, or None if it is not stored."""
    key_pair = store.get(VAULT_CERTIFICATE)
    if key_pair is None:
        return None
    pem = decode_key_pair(key_pair).certificate
    return _format_dates(expiry(pem), get_renewal_time(pem))


def read_ca_expiry_dates(context: OperationContext) -> dict[str, str]:
    """Return the expiry dates of the Talos and Kubernetes CAs; empty if they are not stored."""
    if TALOS_SECRETS not in context.secret_store:
        return {}
    bundle = context.connections.talos_secrets
    ca_by_system = {"talos": bundle.os, "kubernetes": bundle.kubernetes}
    return {system: f"{expiry(ca.certificate):%Y-%m-%d}" for system, ca in ca_by_system.items()}


def read_credential_dates(store: SecretStore) -> dict[str, str] | None:
    """Return the expiry and renewal dates of the first Talos or Kubernetes credential to expire, if any."""
    expiries = _read_credential_expiries(store)
    return _format_dates(min(expiries), min(expiries) - RENEWAL_WINDOW) if expiries else None


def _read_credential_expiries(store: SecretStore) -> list[datetime]:
    expiries: list[datetime | None] = []
    certificates = []
    if talos := store.get(TALOSCONFIG):
        certificates.append(
            Talosconfig.from_yaml(Secret(talos.reveal_text(), name="talosconfig")).certificate
        )
    if kubernetes := store.get(KUBECONFIG):
        kubeconfig = Kubeconfig.read(kubernetes)
        certificates.append(kubeconfig.certificate)
        expiries.append(kubeconfig.token_expires_at)
    expiries += [expiry(pem) for pem in certificates if pem]
    return [expires_at for expires_at in expiries if expires_at]


def _format_dates(expires_at: datetime, renewed_from: datetime) -> dict[str, str]:
    return {"ends": f"{expires_at:%Y-%m-%d}", "renewed_from": f"{renewed_from:%Y-%m-%d}"}
