"""Repair a damaged journal by archiving it and copying its intact records to a new one."""

import re
import sqlite3
from collections.abc import Iterable
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path

from meshlab.base.formats import check_format
from meshlab.provision.state.journal import COLUMNS, Journal, JournalDamaged, read_record
from meshlab.provision.state.lease import exclude_runners
from meshlab.provision.state.records import Record
from meshlab.provision.state.workspace import Workspace

_RETIRED_PATTERN = re.compile(r"retired/(\d+)/")


@dataclass(frozen=True)
class JournalRepair:
    """The location of the archived journal and the number of records recovered."""

    archive: Path
    rows: int


def repair_journal(workspace: Workspace, secret_names: Iterable[str]) -> JournalRepair:
    """Archive the journal and start a new one with every readable record that passes its checksum.

    Resources whose records were lost are rediscovered by the next plan, which probes before it acts.

    Parameters
    ----------
    secret_names
        The secret store's entry names. They reveal the cluster's generation if the journal has lost it.

    Raises
    ------
    Busy
        A runner is active on the cluster.
    """
    with exclude_runners(workspace):
        return _rebuild_journal(workspace.journal, secret_names)


def _rebuild_journal(path: Path, secret_names: Iterable[str]) -> JournalRepair:
    rows, generation = _salvage_records(path)
    # Secrets under retired/N/ show that generation N was destroyed.
    destroy_counts = [int(match[1]) + 1 for match in map(_RETIRED_PATTERN.match, secret_names) if match]
    generation = max([generation, *destroy_counts, *(row.life for row in rows)])
    number = sum(1 for _ in path.parent.glob(f"{path.name}.damaged-*")) + 1
    archive = path.with_name(f"{path.name}.damaged-{number}")
    for suffix in ("-wal", "-shm", ""):
        with suppress(FileNotFoundError):
            path.with_name(path.name + suffix).rename(archive.with_name(archive.name + suffix))
    with Journal(path) as journal:
        journal.import_records(rows, generation)
    return JournalRepair(archive, len(rows))


def _salvage_records(path: Path) -> tuple[list[Record], int]:
    """Scan the table from both ends. Return the intact records in order, and the cluster's generation."""
    records: dict[int, Record] = {}
    generation = 0
    with suppress(sqlite3.Error), closing(sqlite3.connect(path)) as db:
        with suppress(sqlite3.Error):
            check_format("journal", db.execute("PRAGMA user_version").fetchone()[0], path)
        for order in ("ASC", "DESC"):
            with suppress(sqlite3.Error):
                for row in db.execute(f"SELECT {COLUMNS} FROM records ORDER BY seq {order}"):
                    with suppress(JournalDamaged):
                        records[row[0]] = read_record(row)
        with suppress(sqlite3.Error, ValueError, TypeError):
            generation = int(db.execute("SELECT value FROM state WHERE name = 'life'").fetchone()[0])
    return [records[seq] for seq in sorted(records)], generation
