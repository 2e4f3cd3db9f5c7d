"""Encrypt the shared state on the client, with a data key that a KMS key, a passphrase or both protect.

An object is a format line, a JSON line with the encrypted data keys, a nonce and the AES-256-GCM ciphertext.
"""

from __future__ import annotations

import json
import os
from contextlib import closing
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.base.formats import check_format
from meshlab.base.parsing import read_text
from meshlab.live.secret import Secret
from meshlab.live.state_location import PASSPHRASE_VARIABLE, StateLocation
from meshlab.model import InputError, LiveError
from meshlab.provision.state.secret_store import check_new_passphrase, derive_key

if TYPE_CHECKING:
    from meshlab.live.aws.session import AwsSession

KMS_CONTEXT_KEY = "meshlab:state"
_FORMAT_LINE = b"meshlab state 1"
_NONCE_BYTES = 12
_PASSPHRASE_HINT = f"set ${PASSPHRASE_VARIABLE}, or `passphrase_file` in the target's `state`"


@dataclass(frozen=True)
class Envelope:
    """The data key of one cluster's state, and the object header from which other operators recover it."""

    key: Secret[bytes]
    header: bytes

    @classmethod
    def create(cls, location: StateLocation, aws: AwsSession, cluster: str) -> Envelope:
        """Generate a data key. Raises `InputError` if the KMS key or the passphrase is unsuitable."""
        key = os.urandom(32)
        fields = {"cluster": cluster}
        if location.has_passphrase:
            passphrase = _read_passphrase(location)
            check_new_passphrase(passphrase)
            salt = os.urandom(16)
            fields |= {"salt": salt.hex(), "passphrase": _encrypt(derive_key(passphrase, salt), key).hex()}
        if location.effective_kms_key:
            fields["kms"] = _encrypt_with_kms(aws, location, cluster, key).hex()
        return cls(Secret(key, name="data key"), b"%b\n%b\n" % (_FORMAT_LINE, json.dumps(fields).encode()))

    @classmethod
    def open(cls, body: bytes, location: StateLocation, aws: AwsSession, cluster: str) -> Envelope:
        """Recover the data key of an object.

        Raises
        ------
        InputError
            Neither the passphrase nor the KMS key decrypts it, or its format is newer.
        ValueError
            The object is damaged.
        """
        check_format("state", body[:40].partition(b"\n")[0], location.url)
        format_line, fields_line, _ = body.split(b"\n", 2)
        fields = json.loads(fields_line)
        if format_line != _FORMAT_LINE or not isinstance(fields, dict) or fields.get("cluster") != cluster:
            raise ValueError("not the state of this cluster")
        header = b"%b\n%b\n" % (format_line, fields_line)
        problem = "its passphrase is not set"
        if "passphrase" in fields and location.has_passphrase:
            wrapping_key = derive_key(_read_passphrase(location), bytes.fromhex(fields.get("salt", "")))
            try:
                return cls(Secret(_decrypt(wrapping_key, bytes.fromhex(fields["passphrase"]))), header)
            except ValueError:
                problem = "the passphrase is wrong"
        if "kms" in fields and location.effective_kms_key:
            # Without KeyId, whoever can write the bucket could supply a state under a key of their own.
            with _open_kms(aws, location) as kms:
                reply = kms.call(
                    "kms",
                    "decrypt",
                    KeyId=location.effective_kms_key,
                    CiphertextBlob=bytes.fromhex(fields["kms"]),
                    EncryptionContext={KMS_CONTEXT_KEY: cluster},
                )
            return cls(Secret(reply["Plaintext"]), header)
        if "passphrase" not in fields:
            raise InputError.single(
                location.url, "the shared state needs its KMS key", "set `kms_key` in the target's `state`"
            )
        raise InputError.single(location.url, f"cannot decrypt the shared state: {problem}", _PASSPHRASE_HINT)

    def encrypt(self, content: bytes) -> bytes:
        """Return the object for this content. Its random nonce also identifies the write."""
        return self.header + _encrypt(self.key.reveal(), content, self.header)

    def decrypt(self, body: bytes) -> bytes:
        """Return an object's content. Raises `ValueError` if it was altered."""
        return _decrypt(self.key.reveal(), body.removeprefix(self.header), self.header)


def _read_passphrase(location: StateLocation) -> Secret[str]:
    if location.passphrase_file:
        return Secret(read_text(location.passphrase_file).partition("\n")[0], name="passphrase")
    return Secret(os.environ[PASSPHRASE_VARIABLE], name="passphrase")


def _open_kms(aws: AwsSession, location: StateLocation) -> closing[AwsSession]:
    """Return a session for the key's region. KMS serves a key in no other."""
    region, _ = location.kms_region_and_account or (aws.region, "")
    return closing(aws.in_region(region))


def _read_key_tags(kms: AwsSession, key_arn: str) -> list[str]:
    """Return a key's tag names. Another account's cannot be read, and `meshlab destroy` cannot delete its keys."""
    try:
        return [tag["TagKey"] for tag in kms.rows("kms", "list_resource_tags", "Tags", KeyId=key_arn)]
    except LiveError:
        if kms.identity().account == key_arn.split(":")[4]:
            raise
        return []


def _encrypt_with_kms(aws: AwsSession, location: StateLocation, cluster: str, key: bytes) -> bytes:
    kms_key = location.effective_kms_key
    try:
        with _open_kms(aws, location) as kms:
            reply = kms.call(
                "kms", "encrypt", KeyId=kms_key, Plaintext=key, EncryptionContext={KMS_CONTEXT_KEY: cluster}
            )
            tags = _read_key_tags(kms, reply["KeyId"])
    except LiveError as error:
        raise InputError.single(
            "state",
            f"cannot encrypt the shared state with the KMS key {kms_key}: {error}",
            f"name a usable key in `kms_key`, or {_PASSPHRASE_HINT}",
        ) from None
    if "meshlab:cluster" in tags:
        raise InputError.single(
            "state",
            f"`meshlab destroy` would delete the KMS key {kms_key}",
            "create another key for the state",
        )
    return bytes(reply["CiphertextBlob"])


def _encrypt(key: bytes, content: bytes, header: bytes = b"") -> bytes:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    nonce = os.urandom(_NONCE_BYTES)
    return nonce + AESGCM(key).encrypt(nonce, content, header)


def _decrypt(key: bytes, encrypted: bytes, header: bytes = b"") -> bytes:
    from cryptography.exceptions import InvalidTag
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM

    try:
        return AESGCM(key).decrypt(encrypted[:_NONCE_BYTES], encrypted[_NONCE_BYTES:], header)
    except InvalidTag:
        raise ValueError("wrong key or altered content") from None
