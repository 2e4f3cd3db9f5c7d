"""The way on from a damaged journal: it is put aside, and a new one begins with the rows that are whole."""

from __future__ import annotations

import re
import sqlite3
from collections.abc import Iterable
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path

from meshlab.model.formats import check_format
from meshlab.provision.state.journal import COLUMNS, Journal, JournalDamaged, read_record
from meshlab.provision.state.lease import no_runner
from meshlab.provision.state.records import Record
from meshlab.provision.state.workspace import Workspace

_RETIRED = re.compile(r"retired/(\d+)/")


@dataclass(frozen=True)
class Mended:
    """What became of a damaged journal: where it is now, and how many of its rows the new one has."""

    aside: Path
    rows: int


def mend(workspace: Workspace, secrets: Iterable[str]) -> Mended:
    """Puts the journal aside and begins a new one with every row of it that can be read and fits its checksum.

    What the lost rows told of is found again by the next plan, which looks at everything before it acts.

    Parameters
    ----------
    secrets
        Names in the strongbox: they tell how many lives the cluster had, where the journal no longer does.

    Raises
    ------
    Busy
        A runner is at work on the cluster.
    """
    with no_runner(workspace):
        return _begun_anew(workspace.journal, secrets)


def _begun_anew(path: Path, secrets: Iterable[str]) -> Mended:
    rows, life = _whole(path)
    ended = [int(found[1]) + 1 for found in map(_RETIRED.match, secrets) if found]
    life = max([life, *ended, *(row.life for row in rows)])
    number = sum(1 for _ in path.parent.glob(f"{path.name}.damaged-*")) + 1
    aside = path.with_name(f"{path.name}.damaged-{number}")
    for end in ("-wal", "-shm", ""):
        with suppress(FileNotFoundError):
            path.with_name(path.name + end).rename(aside.with_name(aside.name + end))
    with Journal(path) as journal:
        journal.begin_with(rows, life)
    return Mended(aside, len(rows))


def _whole(path: Path) -> tuple[list[Record], int]:
    """Reads what can be read, from both ends; gives it in order, and the number of the life that it tells of."""
    found: dict[int, Record] = {}
    life = 0
    with suppress(sqlite3.Error), closing(sqlite3.connect(path)) as db:
        with suppress(sqlite3.Error):
            check_format("journal", db.execute("PRAGMA user_version").fetchone()[0], path)
        for order in ("ASC", "DESC"):
            with suppress(sqlite3.Error):
                for row in db.execute(f"SELECT {COLUMNS} FROM records ORDER BY seq {order}"):
                    with suppress(JournalDamaged):
                        found[row[0]] = read_record(row)
        with suppress(sqlite3.Error, ValueError, TypeError):
            life = int(db.execute("SELECT value FROM state WHERE name = 'life'").fetchone()[0])
    return [found[seq] for seq in sorted(found)], life
