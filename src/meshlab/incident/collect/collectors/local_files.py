"""Collect user-supplied files that the API clients cannot fetch, such as Vault audit logs and VPC flow logs."""

from __future__ import annotations

import gzip
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path

from meshlab.incident.collect.collectors.interface import Holder, Piece, Sources
from meshlab.incident.collect.files.content_types import HEAD, no_evidence

_PART = 1 << 20


def given(sources: Sources) -> Iterable[Holder]:
    """Yield one source for all user-supplied files."""
    if sources.given:
        yield Holder("this machine", partial(_pieces, sources.given))


def _pieces(files: tuple[Path, ...]) -> Iterator[Piece]:
    names: set[str] = set()
    for file in files:
        name = file.name.removesuffix(".gz")
        while name in names:
            name = f"{len(names)}-{name}"
        names.add(name)
        yield Piece(str(file), f"given/{name}", partial(_content, file))


def _content(file: Path) -> Iterator[bytes]:
    """Yield the content of a file, decompressing gzip so that secrets can be masked."""
    with file.open("rb") as raw:
        is_gzip = raw.read(2) == b"\x1f\x8b"
    with gzip.open(file) if is_gzip else file.open("rb") as text:
        head = text.read(HEAD)
        if reason := no_evidence(head):
            raise ValueError(f"{file} {reason}")
        yield head
        while part := text.read(_PART):
            yield part
