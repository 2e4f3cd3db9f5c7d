"""Encrypted etcd and Vault snapshots in a cluster's workspace and, with shared state, in its bucket.

An etcd snapshot contains every Kubernetes Secret.
"""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from typing import Any

from meshlab.live.aws.bucket import Bucket
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import LiveError
from meshlab.model.formats import check_format
from meshlab.provision.state.durable import make_folder, sync
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.shared.sync import SharedState
from meshlab.provision.state.workspace import Workspace

_MAGIC = b"meshlab copy 1\n"
_KEY_ENTRY = "copies/key"
_SALT_BYTES = 16
_DATA_MARKER = b"more"
_END_MARKER = b"end"
_BUCKET_FOLDER = "snapshots/"
_NAME_PATTERN = re.compile(r"(?:etcd|vault)-(\d{8}T\d{6})Z(?:-\w+)?")


class SnapshotDamaged(LiveError):
    """A snapshot is truncated, was altered, or belongs to another cluster."""


def parse_snapshot_time(name: str) -> datetime | None:
    """Return when a snapshot was taken; None if meshlab did not give it this name."""
    match = _NAME_PATTERN.fullmatch(name)
    try:
        return datetime.fromisoformat(match[1]).replace(tzinfo=UTC) if match else None
    except ValueError:
        return None


class EncryptedSnapshotStore:
    """Named snapshots, streamed in chunks and encrypted with a key from the cluster's secret store.

    Each chunk is encrypted with AES-256-GCM under a per-file key. Chunks are numbered and the last one is
    marked, so truncation, modification and reordering are detected.

    If `target` has shared state and is not offline, the encrypted files are also kept in its bucket. Any method
    may then raise `BucketUnavailable`.
    """

    def __init__(self, workspace: Workspace, secret_store: SecretStore, target: Target | None = None) -> None:
        self._folder = workspace.directory / "copies"
        self._cluster = workspace.directory.name
        self._secret_store = secret_store
        self._shared_target = target if target and target.state and not target.state.offline else None

    def names(self) -> tuple[str, ...]:
        """Return the sorted names of all snapshots."""
        return tuple(sorted(self._list_local() | self.list_uploaded()))

    def choose_timestamp(self) -> str:
        """Return the time for a new snapshot's name. Wait for the next second if a local snapshot has this one.

        Otherwise the snapshot that precedes a restore could overwrite the one to restore.
        """
        while True:
            timestamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
            if not any(timestamp in name for name in self._list_local()):
                return timestamp
            time.sleep(0.1)

    def _list_local(self) -> set[str]:
        return {path.name for path in self._folder.glob("*") if ".part" not in path.suffixes}

    def list_uploaded(self) -> set[str]:
        """Return the names of the snapshots in the bucket."""
        if self._shared_target is None:
            return set()
        with self._open_bucket() as bucket:
            return set(filter(parse_snapshot_time, bucket.list_names(_BUCKET_FOLDER)))

    def upload_missing(self) -> None:
        """Upload the snapshots that only this computer has."""
        if names := set(filter(parse_snapshot_time, self._list_local())):
            for name in sorted(names - self.list_uploaded()):
                self._upload(name)

    def _upload(self, name: str) -> None:
        with self._open_bucket() as bucket:
            bucket.upload(_BUCKET_FOLDER + name, self._folder / name)

    def _download(self, name: str) -> None:
        make_folder(self._folder)
        temporary = self._folder / f"{name}.part"
        with self._open_bucket() as bucket:
            bucket.download(_BUCKET_FOLDER + name, temporary)
        sync(temporary)
        temporary.replace(self._folder / name)

    @contextmanager
    def _open_bucket(self) -> Iterator[Bucket]:
        assert self._shared_target is not None
        with closing(SharedState(self._shared_target, self._cluster)) as shared, shared.translate_errors():
            yield shared.bucket

    def save(
        self, name: str, chunks: Iterable[bytes], verify: Callable[[Iterator[bytes]], object] | None = None
    ) -> int:
        """Write a snapshot atomically and durably, and return its plaintext size in bytes.

        `verify` receives what was written. If it raises, nothing is kept.
        """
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
            if verify:
                verify(self.read(temporary.name))
            sync(temporary)
            temporary.replace(self._folder / name)
            sync(self._folder)
        finally:
            temporary.unlink(missing_ok=True)
        if self._shared_target:
            self._upload(name)
        return size

    def read(self, name: str) -> Iterator[bytes]:
        """Yield a snapshot's chunks. Raises `SnapshotDamaged` if it is truncated or cannot be decrypted."""
        from cryptography.exceptions import InvalidTag

        if self._shared_target and not (self._folder / name).exists():
            self._download(name)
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
                except InvalidTag, ValueError:
                    try:
                        cipher.decrypt(nonce, ciphertext, _END_MARKER)
                    except InvalidTag, ValueError:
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
