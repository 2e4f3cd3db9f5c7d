"""A cluster's secrets bundle, compatible with ``talosctl gen secrets``, and the stages of CA rotation."""

from __future__ import annotations

import base64
import binascii
import secrets
import string
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal, get_args

from meshlab.live import yaml_text
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.talos.pki import CertificateAndKey
from meshlab.model.errors import MeshlabError

TOKEN_ALPHABET = string.digits + string.ascii_lowercase

_DOCUMENTS_SINCE_1_14 = frozenset(
    {
        "DiscoveryIdentityConfig",
        "KubeAggregatorCAConfig",
        "KubeAPIServerCAConfig",
        "KubeEtcdEncryptionConfig",
        "KubeServiceAccountConfig",
    }
)


class SecretsBundleError(MeshlabError, ValueError):
    """A secrets bundle cannot be read; the message names the entry, never its value."""


Authority = Literal["os", "kubernetes"]
"""The CAs that can be rotated: the Talos API's (``os``) and that of Kubernetes."""


class UnsupportedConfiguration(SecretsBundleError):
    """The configuration was read, but keeps its keys in a form that meshlab does not support."""


@dataclass(frozen=True)
class Beside:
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
    beside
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
    beside: Mapping[Authority, Beside] = field(default_factory=dict)

    def issuing(self, which: Authority) -> CertificateAndKey:
        """Return the CA that currently issues certificates."""
        return self.os if which == "os" else self.kubernetes

    def trusted(self, which: Authority) -> str:
        """Return the PEM bundle of trusted CAs, starting with the issuing CA."""
        secondary = self.beside.get(which)
        return self.issuing(which).certificate + (secondary.authority.certificate if secondary else "")

    @classmethod
    def generate(cls) -> SecretsBundle:
        """Make a new bundle. Takes a second or so, most of it for the RSA key."""
        return cls(
            cluster_id=base64.urlsafe_b64encode(secrets.token_bytes(32)).decode(),
            cluster_secret=Secret(_random_key(), name="cluster secret"),
            machine_token=Secret(_token(), name="machine token"),
            bootstrap_token=Secret(_token(), name="bootstrap token"),
            secretbox_secret=Secret(_random_key(), name="secretbox encryption secret"),
            etcd=pki.new_authority("ecdsa", organization="etcd"),
            kubernetes=pki.new_authority("ecdsa", organization="kubernetes"),
            aggregator=pki.new_authority("ecdsa", common_name="front-proxy"),
            os=pki.new_authority("ed25519", organization="talos"),
            service_account_key=pki.key_pem(pki.new_key("rsa"), name="service account key"),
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
                "etcd": pair(self.etcd),
                "k8s": pair(self.kubernetes),
                "k8saggregator": pair(self.aggregator),
                "k8sserviceaccount": {"key": encode(self.service_account_key)},
                "os": pair(self.os),
            },
        }
        if self.beside:  # talosctl ignores unknown keys
            document["beside"] = {
                which: pair(entry.authority) | {"former": entry.former}
                for which, entry in self.beside.items()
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
        documents = yaml_text.load_all(text.reveal())
        kinds = {str(entry.get("kind")) for entry in documents if isinstance(entry, Mapping)}
        if newer := sorted(kinds & _DOCUMENTS_SINCE_1_14):
            raise UnsupportedConfiguration(
                f"this cluster keeps its keys in documents of Talos 1.14 or later ({', '.join(newer)}),"
                " which meshlab cannot import yet"
            )
        main = next((entry for entry in documents if isinstance(entry, Mapping) and "machine" in entry), {})
        machine = main.get("machine") or {}
        cluster = main.get("cluster") or {}
        if cluster.get("aescbcEncryptionSecret"):
            raise UnsupportedConfiguration(
                "the API server of this cluster encrypts Secrets with aescbc; meshlab supports only secretbox"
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
        if _at(document, "secrets.aescbcencryptionsecret", required=False):
            raise SecretsBundleError(
                "secrets bundle: the legacy secrets.aescbcencryptionsecret is not supported; use secretbox"
            )
        return cls(
            cluster_id=_at(document, "cluster.id"),
            cluster_secret=Secret(_at(document, "cluster.secret"), name="cluster secret"),
            machine_token=Secret(_at(document, "trustdinfo.token"), name="machine token"),
            bootstrap_token=Secret(_at(document, "secrets.bootstraptoken"), name="bootstrap token"),
            secretbox_secret=Secret(
                _at(document, "secrets.secretboxencryptionsecret"), name="secretbox encryption secret"
            ),
            etcd=_pair_at(document, "certs.etcd"),
            kubernetes=_pair_at(document, "certs.k8s"),
            aggregator=_pair_at(document, "certs.k8saggregator"),
            os=_pair_at(document, "certs.os"),
            service_account_key=_key_at(document, "certs.k8sserviceaccount.key"),
            beside={
                which: Beside(_pair_at(document, f"beside.{which}"), bool(entry.get("former")))
                for which, entry in (document.get("beside") or {}).items()
            },
        )


def encode(value: Secret[str] | str) -> str:
    """Encode PEM text as base64, as Talos stores certificates and keys."""
    text = value.reveal() if isinstance(value, Secret) else value
    return base64.b64encode(text.encode()).decode()


def pair(authority: CertificateAndKey) -> dict[str, str]:
    """Return the base64 ``{crt, key}`` mapping for a CA."""
    return {"crt": encode(authority.certificate), "key": encode(authority.key)}


def _random_key() -> str:
    return base64.b64encode(secrets.token_bytes(32)).decode()


def _token() -> str:
    text = "".join(secrets.choice(TOKEN_ALPHABET) for _ in range(22))
    return f"{text[:6]}.{text[6:]}"


def _at(document: Mapping[str, Any], path: str, *, required: bool = True) -> str:
    value: Any = document
    for part in path.split("."):
        value = value.get(part) if isinstance(value, Mapping) else None
    if value is None and not required:
        return ""
    if not isinstance(value, str) or not value:
        raise SecretsBundleError(f"secrets bundle: {path} is missing or not text")
    return value


def _decoded(document: Mapping[str, Any], path: str) -> str:
    try:
        return base64.b64decode(_at(document, path), validate=True).decode()
    except (binascii.Error, UnicodeDecodeError):
        raise SecretsBundleError(f"secrets bundle: {path} is not base64-encoded PEM") from None


def _key_at(document: Mapping[str, Any], path: str) -> Secret[str]:
    key = Secret(_decoded(document, path), name=path)
    try:
        pki.load_key(key, used=False)
    except ValueError as error:
        raise SecretsBundleError(f"secrets bundle: {error}") from None
    return key


def _pair_at(document: Mapping[str, Any], path: str) -> CertificateAndKey:
    certificate = _decoded(document, f"{path}.crt")
    try:
        pki.load_certificate(certificate)
    except ValueError as error:
        raise SecretsBundleError(f"secrets bundle: {path}.crt: {error}") from None
    return CertificateAndKey(certificate, _key_at(document, f"{path}.key"))


Turn = Literal["accepted", "issuing", "alone"]
TURNS: tuple[Turn, ...] = get_args(Turn)
"""The stages that rotate a CA without locking out clients (siderolabs/talos v1.13.9, ``pkg/rotate/pki``).

The new CA is first only trusted, then issues while the old one is still trusted, and finally is the only CA.
"""


def turn_of(bundle: SecretsBundle, which: Authority) -> Turn:
    """Return the last completed stage, or ``alone`` if no rotation is in progress."""
    secondary = bundle.beside.get(which)
    if secondary is None:
        return "alone"
    return "issuing" if secondary.former else "accepted"


def turned(bundle: SecretsBundle, which: Authority, turn: Turn) -> SecretsBundle:
    """Return the bundle at the next rotation stage. Raise `ValueError` if `stage` is out of order."""
    if TURNS.index(turn) != (TURNS.index(turn_of(bundle, which)) + 1) % len(TURNS):
        raise ValueError(f"CA rotation cannot move from stage {turn_of(bundle, which)} to {turn}")
    secondary = dict(bundle.beside)
    present = secondary.pop(which, None)
    if turn == "accepted":
        secondary[which] = Beside(_new_authority(which), former=False)
    elif turn == "issuing":
        assert present is not None
        secondary[which] = Beside(bundle.issuing(which), former=True)
        issuing = present.authority
        bundle = replace(bundle, os=issuing) if which == "os" else replace(bundle, kubernetes=issuing)
    return replace(bundle, beside=secondary)


def newest(bundle: SecretsBundle, which: Authority) -> CertificateAndKey:
    """Return the newest CA, which may not be issuing yet."""
    secondary = bundle.beside.get(which)
    return secondary.authority if secondary and not secondary.former else bundle.issuing(which)


def _new_authority(which: Authority) -> CertificateAndKey:
    if which == "os":
        return pki.new_authority("ed25519", organization="talos")
    return pki.new_authority("ecdsa", organization="kubernetes")
