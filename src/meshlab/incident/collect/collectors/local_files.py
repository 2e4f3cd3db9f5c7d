"""What a person has beside and names: Vault's audit log, flow logs of a VPC. Such files lie where no client gets."""

from __future__ import annotations

import gzip
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path

from meshlab.incident.collect.collectors.interface import Holder, Piece, Sources
from meshlab.incident.collect.files.content_types import HEAD, no_evidence

_PART = 1 << 20


def given(sources: Sources) -> Iterable[Holder]:
    """Gives the files that were named."""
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
    """Gives a file's text; what is in it must be seen to be masked, so one that gzip packed is unpacked."""
    with file.open("rb") as raw:
        packed = raw.read(2) == b"\x1f\x8b"
    with gzip.open(file) if packed else file.open("rb") as text:
        head = text.read(HEAD)
        if why := no_evidence(head):
            raise ValueError(f"{file} {why}")
        yield head
        while part := text.read(_PART):
            yield part
