"""A cluster's secrets, stored in one encrypted file that is replaced atomically."""

import base64
import json
import os
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from meshlab.base.environment.extras import require_posix
from meshlab.base.folders.durable import replace_durably
from meshlab.base.formats import check_format
from meshlab.base.parsing import read_bytes
from meshlab.live.secret import Secret
from meshlab.model import InputError, LiveError
from meshlab.provision.state import file_lock
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.records import COMPLETION_KINDS
from meshlab.provision.state.temporary_key import KEY_BYTES, KeyUnavailable, is_temporary, relocate_key
from meshlab.provision.state.workspace import Workspace

MIN_PASSPHRASE_LENGTH = 12
"""A backup may have to withstand years of offline guessing."""
REVISION_ENTRY = ".revision"
_MAGIC = b"meshlab strongbox 1\n"
_NONCE_BYTES = 12
_TAG_BYTES = 16
"""The size of the GCM authentication tag. A shorter ciphertext is truncated."""


class SecretStoreError(LiveError):
    """The secret store cannot be opened or written. The message never contains a secret."""


def check_new_passphrase(passphrase: Secret[str]) -> None:
    """Raise `InputError` if a passphrase is too short to encrypt with."""
    if len(passphrase.reveal()) < MIN_PASSPHRASE_LENGTH:
        raise InputError.single(
            "passphrase", f"must have at least {MIN_PASSPHRASE_LENGTH} characters", "use several words"
        )


def derive_key(passphrase: Secret[str], salt: bytes) -> bytes:
    from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

    return Scrypt(salt=salt, length=32, n=2**15, r=8, p=1).derive(passphrase.reveal_bytes())


class SecretStore:
    """The named secrets of one cluster, encrypted with AES-256-GCM.

    The key is 32 random bytes in a file of mode 0600, or is derived from a passphrase with scrypt. Writes are
    atomic and durable, so a crash leaves either the old or the new content.

    Parameters
    ----------
    path
        The encrypted file, created at the first write.
    key_file
        The key's location. A key is generated if neither it nor the store exists.
    passphrase
        An alternative to `key_file`.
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
        self.lock = threading.RLock()
        self.on_write: Callable[[], None] | None = None
        """Called after each write, before another thread can read it."""

    @classmethod
    def for_workspace(cls, workspace: Workspace) -> SecretStore:
        """Return a cluster's secret store. A new one is allowed only if the cluster has no secrets yet.

        Raises
        ------
        SecretStoreError
            The store is missing but the journal shows an existing cluster, whose machines would reject new keys.
        """
        if not workspace.secret_store.exists() and workspace.journal.exists():
            with Journal(workspace.journal) as journal:
                completions = [row for row in journal.read_current_records() if row.kind in COMPLETION_KINDS]
            # A result has the key `kept` if its step stored a secret.
            secret_records = [record for record in completions if record.data.get("kept")]
            if secret_records:
                raise SecretStoreError(
                    f"the secret store {workspace.secret_store} is missing, but its cluster was created (run"
                    f" {secret_records[-1].run}): put it back with its key file, or `meshlab restore` a backup;"
                    " without a backup, `meshlab restore --lost` lists your options"
                )
        store = cls(workspace.secret_store, workspace.secret_store_key)
        store._workspace = workspace
        return store

    def names(self) -> tuple[str, ...]:
        """Return the entry names, which are not secret. Internal entries start with a dot and are omitted."""
        with self.lock:
            return tuple(sorted(name for name in self._read() if not name.startswith(".")))

    def __contains__(self, name: object) -> bool:
        return name in self.names()

    def get(self, name: str) -> Secret[bytes] | None:
        with self.lock:
            value = self._read().get(name)
        return None if value is None else Secret(value, name=name)

    def require(self, name: str) -> Secret[bytes]:
        """Return a secret, or raise `SecretStoreError` if it is missing."""
        secret = self.get(name)
        if secret is None:
            raise SecretStoreError(
                f"the secret store {self._path.name} has no {name!r}: the step that creates it has not run"
            )
        return secret

    def put(self, name: str, secret: Secret[str] | Secret[bytes], *, replace: bool = False) -> None:
        """Durably store a secret. Overwriting a different value requires `replace`."""
        with self._lock_for_writing():
            content = self._read()
            value = secret.reveal_bytes()
            if name in content and not replace and content[name] != value:
                raise SecretStoreError(f"the secret store already holds {name!r}; refusing to overwrite it")
            content[name] = value
            self._write(content)

    def update(self, secrets: Mapping[str, Secret[str] | Secret[bytes] | None]) -> None:
        """Atomically set several secrets, and delete those whose value is None."""
        with self._lock_for_writing():
            content = self._read()
            for name, secret in secrets.items():
                if secret is None:
                    content.pop(name, None)
                else:
                    content[name] = secret.reveal_bytes()
            self._write(content)

    def retire(self, names: tuple[str, ...], generation: int) -> None:
        """Archive a destroyed cluster's secrets under ``retired/<generation>/``, or the next unused number."""
        with self._lock_for_writing():
            content = self._read()
            while any(name.startswith(f"retired/{generation}/") for name in content):
                generation += 1
            for name in names:
                if name in content:
                    content[f"retired/{generation}/{name}"] = content.pop(name)
            self._write(content)

    def verify_writable(self) -> None:
        """Write, sync and read back a marker. Call this before a request whose response is the only copy of a key.

        Raises
        ------
        SecretStoreError
            The store cannot be written.
        """
        mark = os.urandom(16)
        with self._lock_for_writing():
            content = self._read()
            content[".proof"] = mark
            self._write(content)
            if self._read().get(".proof") != mark:
                raise SecretStoreError(
                    f"the secret store {self._path.name} failed verification after a write: check the disk"
                )
            del content[".proof"]
            self._write(content)

    def copy_to(self, other: SecretStore) -> None:
        """Replace another store's content with these secrets, for a backup or restore.

        Of the internal entries only the revision is copied. The others belong to this machine's journal.
        """
        content = self.read_all()
        other.replace_all(
            {name: content[name] for name in content if not name.startswith(".") or name == REVISION_ENTRY}
        )

    def read_all(self) -> dict[str, bytes]:
        """Return every entry in the clear, including the internal ones."""
        with self.lock:
            return self._read()

    def replace_all(self, content: dict[str, bytes]) -> None:
        with self._lock_for_writing():
            self._write(content)

    def clear(self) -> None:
        """Write an empty store."""
        self.replace_all({})

    @contextmanager
    def _lock_for_writing(self) -> Iterator[None]:
        """Serialize read-modify-write cycles across threads and processes."""
        require_posix(file_lock.CHANGING_A_CLUSTER)
        with self.lock:
            if self._workspace is not None:
                self._workspace.create()
            try:
                descriptor = os.open(self._path.parent, os.O_RDONLY)
            except OSError as error:
                raise SecretStoreError(
                    f"the secret store {self._path.name} cannot be written: {error}"
                ) from error
            try:
                file_lock.lock(descriptor)
                yield
            finally:
                os.close(descriptor)
            if self.on_write is not None:
                self.on_write()

    def _read(self, key: bytes | None = None) -> dict[str, bytes]:
        from cryptography.exceptions import InvalidTag
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        if not os.path.lexists(self._path):
            return {}
        try:
            raw = read_bytes(self._path)
        except InputError as error:
            raise SecretStoreError(f"the secret store cannot be read: {error}") from error
        check_format("strongbox", raw[:40].partition(b"\n")[0], self._path)
        if not raw.startswith(_MAGIC):
            raise SecretStoreError(f"{self._path.name} is not a secret store in a supported format")
        # The file holds the magic line, a 16-byte salt, the nonce and the ciphertext.
        header_bytes = len(_MAGIC) + 16
        salt = raw[len(_MAGIC) : header_bytes]
        nonce = raw[header_bytes : header_bytes + _NONCE_BYTES]
        encrypted = raw[header_bytes + _NONCE_BYTES :]
        if len(encrypted) < _TAG_BYTES:
            raise SecretStoreError(
                f"the secret store {self._path.name} is truncated: restore it from a backup"
            )
        try:
            content = json.loads(AESGCM(key or self._load_key(salt)).decrypt(nonce, encrypted, _MAGIC))
            return {name: base64.b64decode(value, validate=True) for name, value in content.items()}
        except InvalidTag:
            credential = "key" if self._passphrase is None else "passphrase"
            raise SecretStoreError(
                f"cannot decrypt the secret store {self._path.name}: wrong {credential} or damaged file"
            ) from None
        except ValueError, AttributeError, TypeError:
            raise SecretStoreError(
                f"the secret store {self._path.name} was decrypted, but its content is invalid: restore it"
                " from a backup"
            ) from None

    def _write(self, content: dict[str, bytes]) -> None:
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM

        salt = os.urandom(16)
        nonce = os.urandom(_NONCE_BYTES)
        text = json.dumps(
            {name: base64.b64encode(value).decode() for name, value in content.items()}
        ).encode()
        encrypted = _MAGIC + salt + nonce + AESGCM(self._load_key(salt)).encrypt(nonce, text, _MAGIC)
        try:
            replace_durably(self._path, encrypted)
        except OSError as error:
            raise SecretStoreError(
                f"the secret store {self._path.name} cannot be written: {error}"
            ) from error

    def _load_key(self, salt: bytes) -> bytes:
        if self._passphrase is not None:
            return derive_key(self._passphrase, salt)
        key_file = self._locate_key()
        if not key_file.exists():
            if self._path.exists():
                raise SecretStoreError(
                    f"the key file {key_file} is missing; the secret store cannot be decrypted without it"
                )
            replace_durably(key_file, os.urandom(KEY_BYTES))
        if not key_file.is_file():
            raise SecretStoreError(f"the key file {key_file.name} is not a regular file")
        # On Windows, the mode bits do not describe who can read a file.
        if sys.platform != "win32" and key_file.stat().st_mode & 0o077:
            raise SecretStoreError(f"the key file {key_file.name} can be read by others: chmod 600 it")
        try:
            key = read_bytes(key_file)
        except InputError as error:
            raise SecretStoreError(f"the secret store key cannot be read: {error}") from error
        if len(key) != KEY_BYTES:
            raise SecretStoreError(
                f"the key file {key_file.name} does not hold a key of 32 bytes: restore the original"
            )
        return key

    def _locate_key(self) -> Path:
        key_file = self._workspace.secret_store_key if self._workspace else self._key_file
        assert key_file is not None
        workspace = Workspace(self._path.parent)
        if not is_temporary(key_file) or self._path != workspace.secret_store:
            return key_file
        try:
            return relocate_key(workspace, self._can_decrypt)
        except KeyUnavailable as error:
            raise SecretStoreError(str(error)) from None

    def _can_decrypt(self, key: bytes) -> bool:
        try:
            self._read(key)
        except SecretStoreError:
            return False
        return True
