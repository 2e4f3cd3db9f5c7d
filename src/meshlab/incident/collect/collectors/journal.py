"""Collect the journal of local provisioning runs."""

from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path

from meshlab.incident.collect.collectors.formats import format_json_line
from meshlab.incident.collect.collectors.interface import Artifact, ArtifactSource, LiveSources

_FIELDS = ("run", "step", "kind", "time", "text", "request_id")


def find_journal_sources(sources: LiveSources) -> Iterable[ArtifactSource]:
    """Yield the journal as a source, if it exists."""
    path = sources.journal
    if path is not None and path.exists():
        artifact = Artifact("our journal", "journal.json", partial(_read_journal, path, sources.since))
        yield ArtifactSource("meshlab", partial(iter, (artifact,)))


def _read_journal(path: Path, since: float) -> Iterator[bytes]:
    from meshlab.provision.state.journal import Journal

    with Journal(path, read_only=True) as journal:
        for record in journal.records():
            if record.time >= since:
                yield format_json_line({name: getattr(record, name) for name in _FIELDS})
