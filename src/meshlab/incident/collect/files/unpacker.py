"""Unpack evidence: the names of its files, and the limit on its expansion."""

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import BinaryIO

from meshlab.base.parsing.archives.compression import Compression
from meshlab.base.parsing.archives.members import UNPACK_HINT
from meshlab.base.parsing.archives.walker import ArchiveWalker
from meshlab.base.parsing.streams import ByteStream
from meshlab.incident.collect.files.names import sanitize_path
from meshlab.incident.collect.files.source import LimitExceeded
from meshlab.incident.collect.files.store import EvidenceFileStore

MAX_EXPANSION_RATIO = 1_000
"""The limit on unpacked size divided by input size, enforced above `EXPANSION_CHECK_BYTES`.

A log that repeats one message every second compresses 300:1 with gzip, and more with xz or zstd.
"""
EXPANSION_CHECK_BYTES = 256 << 20


class Unpacker(ArchiveWalker):
    """Unpack one input file.

    Parameters
    ----------
    store
        Provides temporary storage for nested archives.
    max_depth
        The maximum nesting of archives.
    get_input_size
        Returns the size of the input file, or the bytes read so far from a pipe.
    """

    def __init__(self, store: EvidenceFileStore, max_depth: int, get_input_size: Callable[[], int]) -> None:
        super().__init__(max_depth)
        self._store = store
        self._get_input_size = get_input_size

    def _check_unpacked_size(self, total_bytes: int) -> None:
        if total_bytes > max(EXPANSION_CHECK_BYTES, MAX_EXPANSION_RATIO * self._get_input_size()):
            raise LimitExceeded(
                f"expands to more than {MAX_EXPANSION_RATIO:,} times its size, "
                f"like a zip bomb: if trusted, {UNPACK_HINT}"
            )

    def _spool(self, stream: ByteStream) -> AbstractContextManager[BinaryIO]:
        return self._store.spool(stream.iter_chunks())

    def _name_member(self, name: str) -> str:
        return sanitize_path(name)

    def _name_archive(self, names: tuple[str, ...]) -> str:
        return self._store.names.allocate(names, folder=True)

    def _name_decompressed(self, name: str, compression: Compression) -> str:
        extension = next((suffix for suffix in compression.suffixes if name.lower().endswith(suffix)), "")
        return name[: len(name) - len(extension)] or name
