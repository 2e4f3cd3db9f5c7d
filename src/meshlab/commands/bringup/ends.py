"""When Vault's certificate and a person's access to the cluster end, and from when on they are renewed."""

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
    """Gives the day on which Vault's certificate ends, and that from which it is renewed; None where there is none."""
    with opened(where, topology.name) as context:
        try:
            kept = context.strongbox.get(VAULT_CERTIFICATE)
        except StrongboxError:
            return None
    if kept is None:
        return None
    pem = pair_of(kept).certificate
    return _days(expiry(pem), renewed_from(pem))


def authorities(topology: Topology, where: Target) -> dict[str, str]:
    """Gives the days on which the certificate authorities of Talos and Kubernetes end; nothing without them."""
    with opened(where, topology.name) as context:
        try:
            if TALOS_SECRETS not in context.strongbox:
                return {}
            bundle = context.connections.talos_secrets
        except StrongboxError:
            return {}
    found = {"talos": bundle.os, "kubernetes": bundle.kubernetes}
    return {of: f"{expiry(authority.certificate):%Y-%m-%d}" for of, authority in found.items()}


def access(topology: Topology, where: Target) -> dict[str, str] | None:
    """Gives the days on which access to Talos or Kubernetes ends first, and from which it is renewed; None without."""
    with opened(where, topology.name) as context:
        try:
            ends = _ends(context.strongbox)
        except StrongboxError:
            return None
    return _days(min(ends), min(ends) - RENEWAL) if ends else None


def _ends(strongbox: Strongbox) -> list[datetime]:
    found: list[datetime | None] = []
    certificates = []
    if talos := strongbox.get(TALOSCONFIG):
        certificates.append(
            Talosconfig.from_yaml(Secret(talos.reveal_text(), name="talosconfig")).certificate
        )
    if kubernetes := strongbox.get(KUBECONFIG):
        kubeconfig = Kubeconfig.read(kubernetes)
        certificates.append(kubeconfig.certificate)
        found.append(kubeconfig.token_ends)
    found += [expiry(pem) for pem in certificates if pem]
    return [end for end in found if end]


def _days(ends: datetime, renewed_from: datetime) -> dict[str, str]:
    return {"ends": f"{ends:%Y-%m-%d}", "renewed_from": f"{renewed_from:%Y-%m-%d}"}
