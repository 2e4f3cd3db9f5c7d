"""Store evidence copies in the incident's ``sources/`` folder and index them in ``sources.json``.

The store writes to a scratch folder. `incident.store.folder` commits that to the user's folder.
"""

import hashlib
import json
import shutil
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from math import ceil
from pathlib import Path
from tempfile import TemporaryFile
from typing import BinaryIO, cast

from meshlab.base.formats import check_document
from meshlab.base.parsing import Limits, read_json
from meshlab.base.units import humanize_bytes
from meshlab.incident.collect.files.content_types import INCIDENT_METADATA_PATTERN
from meshlab.incident.collect.files.names import FileNameAllocator, sanitize_path
from meshlab.incident.collect.files.source import EvidenceFile, LimitExceeded, UnreadFile
from meshlab.model import InputError

FORMAT = "meshlab-sources-1"
SOURCES = "sources"
STATEMENT_FILE = "statement.yaml"
INDEX_FILE = "sources.json"
MARKER_FILES = (INDEX_FILE, "incident.json")
"""Files that identify an incident folder."""
SAMPLES_FILE, LOGS_FOLDER = "samples.jsonl", "logs"
"""The output of a watch. It is copied like other evidence, because users may add to it."""
RESERVED_BYTES = 256 << 20
"""Disk space left free for other programs and for the analysis results."""
_DISK_CHECK_INTERVAL_BYTES = 64 << 20
_DRAFT_FILE = "sources.part"
_DISK_FULL_MESSAGE = "does not fit on the disk: free some space or choose another output folder"


class EvidenceFileStore:
    """Write uniquely named copies within the size limit and the available disk space."""

    def __init__(self, folder: Path, limits: Limits) -> None:
        self.folder = folder
        self.root = folder / SOURCES
        self.names = FileNameAllocator()
        self._limits = limits
        self._remaining_bytes = limits.size
        self._bytes_since_disk_check = _DISK_CHECK_INTERVAL_BYTES

    def require_space(self, size: int, destination: Path) -> None:
        """Raise `InputError` unless inputs that total `size` bytes fit on the disk of `destination`."""
        free_bytes = shutil.disk_usage(self.folder).free
        if min(size, self._limits.size) + RESERVED_BYTES > free_bytes:
            message = (
                f"not enough space for {humanize_bytes(size)}: the disk has {humanize_bytes(free_bytes)} left"
            )
            raise InputError.single(destination, message, "free some space or choose another output folder")

    def check_space(self, size: int) -> str:
        """Return why a file of `size` bytes does not fit, or an empty string if it does."""
        if size > self._remaining_bytes:
            return (
                f"needs {humanize_bytes(size)}, "
                f"but only {humanize_bytes(self._remaining_bytes)} remain of {self._describe_limit()}"
            )
        free_bytes = shutil.disk_usage(self.folder).free
        if size + RESERVED_BYTES > free_bytes:
            return (
                f"needs {humanize_bytes(size)}, and the disk has {humanize_bytes(free_bytes)} left: "
                "free some space or write elsewhere"
            )
        return ""

    @contextmanager
    def spool(self, chunks: Iterable[bytes]) -> Iterator[BinaryIO]:
        """Yield the data as a seekable temporary file. It is private because secrets are not yet masked."""
        remaining_bytes = self._remaining_bytes
        with TemporaryFile(dir=self.folder) as file:
            try:
                for chunk in chunks:
                    self._reserve_space(len(chunk))
                    file.write(chunk)
            finally:
                self._remaining_bytes = remaining_bytes
            file.seek(0)
            yield cast("BinaryIO", file)  # on Windows, a wrapper with the same methods

    @contextmanager
    def draft_copy(self, chunks: Iterable[bytes]) -> Iterator[tuple[Path, str, int]]:
        """Write a copy, and yield its path, digest and size. It is deleted unless the block calls `keep`.

        Raises
        ------
        LimitExceeded
            The file does not fit.
        """
        draft = self.folder / _DRAFT_FILE
        digest = hashlib.sha256()
        size = 0
        remaining_bytes = self._remaining_bytes
        try:
            with draft.open("xb") as file:
                for chunk in chunks:
                    self._reserve_space(len(chunk))
                    file.write(chunk)
                    digest.update(chunk)
                    size += len(chunk)
            yield draft, digest.hexdigest(), size
        finally:
            if draft.exists():
                draft.unlink()
                self._remaining_bytes = remaining_bytes

    def keep(self, draft: Path, name: str) -> Path:
        """Give a draft its name, and return its path."""
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        return draft.replace(self.root / name)

    def write_index(self, sources: Sequence[EvidenceFile], not_read: Sequence[UnreadFile]) -> None:
        """List the copies, and the inputs that were not read."""
        content = {
            "format": FORMAT,
            "sources": [
                {
                    "name": source.name,
                    "sha256": source.digest,
                    "size": source.size,
                    "about": dict(source.origin),
                    "masked": dict(source.masked),
                    **({"unedited_sha256": source.unedited_digest} if source.unedited_digest else {}),
                }
                for source in sources
            ],
            "not_read": [{"name": name, "why": reason} for name, reason in not_read],
        }
        (self.folder / INDEX_FILE).write_text(json.dumps(content, indent=1), encoding="utf-8")

    def _reserve_space(self, size: int) -> None:
        self._remaining_bytes -= size
        self._bytes_since_disk_check += size
        if self._remaining_bytes < 0:
            raise LimitExceeded(f"exceeds the remainder of {self._describe_limit()}")
        if self._bytes_since_disk_check >= _DISK_CHECK_INTERVAL_BYTES:
            self._bytes_since_disk_check = 0
            if shutil.disk_usage(self.folder).free < RESERVED_BYTES:
                raise LimitExceeded(_DISK_FULL_MESSAGE)

    def _describe_limit(self) -> str:
        max_bytes = self._limits.size
        return f"the {humanize_bytes(max_bytes)} limit: --limits size={ceil(4 * max_bytes / 1e9)}GB"


def find_changed_copies(folder: Path) -> list[str]:
    """Return the names of missing or modified copies, whose cited offsets and lines are no longer valid.

    Raises
    ------
    InputError
        The index cannot be read.
    """
    hint = "read the files again: meshlab incident ingest"
    check_formats(folder)
    try:
        index = {row["name"]: row["sha256"] for row in read_json(folder / INDEX_FILE, hint)["sources"]}
        return [
            name
            for name, digest in index.items()
            if hash_file(folder / SOURCES / sanitize_path(name)) != digest
        ]
    except KeyError, TypeError, AttributeError:
        raise InputError.single(folder / INDEX_FILE, "is not a valid list of sources", hint) from None


def check_formats(folder: Path) -> None:
    """Refuse a folder written by a newer release. Missing or damaged files are left to their readers."""
    for name in MARKER_FILES:
        try:
            document = read_json(folder / name)
        except InputError:
            continue
        check_document(Path(name).stem, document, folder / name)


def hash_file(path: Path) -> str:
    """Return the SHA-256 of a file, or an empty string if there is none."""
    if not path.is_file():
        return ""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def is_incident_folder(folder: Path) -> bool:
    """Return whether the folder contains incident metadata written by meshlab."""
    for name in MARKER_FILES:
        try:
            with (folder / name).open("rb") as file:
                if INCIDENT_METADATA_PATTERN.match(file.read(200)):
                    return True
        except OSError:
            continue
    return False
