"""What we hold ourselves: the journal of the runs that were made from here."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path

from meshlab.incident.collect.collectors.formats import line
from meshlab.incident.collect.collectors.interface import Holder, Piece, Sources

_FIELDS = ("run", "step", "kind", "time", "text", "request_id")


def journal(sources: Sources) -> Iterable[Holder]:
    """Gives the journal, where there is one."""
    path = sources.journal
    if path is not None and path.exists():
        piece = Piece("our journal", "journal.json", partial(_journal, path, sources.since))
        yield Holder("meshlab", partial(iter, (piece,)))


def _journal(path: Path, since: float) -> Iterator[bytes]:
    from meshlab.provision.state.journal import Journal

    with Journal(path, read_only=True) as journal:
        for record in journal.records():
            if record.time >= since:
                yield line({name: getattr(record, name) for name in _FIELDS})
