"""Create and verify SideroV1 signatures, the OpenPGP scheme that authenticates Omni requests."""

import base64
import binascii
import json
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from meshlab.base.errors import MeshlabError
from meshlab.live.secret import Secret

SIGNED_HEADERS = (
    "x-sidero-timestamp",
    "nodes",
    "selectors",
    "fieldSelectors",
    "runtime",
    "context",
    "cluster",
    "namespace",
    "uid",
    "authorization",
)
CLOCK_SKEW_S = 300.0
"""The maximum difference between a signature's timestamp and the verifier's clock."""
SERVICE_ACCOUNT_DOMAIN = "serviceaccount.omni.sidero.dev"


class OmniKeyError(MeshlabError, ValueError):
    """A service account key cannot be read."""


class InvalidSignature(Exception):
    """A request's signature is missing or invalid."""


@dataclass(frozen=True)
class ServiceAccount:
    """A service account of Omni: its identity and its private key."""

    identity: str
    private_key: Secret[str]

    @classmethod
    def generate(cls, name: str) -> ServiceAccount:
        """Generate a key for the named service account."""
        import pysequoia

        identity = f"{name}@{SERVICE_ACCOUNT_DOMAIN}"
        key = pysequoia.Tsk.generate(f"{name} <{identity}>")
        return cls(identity, Secret(str(key), name="Omni service account key"))

    @classmethod
    def from_environment_value(cls, value: Secret[str] | str) -> ServiceAccount:
        """Parse ``OMNI_SERVICE_ACCOUNT_KEY``: base64 JSON with a name and an armored key.

        Raises
        ------
        OmniKeyError
            The value is malformed.
        """
        text = value.reveal() if isinstance(value, Secret) else value
        try:
            document = json.loads(base64.b64decode(text, validate=True))
            name, key = str(document["name"]), str(document["pgp_key"])
        except binascii.Error, ValueError, KeyError, TypeError:
            raise OmniKeyError(
                "OMNI_SERVICE_ACCOUNT_KEY is not base64 of JSON with name and pgp_key"
            ) from None
        identity = name if "@" in name else f"{name}@{SERVICE_ACCOUNT_DOMAIN}"
        return cls(identity, Secret(key, name="Omni service account key"))

    def environment_value(self) -> Secret[str]:
        """Encode the account for ``OMNI_SERVICE_ACCOUNT_KEY``."""
        name = self.identity.partition("@")[0]
        document = json.dumps({"name": name, "pgp_key": self.private_key.reveal()})
        return Secret(base64.b64encode(document.encode()).decode(), name="OMNI_SERVICE_ACCOUNT_KEY")

    @property
    def public_key(self) -> str:
        """The armored public key."""
        return str(self._parse_private_key().extract_certificate())

    def _parse_private_key(self) -> Any:
        import pysequoia

        return pysequoia.Tsk.from_bytes(self.private_key.reveal().encode())

    def sign(
        self, method: str, metadata: Sequence[tuple[str, str]] = (), *, now: float | None = None
    ) -> list[tuple[str, str]]:
        """Return the signature headers to append to `metadata` for a full gRPC method path."""
        import pysequoia

        timestamp = str(int(time.time() if now is None else now))
        headers = _collect_signed_headers([*metadata, ("x-sidero-timestamp", timestamp)])
        payload = json.dumps({"headers": headers, "method": method}, sort_keys=True)
        signer, fingerprint = _load_signer(self.private_key.reveal())
        detached = pysequoia.SignatureMode.DETACHED
        signature = pysequoia.sign(signer, payload.encode(), mode=detached, armor=False)
        encoded = base64.b64encode(signature).decode()
        return [
            ("x-sidero-timestamp", timestamp),
            ("x-sidero-payload", payload),
            ("x-sidero-signature", f"siderov1 {self.identity} {fingerprint} {encoded}"),
        ]


@lru_cache(maxsize=4)
def _load_signer(private_key: str) -> tuple[Any, str]:
    """Return a key's signer and fingerprint. Parsing and validating the key costs more than a signature."""
    import pysequoia

    key = pysequoia.Tsk.from_bytes(private_key.encode())
    return key.signer(), key.extract_certificate().fingerprint


@lru_cache(maxsize=64)
def _parse_certificate(public_key: str) -> Any:
    import pysequoia

    return pysequoia.Cert.from_bytes(public_key.encode())


def _collect_signed_headers(metadata: Sequence[tuple[str, str]]) -> dict[str, list[str] | None]:
    values: dict[str, list[str]] = {}
    for key, value in metadata:
        values.setdefault(key, []).append(value)
    return {name: values.get(name) for name in SIGNED_HEADERS}


def verify(
    method: str, metadata: Sequence[tuple[str, str]], keys: Mapping[str, str], *, now: float | None = None
) -> str:
    """Verify the signature of a call and return the caller's identity.

    Parameters
    ----------
    keys
        Armored public keys by identity.

    Raises
    ------
    InvalidSignature
        The signature is missing, expired or altered, covers another call, or was made with an unknown key.
    """
    import pysequoia

    sidero_headers = {key: value for key, value in metadata if key.startswith("x-sidero-")}
    try:
        scheme, _, fingerprint, encoded_signature = sidero_headers["x-sidero-signature"].split(" ")
        payload = sidero_headers["x-sidero-payload"]
        age_s = (time.time() if now is None else now) - int(sidero_headers["x-sidero-timestamp"])
        signed_payload = json.loads(payload)
    except KeyError, ValueError:
        raise InvalidSignature("invalid signature") from None
    if scheme != "siderov1" or abs(age_s) > CLOCK_SKEW_S or signed_payload.get("method") != method:
        raise InvalidSignature("invalid signature")
    signed_headers = signed_payload.get("headers") or {}
    actual_headers = _collect_signed_headers(metadata)
    if any(signed_headers.get(name) != actual_headers[name] for name in SIGNED_HEADERS):
        raise InvalidSignature("invalid signature")
    # Match by fingerprint only, as Omni does: omnictl sends the account's short name.
    certificates = {name: _parse_certificate(key) for name, key in keys.items()}
    matches = [
        (name, cert) for name, cert in certificates.items() if cert.fingerprint.lower() == fingerprint.lower()
    ]
    if not matches:
        raise InvalidSignature("invalid signature")
    identity, certificate = matches[0]
    try:
        signature = pysequoia.Sig.from_bytes(base64.b64decode(encoded_signature, validate=True))
        pysequoia.verify(payload.encode(), store=lambda _: [certificate], signature=signature)
    except Exception:  # untrusted input can raise any error in the library
        raise InvalidSignature("invalid signature") from None
    return identity
