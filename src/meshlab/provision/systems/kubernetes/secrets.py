"""Kubernetes Secrets for Vault's TLS certificate, the Ethereum engine JWT and Solana node identities."""

from __future__ import annotations

import base64
import json
import secrets
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

from meshlab.live.secret import Secret
from meshlab.provision.plan.field_diff import Edit
from meshlab.provision.state.connections import VAULT_AUTHORITY
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import kubernetes_errors
from meshlab.provision.systems.kubernetes.objects import APPLYING, differences
from meshlab.provision.systems.kubernetes.ownership import apply_owned, existing_object
from meshlab.provision.systems.outcome import Absent, Found, Probe, Result
from meshlab.provision.systems.permissions import Right, on_object

if TYPE_CHECKING:
    from meshlab.live.talos.pki import CertificateAndKey

VAULT_CERTIFICATE = "vault certificate"
JWT = "ethereum jwt"
"""Entry names in the secret store."""


class _SecretObject(Operation):
    """A Kubernetes Secret whose data is generated once and saved in the secret store, never in the plan.

    Settings: `name`, `namespace`, and `kept`, the names of its secret store entries.
    """

    repeatable = True
    marks_resources = True

    def rights(self) -> set[Right]:
        return on_object("get delete" if self.step.intent == "remove" else APPLYING, self.manifest())

    def content(self, context: Context) -> dict[str, bytes]:
        """Return the Secret's files by name, generating them on first use."""
        raise NotImplementedError

    def manifest(self) -> dict[str, Any]:
        metadata = {"name": str(self.settings["name"]), "namespace": str(self.settings["namespace"])}
        return {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "Opaque"}

    def kept(self, context: Context) -> bool:
        return all(name in context.strongbox for name in self.settings["kept"])

    def resources(self, context: Context) -> list[LiveResource]:
        return existing_object(context, self.step.id, self.manifest())

    def probe(self, context: Context) -> Probe:
        with kubernetes_errors(self.step.title):
            live = context.connections.kubernetes.read(self.manifest())
        if live is None:
            return Absent()
        if not self.kept(context):
            placeholder = Secret("", name="Secret data")
            return Found(
                {},
                (
                    Edit(
                        "data", placeholder, placeholder, "the Secret's data is not in meshlab's secret store"
                    ),
                ),
            )
        return Found({"name": self.settings["name"]}, tuple(differences(self._filled(context), live)))

    def perform(self, context: Context) -> Result:
        with kubernetes_errors(self.step.title):
            apply_owned(context, self._filled(context))
        return {"name": self.settings["name"]}

    def _filled(self, context: Context) -> dict[str, Any]:
        data = {name: base64.b64encode(value).decode() for name, value in self.content(context).items()}
        return self.manifest() | {"data": data}

    def undo(self, context: Context) -> Result:
        with kubernetes_errors(self.step.title):
            context.connections.kubernetes.remove(self.manifest())
        return {}


class VaultTls(_SecretObject):
    """Vault's CA certificate and one server certificate for all its names. The CA key stays in the secret store.

    The server certificate is valid for a year, and is renewed when less than a third of that remains.
    """

    name = "kubernetes.vault-tls"

    def probe(self, context: Context) -> Probe:
        probe = super().probe(context)
        if not isinstance(probe, Found) or not self.kept(context):
            return probe
        renewal = due(pair_of(context.strongbox.need(VAULT_CERTIFICATE)).certificate)
        return Found(probe.result, (*probe.differs, *renewal))

    def perform(self, context: Context) -> Result:
        stored = context.strongbox.get(VAULT_CERTIFICATE)
        if stored is not None and due(pair_of(stored).certificate):
            self._issue(context)
        return super().perform(context)

    def _issue(self, context: Context) -> None:
        from meshlab.live.talos import pki

        issued = pki.issue(
            pair_of(context.strongbox.need(VAULT_AUTHORITY)),
            usage="both",
            common_name="vault",
            names=list(self.settings["names"]),
            addresses=list(self.settings["addresses"]),
            lifetime=timedelta(days=365),
        )
        context.strongbox.put(VAULT_CERTIFICATE, _joined(issued), replace=True)

    def content(self, context: Context) -> dict[str, bytes]:
        from meshlab.live.talos import pki

        store = context.strongbox
        if VAULT_AUTHORITY not in store:
            new_ca = pki.new_authority("ecdsa", organization="vault", common_name=f"{context.cluster} vault")
            store.put(VAULT_AUTHORITY, _joined(new_ca))
        if VAULT_CERTIFICATE not in store:
            self._issue(context)
        ca = pair_of(store.need(VAULT_AUTHORITY))
        server = pair_of(store.need(VAULT_CERTIFICATE))
        return {
            "ca.crt": ca.certificate.encode(),
            "tls.crt": server.certificate.encode(),
            "tls.key": server.key.reveal().encode(),
        }


def due(certificate: str) -> tuple[Edit, ...]:
    """Return a renewal diff if less than a third of the certificate's lifetime remains."""
    from meshlab.live.talos.pki import expiry, renewed_from

    if datetime.now(UTC) < renewed_from(certificate):
        return ()
    expiry_date = f"{expiry(certificate):%Y-%m-%d}"
    return (
        Edit(
            "certificate", f"expires on {expiry_date}", "renewed", f"the certificate expires on {expiry_date}"
        ),
    )


def _joined(pair: CertificateAndKey) -> Secret[str]:
    return Secret(pair.certificate + "\0" + pair.key.reveal(), name="certificate and key")


def pair_of(kept: Secret[bytes]) -> CertificateAndKey:
    """Split a secret store entry into a certificate and its key."""
    from meshlab.live.talos.pki import CertificateAndKey

    certificate, key = kept.reveal_text().split("\0")
    return CertificateAndKey(certificate, Secret(key, name="key"))


class EngineJwt(_SecretObject):
    """The JWT secret that Ethereum's execution and consensus clients share: 32 random bytes per cluster."""

    name = "kubernetes.jwt"

    def content(self, context: Context) -> dict[str, bytes]:
        if JWT not in context.strongbox:
            context.strongbox.put(JWT, Secret(secrets.token_hex(32), name="Ethereum engine JWT secret"))
        return {"jwt.hex": context.strongbox.need(JWT).reveal()}


class SolanaIdentity(_SecretObject):
    """A Solana node's identity key pair: 64 bytes in the format of `solana-keygen`."""

    name = "kubernetes.solana-identity"

    def content(self, context: Context) -> dict[str, bytes]:
        (entry_name,) = self.settings["kept"]
        if entry_name not in context.strongbox:
            from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

            key = Ed25519PrivateKey.generate()
            pair = key.private_bytes_raw() + key.public_key().public_bytes_raw()
            context.strongbox.put(entry_name, Secret(json.dumps(list(pair)), name="Solana identity"))
        return {"identity.json": context.strongbox.need(entry_name).reveal()}


OPERATIONS = (
    VaultTls,
    EngineJwt,
    SolanaIdentity,
)
