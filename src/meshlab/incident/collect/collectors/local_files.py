"""Collect user-supplied files that the API clients cannot fetch, such as Vault audit logs and VPC flow logs."""

import gzip
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path

from meshlab.incident.collect.collectors.interface import Artifact, ArtifactSource, LiveSources
from meshlab.incident.collect.files.content_types import HEAD_BYTES, find_rejection_reason

_CHUNK_BYTES = 1 << 20


def find_local_file_sources(sources: LiveSources) -> Iterable[ArtifactSource]:
    """Yield one source for all user-supplied files."""
    if sources.local_files:
        yield ArtifactSource("this machine", partial(_list_artifacts, sources.local_files))


def _list_artifacts(files: tuple[Path, ...]) -> Iterator[Artifact]:
    names: set[str] = set()
    for file in files:
        name = file.name.removesuffix(".gz")
        while name in names:
            name = f"{len(names)}-{name}"
        names.add(name)
        yield Artifact(str(file), f"given/{name}", partial(_read_file, file))


def _read_file(file: Path) -> Iterator[bytes]:
    """Yield the content of a file, decompressing gzip so that secrets can be masked."""
    with file.open("rb") as raw:
        is_gzip = raw.read(2) == b"\x1f\x8b"
    with gzip.open(file) if is_gzip else file.open("rb") as text:
        head = text.read(HEAD_BYTES)
        if reason := find_rejection_reason(head):
            raise ValueError(f"{file} {reason}")
        yield head
        while chunk := text.read(_CHUNK_BYTES):
            yield chunk
