"""A cluster's secrets bundle, compatible with ``talosctl gen secrets``, and the stages of CA rotation."""

import base64
import binascii
import secrets
import string
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal, get_args

from meshlab.base.errors import MeshlabError
from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.talos.config_layout.folding import fold_documents
from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.live.talos.pki import CertificateAndKey

TOKEN_ALPHABET = string.digits + string.ascii_lowercase


class SecretsBundleError(MeshlabError, ValueError):
    """A secrets bundle cannot be read; the message names the entry, never its value."""


RotatableCA = Literal["os", "kubernetes"]
"""The CAs that can be rotated: the Talos API's (``os``) and that of Kubernetes."""


class UnsupportedConfiguration(SecretsBundleError):
    """The configuration was read, but keeps its keys in a form that meshlab does not support."""


@dataclass(frozen=True)
class SecondaryCA:
    """A CA that is trusted but not issuing during a rotation: the old CA if `former`, otherwise the new one."""

    authority: CertificateAndKey
    former: bool


@dataclass(frozen=True)
class SecretsBundle:
    """All secrets of a cluster. They grant admin access and the ability to read its mesh.

    Attributes
    ----------
    cluster_id
        32 random bytes, base64 URL-safe; its text (not its bytes) decides the mesh's address prefix.
    cluster_secret
        32 random bytes, base64: the key of discovery data and the pre-shared key of every mesh peer.
    machine_token, bootstrap_token
        Join tokens of trustd and of kubelets, ``[0-9a-z]{6}.[0-9a-z]{16}``.
    secretbox_secret
        Key with which the API server encrypts Secrets at rest.
    etcd, kubernetes, aggregator, os
        Certificate authorities: etcd, Kubernetes, the front proxy, and the Talos API.
    service_account_key
        RSA key that signs service account tokens.
    secondary_cas
        The secondary (trusted but not issuing) CA of each rotation in progress.
    """

    cluster_id: str
    cluster_secret: Secret[str]
    machine_token: Secret[str]
    bootstrap_token: Secret[str]
    secretbox_secret: Secret[str]
    etcd: CertificateAndKey
    kubernetes: CertificateAndKey
    aggregator: CertificateAndKey
    os: CertificateAndKey
    service_account_key: Secret[str]
    secondary_cas: Mapping[RotatableCA, SecondaryCA] = field(default_factory=dict)

    def get_issuing_ca(self, ca_name: RotatableCA) -> CertificateAndKey:
        """Return the CA that currently issues certificates."""
        return self.os if ca_name == "os" else self.kubernetes

    def get_trusted_cas(self, ca_name: RotatableCA) -> str:
        """Return the PEM bundle of trusted CAs, starting with the issuing CA."""
        secondary = self.secondary_cas.get(ca_name)
        return self.get_issuing_ca(ca_name).certificate + (
            secondary.authority.certificate if secondary else ""
        )

    @classmethod
    def generate(cls, service_account_key: pki.KeyKind = "rsa") -> SecretsBundle:
        """Make a new bundle. Takes a second or so, most of it for an RSA key."""
        return cls(
            cluster_id=base64.urlsafe_b64encode(secrets.token_bytes(32)).decode(),
            cluster_secret=Secret(_random_key(), name="cluster secret"),
            machine_token=Secret(_generate_token(), name="machine token"),
            bootstrap_token=Secret(_generate_token(), name="bootstrap token"),
            secretbox_secret=Secret(_random_key(), name="secretbox encryption secret"),
            etcd=pki.create_ca("ecdsa", organization="etcd"),
            kubernetes=pki.create_ca("ecdsa", organization="kubernetes"),
            aggregator=pki.create_ca("ecdsa", common_name="front-proxy"),
            os=pki.create_ca("ed25519", organization="talos"),
            service_account_key=pki.key_pem(
                pki.generate_key(service_account_key), name="service account key"
            ),
        )

    def to_yaml(self) -> Secret[str]:
        """Write the bundle in the form ``talosctl gen config --with-secrets`` reads."""
        document: dict[str, Any] = {
            "cluster": {"id": self.cluster_id, "secret": self.cluster_secret.reveal()},
            "secrets": {
                "bootstraptoken": self.bootstrap_token.reveal(),
                "secretboxencryptionsecret": self.secretbox_secret.reveal(),
            },
            "trustdinfo": {"token": self.machine_token.reveal()},
            "certs": {
                "etcd": encode_pair(self.etcd),
                "k8s": encode_pair(self.kubernetes),
                "k8saggregator": encode_pair(self.aggregator),
                "k8sserviceaccount": {"key": encode(self.service_account_key)},
                "os": encode_pair(self.os),
            },
        }
        if self.secondary_cas:  # talosctl ignores unknown keys
            # "beside" is meshlab's stored key for `secondary_cas`.
            document["beside"] = {
                ca_name: encode_pair(entry.authority) | {"former": entry.former}
                for ca_name, entry in self.secondary_cas.items()
            }
        return Secret(yaml_text.dump(document), name="Talos secrets bundle")

    @classmethod
    def from_configuration(cls, text: Secret[str]) -> SecretsBundle:
        """Read the secrets of a cluster from a control plane's configuration, as ``talosctl gen secrets`` does.

        Raises
        ------
        SecretsBundleError
            An entry is missing, as in a worker's, or not what it should be.
        """
        documents = fold_documents(yaml_text.load_all(text.reveal()))
        v1alpha1_document = next(
            (entry for entry in documents if isinstance(entry, Mapping) and "machine" in entry), {}
        )
        machine = v1alpha1_document.get("machine") or {}
        cluster = v1alpha1_document.get("cluster") or {}
        if cluster.get("aescbcEncryptionSecret"):
            raise UnsupportedConfiguration(
                "the API server of this cluster encrypts Secrets with aescbc; meshlab supports only secretbox"
            )
        if read_path(cluster, "ca.key") and not cluster.get("secretboxEncryptionSecret"):
            raise UnsupportedConfiguration(
                "the API server of this cluster has no secretbox key; meshlab supports no other encryption provider"
            )
        bundle = {
            "cluster": {"id": cluster.get("id"), "secret": cluster.get("secret")},
            "secrets": {
                "bootstraptoken": cluster.get("token"),
                "secretboxencryptionsecret": cluster.get("secretboxEncryptionSecret"),
            },
            "trustdinfo": {"token": machine.get("token")},
            "certs": {
                "etcd": (cluster.get("etcd") or {}).get("ca"),
                "k8s": cluster.get("ca"),
                "k8saggregator": cluster.get("aggregatorCA"),
                "k8sserviceaccount": cluster.get("serviceAccount"),
                "os": machine.get("ca"),
            },
        }
        return cls.from_yaml(Secret(yaml_text.dump(bundle), name="Talos secrets bundle"))

    @classmethod
    def from_yaml(cls, text: Secret[str] | str) -> SecretsBundle:
        """Read a bundle that ``talosctl gen secrets`` or :meth:`to_yaml` wrote.

        Raises
        ------
        SecretsBundleError
            An entry is missing or not what it should be.
        """
        try:
            document = yaml_text.load(text.reveal() if isinstance(text, Secret) else text)
        except ValueError as error:
            raise SecretsBundleError(f"secrets bundle: {error}") from None
        if not isinstance(document, Mapping):
            raise SecretsBundleError(
                "secrets bundle: not a mapping; is this the output of `talosctl gen secrets`?"
            )
        if _read_string(document, "secrets.aescbcencryptionsecret", required=False):
            raise SecretsBundleError(
                "secrets bundle: the legacy secrets.aescbcencryptionsecret is not supported; use secretbox"
            )
        return cls(
            cluster_id=_read_string(document, "cluster.id"),
            cluster_secret=Secret(_read_string(document, "cluster.secret"), name="cluster secret"),
            machine_token=Secret(_read_string(document, "trustdinfo.token"), name="machine token"),
            bootstrap_token=Secret(_read_string(document, "secrets.bootstraptoken"), name="bootstrap token"),
            secretbox_secret=Secret(
                _read_string(document, "secrets.secretboxencryptionsecret"),
                name="secretbox encryption secret",
            ),
            etcd=_read_pair(document, "certs.etcd"),
            kubernetes=_read_pair(document, "certs.k8s"),
            aggregator=_read_pair(document, "certs.k8saggregator"),
            os=_read_pair(document, "certs.os"),
            service_account_key=_read_key(document, "certs.k8sserviceaccount.key"),
            secondary_cas={
                ca_name: SecondaryCA(_read_pair(document, f"beside.{ca_name}"), bool(entry.get("former")))
                for ca_name, entry in (document.get("beside") or {}).items()
            },
        )


def encode(value: Secret[str] | str) -> str:
    """Encode PEM text as base64, as Talos stores certificates and keys."""
    text = value.reveal() if isinstance(value, Secret) else value
    return base64.b64encode(text.encode()).decode()


def encode_pair(authority: CertificateAndKey) -> dict[str, str]:
    """Return the base64 ``{crt, key}`` mapping for a CA."""
    return {"crt": encode(authority.certificate), "key": encode(authority.key)}


def _random_key() -> str:
    return base64.b64encode(secrets.token_bytes(32)).decode()


def _generate_token() -> str:
    text = "".join(secrets.choice(TOKEN_ALPHABET) for _ in range(22))
    return f"{text[:6]}.{text[6:]}"


def _read_string(document: Mapping[str, Any], path: str, *, required: bool = True) -> str:
    value = read_path(document, path)
    if value is None and not required:
        return ""
    if not isinstance(value, str) or not value:
        raise SecretsBundleError(f"secrets bundle: {path} is missing or not text")
    return value


def _read_pem(document: Mapping[str, Any], path: str) -> str:
    try:
        return base64.b64decode(_read_string(document, path), validate=True).decode()
    except binascii.Error, UnicodeDecodeError:
        raise SecretsBundleError(f"secrets bundle: {path} is not base64-encoded PEM") from None


def _read_key(document: Mapping[str, Any], path: str) -> Secret[str]:
    key = Secret(_read_pem(document, path), name=path)
    try:
        pki.load_key(key, validate_rsa=False)
    except ValueError as error:
        raise SecretsBundleError(f"secrets bundle: {error}") from None
    return key


def _read_pair(document: Mapping[str, Any], path: str) -> CertificateAndKey:
    certificate = _read_pem(document, f"{path}.crt")
    try:
        pki.load_certificate(certificate)
    except ValueError as error:
        raise SecretsBundleError(f"secrets bundle: {path}.crt: {error}") from None
    return CertificateAndKey(certificate, _read_key(document, f"{path}.key"))


RotationStage = Literal["accepted", "issuing", "alone"]
ROTATION_STAGES: tuple[RotationStage, ...] = get_args(RotationStage)
"""The stages that rotate a CA without locking out clients (siderolabs/talos v1.13.9, ``pkg/rotate/pki``).

The new CA is first only trusted, then issues while the old one is still trusted, and finally is the only CA.
"""


def get_rotation_stage(bundle: SecretsBundle, ca_name: RotatableCA) -> RotationStage:
    """Return the last completed stage, or ``alone`` if no rotation is in progress."""
    secondary = bundle.secondary_cas.get(ca_name)
    if secondary is None:
        return "alone"
    return "issuing" if secondary.former else "accepted"


def advance_rotation(bundle: SecretsBundle, ca_name: RotatableCA, stage: RotationStage) -> SecretsBundle:
    """Return the bundle at the next rotation stage. Raise `ValueError` if `stage` is out of order."""
    current_stage = get_rotation_stage(bundle, ca_name)
    next_index = (ROTATION_STAGES.index(current_stage) + 1) % len(ROTATION_STAGES)
    if ROTATION_STAGES.index(stage) != next_index:
        raise ValueError(f"CA rotation cannot move from stage {current_stage} to {stage}")
    secondary_cas = dict(bundle.secondary_cas)
    current_secondary = secondary_cas.pop(ca_name, None)
    if stage == "accepted":
        secondary_cas[ca_name] = SecondaryCA(_create_ca(ca_name), former=False)
    elif stage == "issuing":
        assert current_secondary is not None
        secondary_cas[ca_name] = SecondaryCA(bundle.get_issuing_ca(ca_name), former=True)
        issuing_ca = current_secondary.authority
        bundle = replace(bundle, os=issuing_ca) if ca_name == "os" else replace(bundle, kubernetes=issuing_ca)
    return replace(bundle, secondary_cas=secondary_cas)


def get_newest_ca(bundle: SecretsBundle, ca_name: RotatableCA) -> CertificateAndKey:
    """Return the newest CA, which may not be issuing yet."""
    secondary = bundle.secondary_cas.get(ca_name)
    return secondary.authority if secondary and not secondary.former else bundle.get_issuing_ca(ca_name)


def _create_ca(ca_name: RotatableCA) -> CertificateAndKey:
    if ca_name == "os":
        return pki.create_ca("ed25519", organization="talos")
    return pki.create_ca("ecdsa", organization="kubernetes")
