"""Collect the journal of local provisioning runs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path

from meshlab.incident.collect.collectors.formats import line
from meshlab.incident.collect.collectors.interface import Holder, Piece, Sources

_FIELDS = ("run", "step", "kind", "time", "text", "request_id")


def journal(sources: Sources) -> Iterable[Holder]:
    """Yield the journal as a source, if it exists."""
    path = sources.journal
    if path is not None and path.exists():
        artifact = Piece("our journal", "journal.json", partial(_journal, path, sources.since))
        yield Holder("meshlab", partial(iter, (artifact,)))


def _journal(path: Path, since: float) -> Iterator[bytes]:
    from meshlab.provision.state.journal import Journal

    with Journal(path, read_only=True) as journal:
        for record in journal.records():
            if record.time >= since:
                yield line({name: getattr(record, name) for name in _FIELDS})
