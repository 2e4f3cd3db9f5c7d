"""Encrypted etcd and Vault snapshots in a cluster's workspace and, with shared state, in its bucket.

An etcd snapshot contains every Kubernetes Secret. A *scheduled* snapshot is one that the cluster itself has encrypted
with OpenPGP and uploaded to the bucket of the spec's `backups`. A replaced key stays in the secret store, under its
name and a number.
"""

import itertools
import os
import re
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from datetime import UTC, datetime
from typing import Any, BinaryIO

from meshlab.base.folders.durable import make_folder, sync
from meshlab.base.formats import check_format
from meshlab.live.aws.bucket import Bucket
from meshlab.live.secret import Secret
from meshlab.live.target import Target
from meshlab.model import LiveError
from meshlab.model.components.services import SNAPSHOT_FOLDER
from meshlab.provision.state import backup_bucket
from meshlab.provision.state.backup_bucket import OPENPGP_KEY_ENTRY, BackupBucket
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.shared.sync import SharedState
from meshlab.provision.state.workspace import Workspace

_MAGIC = b"meshlab copy 1\n"
_KEY_ENTRY = "copies/key"
_SALT_BYTES = 16
_DATA_MARKER = b"more"
_END_MARKER = b"end"
_CHUNK_BYTES = 1 << 16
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


def is_scheduled(name: str) -> bool:
    """Return whether this is the name that `pods/backup.sh` gives a snapshot."""
    return name.endswith("-scheduled") and parse_snapshot_time(name) is not None


def rotate_keys(store: SecretStore) -> bool:
    """Replace the keys for new snapshots, and keep the old ones for reading. Return whether there were any."""
    generators = {_KEY_ENTRY: _generate_key, OPENPGP_KEY_ENTRY: backup_bucket.generate_openpgp_key}
    changes: dict[str, Secret[bytes]] = {}
    for entry, generate in generators.items():
        if keys := _list_keys(store, entry):
            changes |= {f"{entry} {len(keys):04}": keys[0], entry: generate()}
    if changes:
        store.update(changes)
    return bool(changes)


def _generate_key() -> Secret[bytes]:
    return Secret(os.urandom(32), name=_KEY_ENTRY)


def _list_keys(store: SecretStore, entry: str) -> list[Secret[bytes]]:
    """Return an entry's present key, and then those that it has replaced."""
    return [store.require(name) for name in sorted(store.names()) if name.startswith(entry)]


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
        self._target = target
        self._shared_target = target if target and target.state and not target.state.offline else None

    def names(self) -> tuple[str, ...]:
        """Return the sorted names of the snapshots on this computer and in the shared state."""
        return tuple(sorted(self._list_local() | self.list_uploaded()))

    def __contains__(self, name: str) -> bool:
        """Ask only the bucket that can have the snapshot, so that an outage of the other does not stop a restore."""
        if name in self._list_local():
            return True
        return name in (self.list_scheduled() if is_scheduled(name) else self.list_uploaded())

    def list_scheduled(self) -> set[str]:
        """Return the names of the scheduled snapshots. Raises `LiveError` if their bucket is unavailable."""
        if self._target is None or BackupBucket.read(self._secret_store) is None:
            return set()
        with self._open_backup_bucket() as bucket:
            return set(filter(is_scheduled, bucket.list_names(SNAPSHOT_FOLDER)))

    def _open_backup_bucket(self) -> AbstractContextManager[Bucket]:
        stored = BackupBucket.read(self._secret_store)
        assert stored is not None and self._target is not None
        return BackupBucket.resolve(stored.location, self._secret_store).open(self._target, self._cluster)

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
            return set(filter(parse_snapshot_time, bucket.list_names(SNAPSHOT_FOLDER)))

    def upload_missing(self) -> None:
        """Upload the snapshots that only this computer has."""
        if names := set(filter(parse_snapshot_time, self._list_local())):
            for name in sorted(names - self.list_uploaded()):
                self._upload(name)

    def _upload(self, name: str) -> None:
        with self._open_bucket() as bucket:
            bucket.upload(SNAPSHOT_FOLDER + name, self._folder / name)

    def _download(self, name: str) -> None:
        make_folder(self._folder)
        temporary = self._folder / f"{name}.part"
        with self._open_backup_bucket() if is_scheduled(name) else self._open_bucket() as bucket:
            bucket.download(SNAPSHOT_FOLDER + name, temporary)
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
        if _KEY_ENTRY not in self._secret_store:
            self._secret_store.put(_KEY_ENTRY, _generate_key())
        cipher = _derive_cipher(self._secret_store.require(_KEY_ENTRY), salt)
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
        path = self._folder / name
        if not path.exists() and (self._shared_target or is_scheduled(name)):
            self._download(name)
        if is_scheduled(name):
            yield from self._read_scheduled(name)
            return
        with path.open("rb") as file:
            header = file.read(len(_MAGIC) + _SALT_BYTES)
            check_format("copy", header.partition(b"\n")[0], path)
            salt = header[len(_MAGIC) :]
            ciphers = [_derive_cipher(key, salt) for key in _list_keys(self._secret_store, _KEY_ENTRY)]
            for number in itertools.count(1):
                decrypted = _read_chunk(file, ciphers, number)
                if decrypted is None:
                    raise SnapshotDamaged(
                        f"the snapshot {name} is damaged after chunk {number - 1}: use another snapshot"
                    )
                cipher, marker, chunk = decrypted
                if marker == _END_MARKER:
                    return
                ciphers = [cipher]  # The first chunk shows which key the file has.
                yield chunk

    def _read_scheduled(self, name: str) -> Iterator[bytes]:
        """It is decrypted in memory, so that no plaintext reaches the disk."""
        message = (self._folder / name).read_bytes()
        for key in _list_keys(self._secret_store, OPENPGP_KEY_ENTRY):
            if (content := backup_bucket.decrypt(message, key)) is not None:
                return (
                    content[start : start + _CHUNK_BYTES] for start in range(0, len(content), _CHUNK_BYTES)
                )
        raise SnapshotDamaged(
            f"the snapshot {name} is damaged, or this state lacks its key: use another snapshot, or restore the"
            " latest backup of the state"
        )

    @staticmethod
    def _write_chunk(file: Any, cipher: Any, number: int, chunk: bytes, marker: bytes) -> None:
        ciphertext = cipher.encrypt(number.to_bytes(12, "big"), chunk, marker)
        file.write(len(ciphertext).to_bytes(4, "big") + ciphertext)


def _read_chunk(file: BinaryIO, ciphers: Iterable[Any], number: int) -> tuple[Any, bytes, bytes] | None:
    """Return the cipher that decrypts the next chunk, the chunk's marker and its content; None if none does."""
    from cryptography.exceptions import InvalidTag

    # Each chunk has a 4-byte length prefix. Its number is the 12-byte GCM nonce.
    ciphertext = file.read(int.from_bytes(file.read(4), "big"))
    for cipher, marker in itertools.product(ciphers, (_DATA_MARKER, _END_MARKER)):
        with suppress(InvalidTag, ValueError):
            return cipher, marker, cipher.decrypt(number.to_bytes(12, "big"), ciphertext, marker)
    return None


def _derive_cipher(key: Secret[bytes], salt: bytes) -> Any:
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM
    from cryptography.hazmat.primitives.hashes import SHA256
    from cryptography.hazmat.primitives.kdf.hkdf import HKDF

    return AESGCM(HKDF(SHA256(), 32, salt, _MAGIC).derive(key.reveal_bytes()))
