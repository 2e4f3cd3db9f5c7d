"""Move a secret store's key out of the temporary folder where the tests of earlier releases pointed it.

The key is copied, the copy is verified, the pointer is switched, and only then is the original removed. The file
keeps its name, so an interrupted or concurrent move ends in the same state.
"""

import logging
import os
import shlex
import stat
import sys
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import cache
from pathlib import Path

from meshlab.base.folders.durable import create_durably, make_folder, sync
from meshlab.provision.state.lease import is_lock_held
from meshlab.provision.state.workspace import Workspace, get_keys_root

TEMPORARY_FOLDER = "meshlab-test-keys"
KEY_BYTES = 32
_LOG = logging.getLogger(__name__)


class KeyUnavailable(Exception):
    """The key is lost, or is in a place that another user controls."""


def is_temporary(key_file: Path) -> bool:
    """Return whether a key file is in that folder, unless the user has chosen it as ``$MESHLAB_KEYS``."""
    folder = key_file.parent
    return folder.name == TEMPORARY_FOLDER and os.path.realpath(folder) != os.path.realpath(get_keys_root())


def relocate_key(workspace: Workspace, can_decrypt: Callable[[bytes], bool]) -> Path:
    """Move a temporary key to the user's key folder, and return the key file to use.

    Parameters
    ----------
    can_decrypt
        Whether a key decrypts the workspace's secret store.

    Raises
    ------
    KeyUnavailable
        The store exists, but no trusted file decrypts it. Nothing was changed.
    """
    source = workspace.secret_store_key
    if not is_temporary(source):
        return source
    destination = get_keys_root() / source.name
    if not os.path.lexists(workspace.secret_store):
        make_folder(destination.parent)
        workspace.set_key_location(destination)
        return destination

    # The source is read first: a concurrent move removes it only after the destination exists.
    source_key = _read_trusted(source)
    key = next(
        (
            candidate
            for candidate in (source_key, _read_copy(destination))
            if candidate and can_decrypt(candidate)
        ),
        None,
    )
    if key is None:
        raise KeyUnavailable(
            _describe_unusable_key(workspace, source, destination, trusted=source_key is not None)
        )
    try:
        _copy(key, destination)
        if is_lock_held(workspace):  # a runner of an earlier release keeps reading the source
            return destination
        workspace.set_key_location(destination)
    except OSError as error:
        _log_once(
            f"warning: cannot move the secret store key from the temporary folder {source.parent} to {destination}"
            f" ({error.strerror or error}): run `meshlab backup` now, and set $MESHLAB_KEYS to a permanent,"
            " writable folder"
        )
        return source if key == source_key else destination
    if key == source_key:
        with suppress(OSError):
            source.unlink()
    _log_once(f"moved the secret store key from the temporary folder {source.parent} to {destination}")
    return destination


@cache
def _log_once(message: str) -> None:
    _LOG.warning(message)


def _copy(key: bytes, destination: Path) -> None:
    make_folder(destination.parent)
    if not destination.exists():
        create_durably(destination, key)
    if _read_copy(destination) != key:
        raise OSError("that file is not a copy of the key")
    # The user or an interrupted move may have left it unsynced.
    sync(destination)
    sync(destination.parent)


def _read_copy(path: Path) -> bytes | None:
    """Read a regular file. A symbolic link is no copy, because it may lead to the source."""
    with suppress(OSError):
        status = path.lstat()
        if stat.S_ISREG(status.st_mode) and status.st_size == KEY_BYTES:
            return path.read_bytes()
    return None


def _read_trusted(path: Path) -> bytes | None:
    """Read a key if only this user can change both the file and its folder, and neither is a symbolic link."""
    if sys.platform == "win32":  # ownership cannot be checked
        return None
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
    with suppress(OSError), ExitStack() as stack:
        folder = os.open(path.parent, flags | os.O_DIRECTORY)
        stack.callback(os.close, folder)
        if not _is_writable_only_by_user(folder):
            return None
        file = os.open(path.name, flags, dir_fd=folder)
        stack.callback(os.close, file)
        if _is_writable_only_by_user(file):
            # The extra byte keeps an oversized file from passing as a key.
            return os.read(file, KEY_BYTES + 1)
    return None


def _is_writable_only_by_user(descriptor: int) -> bool:
    status = os.fstat(descriptor)
    is_owner = sys.platform != "win32" and status.st_uid == os.geteuid()
    return is_owner and not status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)


def _describe_unusable_key(workspace: Workspace, source: Path, destination: Path, *, trusted: bool) -> str:
    if trusted:
        problem = "does not decrypt it (wrong key or damaged store)"
    elif os.path.lexists(source):
        problem = "is not trusted, because it or its folder is a link or can be changed by another user"
    else:
        problem = "is missing"
    return (
        f"cannot open the secret store {workspace.secret_store}: its key {source} {problem}. The tests of an earlier"
        " meshlab release selected that temporary folder. If you have the key, copy it to"
        f" {shlex.quote(str(destination))} with mode 600. Otherwise, rename the store and run `meshlab restore` with"
        " a backup; without a backup, `meshlab restore --lost` lists your options"
    )
