"""Store evidence copies in the incident's ``sources/`` folder and index them in ``sources.json``.

The index is first written with an "unfinished" flag, so that an interrupted import can be detected.
"""

from __future__ import annotations

import errno
import hashlib
import json
import os
import shutil
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from math import ceil
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, BinaryIO, cast

from meshlab.incident.collect.files.content_types import INCIDENT_METADATA_PATTERN
from meshlab.incident.collect.files.names import FileNameAllocator, sanitize_path
from meshlab.incident.collect.files.source import EvidenceFile, LimitExceeded, UnreadFile
from meshlab.model import InputError
from meshlab.model.formats import check_document
from meshlab.model.parsing import STDIN, Limits, read_json
from meshlab.model.units import humanize_bytes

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
_TEMP_FILE = "sources.part"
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
        self._created_folders: set[Path] = set()
        # Copies left by an earlier run. `finish` deletes those that this run did not replace.
        self._previous_names: set[str] = set()

    def begin(self, paths: Iterable[Path], size: int) -> None:
        """Create or reuse the incident folder for inputs that total `size` bytes.

        Raises
        ------
        InputError
            The folder contains unrelated files or an input path, is not writable, or has too little space.
        """
        for path in paths:
            is_inside_output = Path(os.path.realpath(path)).is_relative_to(os.path.realpath(self.folder))
            if (
                is_inside_output
                and str(path) != STDIN
                and not (path == self.folder and (path / SAMPLES_FILE).is_file())
            ):
                message = f"is inside the output folder {self.folder}"
                raise InputError.single(path, message, "choose another output folder")
        with self._translate_write_errors():
            self.folder.mkdir(parents=True, exist_ok=True)
            self._adopt_folder()
            free_bytes = shutil.disk_usage(self.folder).free
            if min(size, self._limits.size) + RESERVED_BYTES > free_bytes:
                message = f"not enough space for {humanize_bytes(size)}: the disk has {humanize_bytes(free_bytes)} left"
                raise InputError.single(
                    self.folder, message, "free some space or choose another output folder"
                )
            self._write_index({"unfinished": True, "before": sorted(self._previous_names)})

    def _adopt_folder(self) -> None:
        """Check that the folder is empty or an incident folder, and load the names of earlier copies."""
        if self.root.is_symlink():
            self.root.unlink()
        existing = {entry.name for entry in os.scandir(self.folder)} - {_TEMP_FILE}
        if existing and (
            not is_incident_folder(self.folder) or (SOURCES in existing and INDEX_FILE not in existing)
        ):
            message = "contains files that meshlab did not write"
            raise InputError.single(self.folder, message, "choose a new or empty folder")
        _check_formats(self.folder)
        if INDEX_FILE in existing:
            # Treat a corrupt index as empty.
            with suppress(InputError, AttributeError, KeyError, TypeError):
                index = read_json(self.folder / INDEX_FILE)
                names = [*index.get("before", ()), *(row["name"] for row in index.get("sources", ()))]
                self._previous_names = {name for name in names if name == sanitize_path(name)}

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
        with _translate_disk_full(), TemporaryFile(dir=self.folder) as file:
            try:
                for chunk in chunks:
                    self._reserve_space(len(chunk))
                    file.write(chunk)
            finally:
                self._remaining_bytes = remaining_bytes
            file.seek(0)
            yield cast("BinaryIO", file)  # on Windows, a wrapper with the same methods

    def write_copy(self, name: str, chunks: Iterable[bytes]) -> tuple[Path, str, int]:
        """Write a copy atomically and return its path, digest and size.

        Raises
        ------
        LimitExceeded
            The file does not fit. No partial copy remains.
        """
        path = self.root / name
        temp_path = self.folder / _TEMP_FILE
        digest = hashlib.sha256()
        size = 0
        remaining_bytes = self._remaining_bytes
        try:
            temp_path.unlink(missing_ok=True)
            with (
                _translate_disk_full(),
                temp_path.open("xb") as file,
            ):  # exclusive creation does not follow symlinks
                for chunk in chunks:
                    self._reserve_space(len(chunk))
                    file.write(chunk)
                    digest.update(chunk)
                    size += len(chunk)
                self._create_folder(path.parent)
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)  # left by an earlier run
            temp_path.replace(path)
        except LimitExceeded:
            self._remaining_bytes = remaining_bytes
            raise
        finally:
            temp_path.unlink(missing_ok=True)
        return path, digest.hexdigest(), size

    def drop(self, source: EvidenceFile) -> None:
        """Delete a copy and release its share of the size limit."""
        source.path.unlink()
        self._remaining_bytes += source.size

    def finish(self, sources: Sequence[EvidenceFile], not_read: Sequence[UnreadFile]) -> None:
        """Remove stale copies from earlier runs and write the final index."""
        for name in self._previous_names - {source.name for source in sources}:
            path = self.root / name
            with suppress(OSError):  # already removed, or a parent folder is not empty
                if Path(os.path.realpath(path.parent)).is_relative_to(os.path.realpath(self.root)):
                    path.unlink()
                    for parent in path.relative_to(self.root).parents:
                        (self.root / parent).rmdir()
        content = {
            "sources": [
                {
                    "name": source.name,
                    "sha256": source.digest,
                    "size": source.size,
                    "about": dict(source.origin),
                    "masked": dict(source.masked),
                }
                for source in sources
            ],
            "not_read": [{"name": name, "why": reason} for name, reason in not_read],
        }
        with self._translate_write_errors():
            self._write_index(content)

    @contextmanager
    def _translate_write_errors(self) -> Iterator[None]:
        try:
            yield
        except FileExistsError, NotADirectoryError:
            raise InputError.single(self.folder, "is a file, not a folder", "pass a folder") from None
        except OSError as error:
            reason = (error.strerror or str(error)).lower()
            raise InputError.single(
                self.folder, f"cannot be written: {reason}", "choose another folder"
            ) from None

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

    def _create_folder(self, folder: Path) -> None:
        """Create a folder and its parents, replacing any file or symlink at those paths."""
        if folder in self._created_folders:
            return
        if folder != self.root:
            self._create_folder(folder.parent)
        try:
            folder.mkdir()
        except FileExistsError:
            if folder.is_symlink() or not folder.is_dir():
                folder.unlink()
                folder.mkdir()
        self._created_folders.add(folder)

    def _write_index(self, content: dict[str, Any]) -> None:
        temp_path = self.folder / _TEMP_FILE
        temp_path.unlink(missing_ok=True)
        with temp_path.open("x", encoding="utf-8") as file:
            json.dump({"format": FORMAT, **content}, file, indent=1)
        temp_path.replace(self.folder / INDEX_FILE)


@contextmanager
def _translate_disk_full() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            raise LimitExceeded(_DISK_FULL_MESSAGE) from None
        raise


def find_changed_copies(folder: Path) -> list[str]:
    """Return the names of missing or modified copies, whose cited offsets and lines are no longer valid.

    Raises
    ------
    InputError
        The index cannot be read.
    """
    hint = "read the files again: meshlab incident ingest"
    _check_formats(folder)
    try:
        index = {row["name"]: row["sha256"] for row in read_json(folder / INDEX_FILE, hint)["sources"]}
        return [
            name
            for name, digest in index.items()
            if _hash_file(folder / SOURCES / sanitize_path(name)) != digest
        ]
    except KeyError, TypeError, AttributeError:
        raise InputError.single(folder / INDEX_FILE, "is not a valid list of sources", hint) from None


def _check_formats(folder: Path) -> None:
    """Refuse a folder written by a newer release. Missing or damaged files are left to their readers."""
    for name in MARKER_FILES:
        try:
            document = read_json(folder / name)
        except InputError:
            continue
        check_document(Path(name).stem, document, folder / name)


def _hash_file(path: Path) -> str:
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
