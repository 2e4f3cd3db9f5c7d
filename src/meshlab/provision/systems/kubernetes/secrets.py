"""Objects that hold secrets: Vault's certificate, Ethereum's engine token, a Solana node's identity."""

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
"""Names in the strongbox."""


class _SecretObject(Operation):
    """A Kubernetes Secret whose content is made once, kept in the strongbox, and never in the plan."""

    repeatable = True
    marks_resources = True

    def rights(self) -> set[Right]:
        return on_object("get delete" if self.step.intent == "remove" else APPLYING, self.manifest())

    def content(self, context: Context) -> dict[str, bytes]:
        """Gives the files of the Secret, made at the first time."""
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
            there = context.connections.kubernetes.read(self.manifest())
        if there is None:
            return Absent()
        if not self.kept(context):
            lost = Secret("", name="Secret data")
            return Found(
                {}, (Edit("data", lost, lost, "the Secret's data is not in meshlab's secret store"),)
            )
        return Found({"name": self.settings["name"]}, tuple(differences(self._filled(context), there)))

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
    """Vault's own authority and one certificate for all its names; the authority's key stays in the strongbox.

    The certificate is good for a year, and renewed when less than a third of that is left.
    """

    name = "kubernetes.vault-tls"

    def probe(self, context: Context) -> Probe:
        found = super().probe(context)
        if not isinstance(found, Found) or not self.kept(context):
            return found
        ending = due(pair_of(context.strongbox.need(VAULT_CERTIFICATE)).certificate)
        return Found(found.result, (*found.differs, *ending))

    def perform(self, context: Context) -> Result:
        kept = context.strongbox.get(VAULT_CERTIFICATE)
        if kept is not None and due(pair_of(kept).certificate):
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

        box = context.strongbox
        if VAULT_AUTHORITY not in box:
            made = pki.new_authority("ecdsa", organization="vault", common_name=f"{context.cluster} vault")
            box.put(VAULT_AUTHORITY, _joined(made))
        if VAULT_CERTIFICATE not in box:
            self._issue(context)
        authority = pair_of(box.need(VAULT_AUTHORITY))
        own = pair_of(box.need(VAULT_CERTIFICATE))
        return {
            "ca.crt": authority.certificate.encode(),
            "tls.crt": own.certificate.encode(),
            "tls.key": own.key.reveal().encode(),
        }


def due(certificate: str) -> tuple[Edit, ...]:
    """Gives the edit that renews a certificate of Vault's, once less than a third of its life is left; none before."""
    from meshlab.live.talos.pki import expiry, renewed_from

    if datetime.now(UTC) < renewed_from(certificate):
        return ()
    end = f"{expiry(certificate):%Y-%m-%d}"
    return (Edit("certificate", f"expires on {end}", "renewed", f"the certificate expires on {end}"),)


def _joined(pair: CertificateAndKey) -> Secret[str]:
    return Secret(pair.certificate + "\0" + pair.key.reveal(), name="certificate and key")


def pair_of(kept: Secret[bytes]) -> CertificateAndKey:
    """Gives a certificate and its key as they were kept."""
    from meshlab.live.talos.pki import CertificateAndKey

    certificate, key = kept.reveal_text().split("\0")
    return CertificateAndKey(certificate, Secret(key, name="key"))


class EngineJwt(_SecretObject):
    """The secret that Ethereum's two clients share: 32 random bytes, made for this cluster and no other."""

    name = "kubernetes.jwt"

    def content(self, context: Context) -> dict[str, bytes]:
        if JWT not in context.strongbox:
            context.strongbox.put(JWT, Secret(secrets.token_hex(32), name="Ethereum engine JWT secret"))
        return {"jwt.hex": context.strongbox.need(JWT).reveal()}


class SolanaIdentity(_SecretObject):
    """The key pair by which a Solana node is known to its network: 64 bytes as `solana-keygen` writes them."""

    name = "kubernetes.solana-identity"

    def content(self, context: Context) -> dict[str, bytes]:
        (kept,) = self.settings["kept"]
        if kept not in context.strongbox:
            from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

            key = Ed25519PrivateKey.generate()
            pair = key.private_bytes_raw() + key.public_key().public_bytes_raw()
            context.strongbox.put(kept, Secret(json.dumps(list(pair)), name="Solana identity"))
        return {"identity.json": context.strongbox.need(kept).reveal()}


OPERATIONS = (
    VaultTls,
    EngineJwt,
    SolanaIdentity,
)
