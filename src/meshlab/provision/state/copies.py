"""Copies of a cluster's data, sealed in its workspace: what etcd holds are the secrets of everybody on the cluster."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from typing import Any

from meshlab.live.secret import Secret
from meshlab.model import LiveError
from meshlab.model.formats import check_format
from meshlab.provision.state.durable import make_folder, sync
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.state.workspace import Workspace

_MAGIC = b"meshlab copy 1\n"
_KEY = "copies/key"
_SALT = 16
_MORE = b"more"
_END = b"end"


class CopyDamaged(LiveError):
    """A copy does not open: it was cut off or altered, or is another cluster's."""


class Copies:
    """Copies by name, each a file that only the cluster's strongbox opens; written and read in pieces.

    Each piece is encrypted with AES-256-GCM under a key of the file's own, numbered, and the last one says that it is
    the last: what was cut off, altered or put in another order does not open.
    """

    def __init__(self, workspace: Workspace, strongbox: Strongbox) -> None:
        self._folder = workspace.directory / "copies"
        self._strongbox = strongbox

    def names(self) -> tuple[str, ...]:
        """Gives the names of all copies, sorted."""
        return tuple(sorted(path.name for path in self._folder.glob("*") if path.suffix != ".part"))

    def keep(self, name: str, pieces: Iterable[bytes]) -> int:
        """Writes a copy, whole or not at all, and gives how many bytes it holds; on disk when this returns."""
        make_folder(self._folder)
        salt = os.urandom(_SALT)
        scratch = self._folder / f"{name}.part"
        size = 0
        cipher = self._cipher(salt)
        try:
            with os.fdopen(
                os.open(scratch, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600), "wb"
            ) as file:
                file.write(_MAGIC + salt)
                number = 0
                for number, piece in enumerate(pieces, 1):
                    self._write(file, cipher, number, piece, _MORE)
                    size += len(piece)
                self._write(file, cipher, number + 1, b"", _END)
            sync(scratch)
            scratch.replace(self._folder / name)
            sync(self._folder)
        finally:
            scratch.unlink(missing_ok=True)
        return size

    def read(self, name: str) -> Iterator[bytes]:
        """Gives a copy in pieces.

        Raises
        ------
        CopyDamaged
            It does not open, or ends too soon.
        """
        from cryptography.exceptions import InvalidTag

        with (self._folder / name).open("rb") as file:
            head = file.read(len(_MAGIC) + _SALT)
            check_format("copy", head.partition(b"\n")[0], self._folder / name)
            cipher = self._cipher(head[len(_MAGIC) :])
            number = 0
            while True:
                number += 1
                sealed = file.read(int.from_bytes(file.read(4), "big"))
                at = number.to_bytes(12, "big")
                try:
                    piece = cipher.decrypt(at, sealed, _MORE)
                except (InvalidTag, ValueError):
                    try:
                        cipher.decrypt(at, sealed, _END)
                    except (InvalidTag, ValueError):
                        raise CopyDamaged(
                            f"the snapshot {name} is damaged after chunk {number - 1}: use another snapshot"
                        ) from None
                    return
                yield piece

    @staticmethod
    def _write(file: Any, cipher: Any, number: int, piece: bytes, mark: bytes) -> None:
        sealed = cipher.encrypt(number.to_bytes(12, "big"), piece, mark)
        file.write(len(sealed).to_bytes(4, "big") + sealed)

    def _cipher(self, salt: bytes) -> Any:
        from cryptography.hazmat.primitives.ciphers.aead import AESGCM
        from cryptography.hazmat.primitives.hashes import SHA256
        from cryptography.hazmat.primitives.kdf.hkdf import HKDF

        if self._strongbox.get(_KEY) is None:
            self._strongbox.put(_KEY, Secret(os.urandom(32), name=_KEY))
        key = self._strongbox.need(_KEY).reveal_bytes()
        return AESGCM(HKDF(SHA256(), 32, salt, _MAGIC).derive(key))
