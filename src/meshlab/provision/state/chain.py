"""The journal's rows as a hash chain: every change of a row is a link, and each link holds the one before it.

A row that was altered, removed, added or moved by another hand does not fit its links any more. Who alters those too
must alter all that follow, and the head of the chain is sealed in the strongbox at each approval and at each run's end.
"""

from __future__ import annotations

import hashlib
import sqlite3
from collections.abc import Iterator

SCHEMA = """
CREATE TABLE IF NOT EXISTS chain (
    seq INTEGER PRIMARY KEY AUTOINCREMENT, part TEXT NOT NULL, name TEXT NOT NULL, digest TEXT NOT NULL,
    link TEXT NOT NULL);
"""
_KEYS = {"records": "seq", "runs": "run", "approvals": "nonce", "state": "name"}
_NAMES = {"records": "row", "runs": "run", "approvals": "approval"}
_PASSING = "('lease', 'hold', 'held-by')"
"""State that says how things are this minute; it is in no chain."""


def enter(db: sqlite3.Connection, part: str, name: object) -> None:
    """Adds the link of a row as it is now; in the transaction that wrote the row."""
    row = db.execute(f"SELECT * FROM {part} WHERE {_KEYS[part]} = ?", (name,)).fetchone()
    last = db.execute("SELECT link FROM chain ORDER BY seq DESC LIMIT 1").fetchone()
    digest = _hash(*row)
    link = _hash(last[0] if last else "", part, name, digest)
    db.execute(
        "INSERT INTO chain (part, name, digest, link) VALUES (?,?,?,?)", (part, str(name), digest, link)
    )


def enter_all(db: sqlite3.Connection) -> None:
    """Begins the chain of a journal that has none yet, with every row that is in it."""
    if db.execute("SELECT 1 FROM chain LIMIT 1").fetchone() is None:
        for part, name, _ in _rows(db):
            enter(db, part, name)


def head(db: sqlite3.Connection) -> str:
    """Gives number and hash of the last link, as they are sealed."""
    row = db.execute("SELECT seq, link FROM chain ORDER BY seq DESC LIMIT 1").fetchone()
    return f"{row[0]} {row[1]}" if row else "0 "


def first_break(db: sqlite3.Connection, sealed: str = "") -> str:
    """Says what is the first thing in the journal that is not as it was written; "" where all is.

    Parameters
    ----------
    sealed
        A `head` that was kept elsewhere.
    """
    return min(_breaks(db, sealed), default=(0, ""))[1]


def _breaks(db: sqlite3.Connection, sealed: str) -> Iterator[tuple[int, str]]:
    """Gives everything that does not fit, with the link where it begins."""
    latest: dict[tuple[str, str], tuple[int, str]] = {}
    links = {0: ""}
    previous = ""
    expected = 1
    for seq, part, name, digest, link in db.execute("SELECT * FROM chain ORDER BY seq"):
        if seq != expected:
            yield expected, f"entry {expected} is missing"
        elif link != _hash(previous, part, name, digest):
            yield seq, f"entry {seq} ({_called(part, name)}) was modified or reordered"
        previous = link
        expected = int(seq) + 1
        links[int(seq)] = str(link)
        latest[str(part), str(name)] = int(seq), str(digest)
    written = db.execute("SELECT seq FROM sqlite_sequence WHERE name = 'chain'").fetchone()
    if written and written[0] != expected - 1:
        yield expected, f"entry {expected} and all later entries are missing"
    number, _, link = sealed.partition(" ")
    if sealed and links.get(int(number)) != link:
        yield (
            int(number),
            f"entry {number} does not match the hash saved at the last approval or end of a run",
        )
    for part, name, digest in _rows(db):
        seq, known = latest.pop((part, str(name)), (expected, ""))
        if not known:
            yield seq, f"{_called(part, name)} was added outside meshlab"
        elif known != digest:
            yield seq, f"entry {seq} ({_called(part, name)}) was altered"
    for (part, name), (seq, _) in latest.items():
        yield seq, f"entry {seq} ({_called(part, name)}) was removed"


def _rows(db: sqlite3.Connection) -> Iterator[tuple[str, object, str]]:
    for part, key in _KEYS.items():
        where = f"WHERE name NOT IN {_PASSING}" if part == "state" else ""
        for name, *row in db.execute(f"SELECT {key}, * FROM {part} {where} ORDER BY rowid"):
            yield part, name, _hash(*row)


def _called(part: str, name: object) -> str:
    return f"{_NAMES.get(part, part)} {name}"


def _hash(*parts: object) -> str:
    return hashlib.sha256("\0".join(map(repr, map(_plain, parts))).encode()).hexdigest()


def _plain(value: object) -> object:
    """Numbers that are names are text in the chain."""
    return str(value) if isinstance(value, int) else value
