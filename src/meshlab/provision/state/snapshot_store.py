"""Encrypted etcd and Vault snapshots in a cluster's workspace. An etcd snapshot contains every Kubernetes Secret."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from typing import Any

from meshlab.live.secret import Secret
from meshlab.model import LiveError
from meshlab.model.formats import check_format
from meshlab.provision.state.durable import make_folder, sync
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace

_MAGIC = b"meshlab copy 1\n"
_KEY_ENTRY = "copies/key"
_SALT_BYTES = 16
_DATA_MARKER = b"more"
_END_MARKER = b"end"


class SnapshotDamaged(LiveError):
    """A snapshot is truncated, was altered, or belongs to another cluster."""


class EncryptedSnapshotStore:
    """Named snapshots, streamed in chunks and encrypted with a key from the cluster's secret store.

    Each chunk is encrypted with AES-256-GCM under a per-file key. Chunks are numbered and the last one is
    marked, so truncation, modification and reordering are detected.
    """

    def __init__(self, workspace: Workspace, secret_store: SecretStore) -> None:
        self._folder = workspace.directory / "copies"
        self._secret_store = secret_store

    def names(self) -> tuple[str, ...]:
        """Return the sorted names of all snapshots."""
        return tuple(sorted(path.name for path in self._folder.glob("*") if path.suffix != ".part"))

    def save(self, name: str, chunks: Iterable[bytes]) -> int:
        """Write a snapshot atomically and durably, and return its plaintext size in bytes."""
        make_folder(self._folder)
        salt = os.urandom(_SALT_BYTES)
        temporary = self._folder / f"{name}.part"
        size = 0
        cipher = self._derive_cipher(salt)
        try:
            descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
            with os.fdopen(descriptor, "wb") as file:
                file.write(_MAGIC + salt)
                number = 0
                for number, chunk in enumerate(chunks, 1):
                    self._write_chunk(file, cipher, number, chunk, _DATA_MARKER)
                    size += len(chunk)
                self._write_chunk(file, cipher, number + 1, b"", _END_MARKER)
            sync(temporary)
            temporary.replace(self._folder / name)
            sync(self._folder)
        finally:
            temporary.unlink(missing_ok=True)
        return size

    def read(self, name: str) -> Iterator[bytes]:
        """Yield a snapshot's chunks. Raises `SnapshotDamaged` if it is truncated or cannot be decrypted."""
        from cryptography.exceptions import InvalidTag

        with (self._folder / name).open("rb") as file:
            header = file.read(len(_MAGIC) + _SALT_BYTES)
            check_format("copy", header.partition(b"\n")[0], self._folder / name)
            cipher = self._derive_cipher(header[len(_MAGIC) :])
            number = 0
            while True:
                number += 1
                # Each chunk has a 4-byte length prefix. Its number is the 12-byte GCM nonce.
                ciphertext = file.read(int.from_bytes(file.read(4), "big"))
                nonce = number.to_bytes(12, "big")
                try:
                    chunk = cipher.decrypt(nonce, ciphertext, _DATA_MARKER)
                except (InvalidTag, ValueError):
                    try:
                        cipher.decrypt(nonce, ciphertext, _END_MARKER)
                    except (InvalidTag, ValueError):
                        raise SnapshotDamaged(
                            f"the snapshot {name} is damaged after chunk {number - 1}: use another snapshot"
                        ) from None
                    return
                yield chunk

    @staticmethod
    def _write_chunk(file: Any, cipher: Any, number: int, chunk: bytes, marker: bytes) -> None:
        ciphertext = cipher.encrypt(number.to_bytes(12, "big"), chunk, marker)
        file.write(len(ciphertext).to_bytes(4, "big") + ciphertext)

    def _derive_cipher(self, salt: bytes) -> Any:
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM
        from cryptography.hazmat.primitives.hashes import SHA256
        from cryptography.hazmat.primitives.kdf.hkdf import HKDF

        if self._secret_store.get(_KEY_ENTRY) is None:
            self._secret_store.put(_KEY_ENTRY, Secret(os.urandom(32), name=_KEY_ENTRY))
        key = self._secret_store.require(_KEY_ENTRY).reveal_bytes()
        return AESGCM(HKDF(SHA256(), 32, salt, _MAGIC).derive(key))
