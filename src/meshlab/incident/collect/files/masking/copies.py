"""Mask files that are already stored. As in `stream`, no byte moves."""

import hashlib
from collections import Counter
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from meshlab.incident.collect.files.content_types import (
    HEAD_BYTES,
    INCIDENT_METADATA_PATTERN,
    find_rejection_reason,
)
from meshlab.incident.collect.files.masking.stream import mask_secrets
from meshlab.incident.collect.files.store import hash_file

_CHUNK_BYTES = 1 << 20


def iter_chunks(path: Path) -> Iterator[bytes]:
    """Yield the content of a stored copy."""
    with path.open("rb") as file:
        yield from iter(partial(file.read, _CHUNK_BYTES), b"")


def mask_bytes(data: bytes) -> bytes:
    """Return a text with its secrets masked."""
    return b"".join(mask_secrets([data], Counter()))


def has_secret(path: Path) -> bool:
    """Return whether masking would change a file."""
    digest = hashlib.sha256()
    for chunk in _iter_masked(path):
        digest.update(chunk)
    return digest.hexdigest() != hash_file(path)


def copy_masked(path: Path, copy: Path) -> None:
    """Copy a file with its secrets masked, and create the folders for it."""
    copy.parent.mkdir(parents=True, exist_ok=True)
    with copy.open("wb") as file:
        file.writelines(_iter_masked(path))


def _iter_masked(path: Path) -> Iterator[bytes]:
    """Yield a file's content, masked if it is text. A mask would damage an archive."""
    with path.open("rb") as file:
        head = file.read(HEAD_BYTES)
    is_text = INCIDENT_METADATA_PATTERN.match(head) or not find_rejection_reason(head)
    return mask_secrets(iter_chunks(path), Counter()) if is_text else iter_chunks(path)
