"""The one place where secrets of a cluster rest: a single encrypted file, replaced whole and made durable."""

from __future__ import annotations

import base64
import fcntl
import json
import os
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from meshlab.live.secret import Secret
from meshlab.model import InputError, LiveError
from meshlab.model.formats import check_format
from meshlab.model.parsing import read_bytes
from meshlab.provision.state.durable import replace_durably
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import SETTLED
from meshlab.provision.state.temporary_key import KEY_BYTES, KeyUnavailable, is_temporary, relocate_key
from meshlab.provision.state.workspace import Workspace

_MAGIC = b"meshlab strongbox 1\n"
_NONCE = 12
_TAG = 16
"""Bytes of the seal at the end; what is shorter was cut off."""


class StrongboxError(LiveError):
    """The strongbox cannot be opened or written; the text says why and holds no secret."""


class Strongbox:
    """Named secrets of one cluster in one file, encrypted with AES-256-GCM.

    The key is 32 random bytes in a file of mode 0600, or comes from a passphrase through scrypt. Each write makes a
    new file beside the old one, syncs it, renames it over and syncs the directory: a crash leaves the old or the new.

    Parameters
    ----------
    path
        The encrypted file; made at the first write.
    key_file
        Where the key is; made when neither it nor the box exists.
    passphrase
        Used instead of a key file where given.
    """

    def __init__(
        self, path: Path, key_file: Path | None = None, passphrase: Secret[str] | None = None
    ) -> None:
        if (key_file is None) == (passphrase is None):
            raise ValueError("a secret store needs either a key file or a passphrase")
        self._path = path
        self._key_file = key_file
        self._passphrase = passphrase
        self._workspace: Workspace | None = None
        self._lock = threading.Lock()

    @classmethod
    def of(cls, workspace: Workspace) -> Strongbox:
        """Gives the strongbox of a cluster, a new one only where the cluster has no secrets yet.

        Raises
        ------
        StrongboxError
            It is gone, and the journal says that the cluster lives: with new keys nobody could speak to its machines.
        """
        if not workspace.strongbox.exists() and workspace.journal.exists():
            with Journal(workspace.journal) as journal:
                life = journal.life()
                kept = [
                    r
                    for r in journal.records()
                    if r.life == life and r.data.get("kept") and r.kind in SETTLED
                ]
            if kept:
                raise StrongboxError(
                    f"the secret store {workspace.strongbox} is missing, but its cluster was created (run"
                    f" {kept[-1].run}): put it back with its key file, or `meshlab restore` a backup; without a backup,"
                    " `meshlab restore --lost` lists your options"
                )
        store = cls(workspace.strongbox, workspace.strongbox_key)
        store._workspace = workspace
        return store

    def names(self) -> tuple[str, ...]:
        """Gives the names of what is in it; names are not secret. What it keeps for itself begins with a dot."""
        with self._lock:
            return tuple(sorted(name for name in self._read() if not name.startswith(".")))

    def __contains__(self, name: object) -> bool:
        return name in self.names()

    def get(self, name: str) -> Secret[bytes] | None:
        """Gives a secret, or None where there is none of that name."""
        with self._lock:
            value = self._read().get(name)
        return None if value is None else Secret(value, name=name)

    def need(self, name: str) -> Secret[bytes]:
        """Gives a secret that must be there.

        Raises
        ------
        StrongboxError
            It is not.
        """
        found = self.get(name)
        if found is None:
            raise StrongboxError(
                f"the secret store {self._path.name} has no {name!r}: the step that creates it has not run"
            )
        return found

    def put(self, name: str, secret: Secret[str] | Secret[bytes], *, replace: bool = False) -> None:
        """Puts a secret in; when this returns it is on disk. A name that is taken is refused unless `replace`."""
        with self._alone():
            content = self._read()
            value = secret.reveal_bytes()
            if name in content and not replace and content[name] != value:
                raise StrongboxError(f"the secret store already holds {name!r}; refusing to overwrite it")
            content[name] = value
            self._write(content)

    def change(self, secrets: Mapping[str, Secret[str] | Secret[bytes] | None]) -> None:
        """Puts several secrets in, over what is there, and takes away those that are None: all of it or nothing."""
        with self._alone():
            content = self._read()
            for name, secret in secrets.items():
                if secret is None:
                    content.pop(name, None)
                else:
                    content[name] = secret.reveal_bytes()
            self._write(content)

    def retire(self, names: tuple[str, ...], life: int) -> None:
        """Moves secrets of a cluster that is gone out of the way, under ``retired/<life>/``; nothing is lost.

        Where that number was taken by an earlier one, the next free one is.
        """
        with self._alone():
            content = self._read()
            while any(name.startswith(f"retired/{life}/") for name in content):
                life += 1
            for name in names:
                if name in content:
                    content[f"retired/{life}/{name}"] = content.pop(name)
            self._write(content)

    def prove_writable(self) -> None:
        """Writes, syncs and reads back a mark: what is asked before a call whose reply is the only copy of a key.

        Raises
        ------
        StrongboxError
            The box cannot be written now.
        """
        mark = os.urandom(16)
        with self._alone():
            content = self._read()
            content[".proof"] = mark
            self._write(content)
            if self._read().get(".proof") != mark:
                raise StrongboxError(
                    f"the secret store {self._path.name} failed verification after a write: check the disk"
                )
            del content[".proof"]
            self._write(content)

    def fill(self, other: Strongbox) -> None:
        """Makes another box hold the secrets of this one, and nothing else: a backup, or what is restored from one.

        What this one keeps for itself is of its own machine and stays: the seal is that of the journal beside it.
        """
        with self._lock:
            content = {name: value for name, value in self._read().items() if not name.startswith(".")}
        with other._alone():
            other._write(content)

    def empty(self) -> None:
        """Makes a box with nothing in it."""
        with self._alone():
            self._write({})

    @contextmanager
    def _alone(self) -> Iterator[None]:
        """Lets one writer at a time in, of all processes: each reads all, adds its own, and writes all."""
        with self._lock:
            if self._workspace is not None:
                self._workspace.create()
            try:
                descriptor = os.open(self._path.parent, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            except OSError as error:
                raise StrongboxError(
                    f"the secret store {self._path.name} cannot be written: {error}"
                ) from error
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX)
                yield
            finally:
                os.close(descriptor)

    def _read(self, key: bytes | None = None) -> dict[str, bytes]:
        from cryptography.exceptions import InvalidTag
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        if not os.path.lexists(self._path):
            return {}
        try:
            raw = read_bytes(self._path)
        except InputError as error:
            raise StrongboxError(f"the secret store cannot be read: {error}") from error
        check_format("strongbox", raw[:40].partition(b"\n")[0], self._path)
        if not raw.startswith(_MAGIC):
            raise StrongboxError(f"{self._path.name} is not a secret store in a supported format")
        head = len(_MAGIC) + 16
        salt = raw[len(_MAGIC) : head]
        nonce = raw[head : head + _NONCE]
        sealed = raw[head + _NONCE :]
        if len(sealed) < _TAG:
            raise StrongboxError(f"the secret store {self._path.name} is truncated: restore it from a backup")
        try:
            content = json.loads(AESGCM(key or self._key(salt)).decrypt(nonce, sealed, _MAGIC))
            return {name: base64.b64decode(value, validate=True) for name, value in content.items()}
        except InvalidTag:
            raise StrongboxError(
                f"cannot decrypt the secret store {self._path.name}: wrong key or damaged file"
            ) from None
        except (ValueError, AttributeError, TypeError):
            raise StrongboxError(
                f"the secret store {self._path.name} was decrypted, but its content is invalid: restore it"
                " from a backup"
            ) from None

    def _write(self, content: dict[str, bytes]) -> None:
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        salt = os.urandom(16)
        nonce = os.urandom(_NONCE)
        text = json.dumps(
            {name: base64.b64encode(value).decode() for name, value in content.items()}
        ).encode()
        sealed = _MAGIC + salt + nonce + AESGCM(self._key(salt)).encrypt(nonce, text, _MAGIC)
        try:
            replace_durably(self._path, sealed)
        except OSError as error:
            raise StrongboxError(f"the secret store {self._path.name} cannot be written: {error}") from error

    def _key(self, salt: bytes) -> bytes:
        if self._passphrase is not None:
            from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

            return Scrypt(salt=salt, length=32, n=2**15, r=8, p=1).derive(self._passphrase.reveal_bytes())
        key_file = self._locate_key()
        if not key_file.exists():
            if self._path.exists():
                raise StrongboxError(
                    f"the key file {key_file} is missing; the secret store cannot be decrypted without it"
                )
            replace_durably(key_file, os.urandom(KEY_BYTES))
        if not key_file.is_file():
            raise StrongboxError(f"the key file {key_file.name} is not a regular file")
        mode = key_file.stat().st_mode & 0o077
        if mode:
            raise StrongboxError(f"the key file {key_file.name} can be read by others: chmod 600 it")
        try:
            key = read_bytes(key_file)
        except InputError as error:
            raise StrongboxError(f"the secret store key cannot be read: {error}") from error
        if len(key) != KEY_BYTES:
            raise StrongboxError(
                f"the key file {key_file.name} does not hold a key of 32 bytes: restore the original"
            )
        return key

    def _locate_key(self) -> Path:
        key_file = self._workspace.strongbox_key if self._workspace else self._key_file
        assert key_file is not None
        workspace = Workspace(self._path.parent)
        if not is_temporary(key_file) or self._path != workspace.strongbox:
            return key_file
        try:
            return relocate_key(workspace, self._decrypts)
        except KeyUnavailable as error:
            raise StrongboxError(str(error)) from None

    def _decrypts(self, key: bytes) -> bool:
        try:
            self._read(key)
        except StrongboxError:
            return False
        return True
