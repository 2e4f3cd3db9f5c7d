"""Read how a machine config formats and encrypts each volume, in either layout."""

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from meshlab.live.talos.config_layout.key_paths import read_path
from meshlab.live.talos.patch import get_typed_value

VOLUME_ID_PREFIXES = {
    "VolumeConfig": "",
    "UserVolumeConfig": "u-",
    "RawVolumeConfig": "r-",
    "SwapVolumeConfig": "s-",
}
"""What precedes a volume's name in its id and partition label, by document kind."""
_KEY_TYPES = ("static", "nodeID", "kms", "tpm")


@dataclass(frozen=True)
class EncryptionKey:
    """A LUKS key slot. Equal keys open the same volume. `digest` identifies a passphrase or a KMS endpoint."""

    slot: str
    type: str
    locked_to_state: bool
    digest: str = field(repr=False)


@dataclass(frozen=True)
class VolumeFormat:
    """The settings that Talos uses when it creates a volume, and that must match it afterwards."""

    encrypted: bool = False
    keys: frozenset[EncryptionKey] = frozenset()
    filesystem: str = "xfs"
    type: str = "partition"


def read_volume_formats(documents: Sequence[Mapping[str, Any]]) -> dict[str, VolumeFormat]:
    """Return the format of STATE, EPHEMERAL and every configured volume, by id."""
    main = next((document for document in documents if "kind" not in document), {})
    volumes: dict[str, Mapping[str, Any]] = {"STATE": {}, "EPHEMERAL": {}}
    for document in documents:
        if document.get("kind") in VOLUME_ID_PREFIXES:
            volumes[f"{VOLUME_ID_PREFIXES[document['kind']]}{document.get('name')}"] = document
    formats = {}
    for volume, document in volumes.items():
        encryption = document.get("encryption") or read_path(
            main, f"machine.systemDiskEncryption.{volume.lower()}"
        )
        formats[volume] = VolumeFormat(
            bool(encryption),
            frozenset(map(_read_key, read_path(encryption, "keys") or ())),
            str(read_path(document, "filesystem.type") or "xfs"),
            str(document.get("volumeType") or "partition"),
        )
    return formats


def _read_key(key: Any) -> EncryptionKey:
    source = read_path(key, "static.passphrase") or read_path(key, "kms.endpoint") or ""
    return EncryptionKey(
        str(read_path(key, "slot") or 0),
        next((name for name in _KEY_TYPES if read_path(key, name) is not None), ""),
        bool(get_typed_value(read_path(key, "lockToState"))),
        hashlib.sha256(str(source).encode()).hexdigest(),
    )
