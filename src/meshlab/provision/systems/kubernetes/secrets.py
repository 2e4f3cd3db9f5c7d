"""Kubernetes Secrets for Vault's TLS certificate, the Ethereum engine JWT and Solana node identities.

A value in the cluster may be newer than the stored one, so only a rotation or a renewal replaces it.
"""

from __future__ import annotations

import base64
import hashlib
import json
import secrets
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any, ClassVar

from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.talos.pki import CertificateAndKey, expiry, get_renewal_time
from meshlab.model import Topology
from meshlab.provision.manifests.secret_recipes import (
    build_certificate_recipes,
    build_key_pair_recipe,
    build_token_recipe,
)
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.state.connections import VAULT_AUTHORITY
from meshlab.provision.state.ownership import LiveResource
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.exported import Export
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.objects import (
    APPLY_VERBS,
    diff_manifest,
    prepare_removals,
    refer_to,
)
from meshlab.provision.systems.kubernetes.ownership import apply_owned, find_existing_object
from meshlab.provision.systems.permissions import Permission, allow_manifest

VAULT_CERTIFICATE = "vault certificate"
JWT = "ethereum jwt"
FORMER_JWTS = f"retired/{JWT} fingerprints"
"""Entry names in the secret store."""
JWT_ROTATION_STEP = "strongbox/jwt"


def fingerprint(value: bytes) -> str:
    """Return a hash that identifies a random secret without revealing it."""
    return hashlib.sha256(value).hexdigest()[:16]


class SecretObject(Operation):
    """A Kubernetes Secret whose data is generated once and saved in the secret store, never in the plan.

    Attributes
    ----------
    stored_names
        The names of its entries in the secret store.
    """

    repeatable = True
    marks_resources = True
    """The Secret is annotated with meshlab's owner id, which later proves who created it."""

    systems = ("kubernetes",)
    destroys = Destroys.NOTHING
    destroys_when_undone = Destroys.OBJECTS
    file_name: ClassVar[str] = ""
    """The key in the Secret's data, for a Secret with one entry."""

    # Each subclass declares these as fields, in the order in which its steps store them.
    secret_name: str
    namespace: str
    stored_names: list[str]

    def name_resource(self) -> str:
        return f"Secret {self.namespace}/{self.secret_name}"

    def list_objects(self) -> list[dict[str, Any]]:
        """Return a reference to the Secret."""
        return [refer_to("v1", "Secret", self.secret_name, self.namespace)]

    def render(self, topology: Topology) -> str:
        [reference] = self.list_objects()
        return yaml_text.dump(reference | {"data": "REDACTED"})

    def permissions(self) -> set[Permission]:
        return allow_manifest(
            "get delete" if self.step.intent == "remove" else APPLY_VERBS, self.build_manifest()
        )

    def ensure_content(self, context: OperationContext) -> dict[str, bytes]:
        """Return the Secret's files by name, generating them on first use."""
        raise NotImplementedError

    def find_values_to_keep(self, context: OperationContext, files: dict[str, bytes]) -> dict[str, bytes]:
        """Return the live values that the store lacks, by entry name. They are saved instead of being replaced."""
        (entry_name,) = self.stored_names
        stored = context.secret_store.get(entry_name)
        value = files.get(self.file_name)
        return {entry_name: value} if value and (stored is None or stored.reveal() != value) else {}

    def _read_live(self, context: OperationContext) -> tuple[dict[str, Any] | None, dict[str, bytes]]:
        """Return the Secret, and the result of `find_values_to_keep`."""
        with translate_kubernetes_errors(self.step.title):
            live = context.connections.kubernetes.read(self.build_manifest())
        files = {name: base64.b64decode(text) for name, text in ((live or {}).get("data") or {}).items()}
        return live, self.find_values_to_keep(context, files)

    def build_manifest(self) -> dict[str, Any]:
        return refer_to("v1", "Secret", self.secret_name, self.namespace) | {"type": "Opaque"}

    def is_stored(self, context: OperationContext) -> bool:
        return all(name in context.secret_store for name in self.stored_names)

    def find_resources(self, context: OperationContext) -> list[LiveResource]:
        return find_existing_object(context, self.step.id, self.build_manifest())

    def probe(self, context: OperationContext) -> Probe:
        live, values_to_keep = self._read_live(context)
        if live is None:
            return Absent()
        if values_to_keep or not self.is_stored(context):
            placeholder = Secret("", name="Secret data")
            reason = "the Secret's data is not in meshlab's secret store"
            if values_to_keep:
                reason += ", so it is kept and saved there (to replace it instead, delete the Secret first)"
            return Found(differs=(FieldDiff("data", placeholder, placeholder, reason),))
        return Found(
            Result(details={"name": self.secret_name}),
            tuple(diff_manifest(self._build_manifest_with_data(context), live)),
        )

    def perform(self, context: OperationContext) -> Result:
        store = context.secret_store
        for name, value in self._read_live(context)[1].items():
            old = store.get(name)
            archived = {f"retired/replaced/{name} {fingerprint(old.reveal())}": old} if old else {}
            store.update({**archived, name: Secret(value, name=name)})
        self.renew(context)
        manifest = self._build_manifest_with_data(context)
        with translate_kubernetes_errors(self.step.title):
            prepare_removals(context, manifest)
            apply_owned(context, manifest)
        return Result(details={"name": self.secret_name})

    def renew(self, context: OperationContext) -> None:
        """Replace the stored values that are about to expire."""

    def _build_manifest_with_data(self, context: OperationContext) -> dict[str, Any]:
        data = {
            name: base64.b64encode(value).decode() for name, value in self.ensure_content(context).items()
        }
        return self.build_manifest() | {"data": data}

    def undo(self, context: OperationContext) -> Result:
        with translate_kubernetes_errors(self.step.title):
            context.connections.kubernetes.remove(self.build_manifest())
        return Result()


@dataclass(kw_only=True)
class VaultTlsSecret(SecretObject):
    """Vault's CA certificate and one server certificate for all its names. The CA key stays in the secret store.

    The server certificate is valid for a year, and is renewed when less than a third of that remains.
    """

    name = "kubernetes.vault-tls"

    secret_name: str = setting(key="name")
    namespace: str
    dns_names: list[str] = setting(key="names")
    addresses: list[str]
    stored_names: list[str] = setting(key="kept")

    def export(self, export: Export) -> None:
        export.secrets += build_certificate_recipes(
            self.namespace, self.secret_name, self.dns_names, self.addresses
        )

    def probe(self, context: OperationContext) -> Probe:
        probe = super().probe(context)
        if not isinstance(probe, Found) or not self.is_stored(context):
            return probe
        renewal = diff_certificate_expiry(
            decode_key_pair(context.secret_store.require(VAULT_CERTIFICATE)).certificate
        )
        return Found(probe.result, (*probe.differs, *renewal))

    def find_values_to_keep(self, context: OperationContext, files: dict[str, bytes]) -> dict[str, bytes]:
        """Keep a later certificate from the same CA. Another CA cannot be kept: the Secret lacks its key."""
        live_ca, certificate = (
            files.get(name, b"").decode(errors="replace") for name in ("ca.crt", "tls.crt")
        )
        stored_ca = context.secret_store.get(VAULT_AUTHORITY)
        ca = decode_key_pair(stored_ca).certificate if stored_ca else ""
        has_certificate = bool(pki.compute_fingerprints(certificate))
        has_other_ca = bool(pki.compute_fingerprints(live_ca) - pki.compute_fingerprints(ca))
        if has_other_ca or (has_certificate and not (ca and pki.is_issued_by(certificate, ca))):
            raise StepFailed(
                f"the Secret {self.namespace}/{self.secret_name} has a CA that this state lacks,"
                " and meshlab does not replace it. Run `meshlab restore` with a backup of the state that created"
                " it. If there is none, delete the Secret; all Vault pods and clients then need the new CA",
                "needs-you",
            )
        stored = context.secret_store.get(VAULT_CERTIFICATE)
        if not (has_certificate and files.get("tls.key")) or (
            stored and pki.expiry(decode_key_pair(stored).certificate) >= pki.expiry(certificate)
        ):
            return {}
        return {VAULT_CERTIFICATE: files["tls.crt"] + b"\0" + files["tls.key"]}

    def renew(self, context: OperationContext) -> None:
        stored = context.secret_store.get(VAULT_CERTIFICATE)
        if stored is not None and diff_certificate_expiry(decode_key_pair(stored).certificate):
            self._issue(context)

    def _issue(self, context: OperationContext) -> None:
        issued = pki.issue(
            decode_key_pair(context.secret_store.require(VAULT_AUTHORITY)),
            usage="both",
            common_name="vault",
            names=list(self.dns_names),
            addresses=list(self.addresses),
            lifetime=timedelta(days=365),
        )
        context.secret_store.put(VAULT_CERTIFICATE, _encode_key_pair(issued), replace=True)

    def ensure_content(self, context: OperationContext) -> dict[str, bytes]:
        store = context.secret_store
        if VAULT_AUTHORITY not in store:
            new_ca = pki.create_ca("ecdsa", organization="vault", common_name=f"{context.cluster} vault")
            store.put(VAULT_AUTHORITY, _encode_key_pair(new_ca))
        if VAULT_CERTIFICATE not in store:
            self._issue(context)
        ca = decode_key_pair(store.require(VAULT_AUTHORITY))
        server = decode_key_pair(store.require(VAULT_CERTIFICATE))
        return {
            "ca.crt": ca.certificate.encode(),
            "tls.crt": server.certificate.encode(),
            "tls.key": server.key.reveal().encode(),
        }


def diff_certificate_expiry(certificate: str) -> tuple[FieldDiff, ...]:
    """Return a renewal diff if less than a third of the certificate's lifetime remains."""
    if datetime.now(UTC) < get_renewal_time(certificate):
        return ()
    expiry_date = f"{expiry(certificate):%Y-%m-%d}"
    return (
        FieldDiff(
            "certificate", f"expires on {expiry_date}", "renewed", f"the certificate expires on {expiry_date}"
        ),
    )


def _encode_key_pair(pair: CertificateAndKey) -> Secret[str]:
    return Secret(pair.certificate + "\0" + pair.key.reveal(), name="certificate and key")


def decode_key_pair(stored: Secret[bytes]) -> CertificateAndKey:
    """Split a secret store entry into a certificate and its key."""
    certificate, key = stored.reveal_text().split("\0")
    return CertificateAndKey(certificate, Secret(key, name="key"))


@dataclass(kw_only=True)
class ChainSecret(SecretObject):
    """The Secret of a chain's replicas, which has one file."""

    secret_name: str = setting(key="name")
    namespace: str
    stored_names: list[str] = setting(key="kept")


@dataclass(kw_only=True)
class EngineJwt(ChainSecret):
    """The JWT secret that Ethereum's execution and consensus clients share: 32 random bytes per cluster."""

    name = "kubernetes.jwt"
    file_name = "jwt.hex"

    def export(self, export: Export) -> None:
        export.secrets.append(build_token_recipe(self.namespace, self.secret_name, self.file_name))

    def find_values_to_keep(self, context: OperationContext, files: dict[str, bytes]) -> dict[str, bytes]:
        """Keep any value except one that this state has rotated away from."""
        values = super().find_values_to_keep(context, files)
        if not values:
            return {}
        former_values = context.secret_store.get(FORMER_JWTS)
        is_rotating = JWT_ROTATION_STEP in context.results
        if former_values is None:  # A rotation that 0.3.0 began has no record of the former value.
            return {} if is_rotating else values
        if fingerprint(values[JWT]) in former_values.reveal_text().split():
            return {}
        if is_rotating:
            raise StepFailed(
                "the cluster has a JWT secret that this state lacks: save it with `meshlab apply`, then rotate again",
                "needs-you",
            )
        return values

    def ensure_content(self, context: OperationContext) -> dict[str, bytes]:
        if JWT not in context.secret_store:
            context.secret_store.put(JWT, Secret(secrets.token_hex(32), name="Ethereum engine JWT secret"))
        return {self.file_name: context.secret_store.require(JWT).reveal()}


@dataclass(kw_only=True)
class SolanaIdentity(ChainSecret):
    """A Solana node's identity key pair: 64 bytes in the format of `solana-keygen`."""

    name = "kubernetes.solana-identity"
    file_name = "identity.json"

    def export(self, export: Export) -> None:
        export.secrets.append(build_key_pair_recipe(self.namespace, self.secret_name, self.file_name))

    def ensure_content(self, context: OperationContext) -> dict[str, bytes]:
        (entry_name,) = self.stored_names
        if entry_name not in context.secret_store:
            from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

            key = Ed25519PrivateKey.generate()
            pair = key.private_bytes_raw() + key.public_key().public_bytes_raw()
            context.secret_store.put(entry_name, Secret(json.dumps(list(pair)), name="Solana identity"))
        return {self.file_name: context.secret_store.require(entry_name).reveal()}


CHAIN_SECRETS: dict[str, type[ChainSecret]] = {secret.name: secret for secret in (EngineJwt, SolanaIdentity)}
"""By the name with which a chain's profile selects one."""
