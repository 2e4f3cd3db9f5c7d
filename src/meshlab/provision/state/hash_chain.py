"""A hash chain that makes the journal tamper-evident.

Every change to a row appends a link that includes the previous link's hash. A row that is edited, removed,
added or moved outside meshlab no longer matches. Rewriting its link changes all later ones, and the chain's
head is saved in the secret store at each approval and at the end of each run.
"""

import hashlib
import sqlite3
from collections.abc import Iterator

SCHEMA = """
CREATE TABLE IF NOT EXISTS chain (
    seq INTEGER PRIMARY KEY AUTOINCREMENT, part TEXT NOT NULL, name TEXT NOT NULL, digest TEXT NOT NULL,
    link TEXT NOT NULL);
"""
_PRIMARY_KEYS = {"records": "seq", "runs": "run", "approvals": "nonce", "state": "name"}
_ROW_LABELS = {"records": "row", "runs": "run", "approvals": "approval"}
_TRANSIENT_STATE = "('lease', 'hold', 'held-by')"
"""State entries that are excluded from the chain."""


def append_link(db: sqlite3.Connection, table: str, name: object) -> None:
    """Append a link for a row's current content. Call this in the transaction that wrote the row."""
    row = db.execute(f"SELECT * FROM {table} WHERE {_PRIMARY_KEYS[table]} = ?", (name,)).fetchone()
    last = db.execute("SELECT link FROM chain ORDER BY seq DESC LIMIT 1").fetchone()
    digest = _hash(*row)
    link = _hash(last[0] if last else "", table, name, digest)
    db.execute(
        "INSERT INTO chain (part, name, digest, link) VALUES (?,?,?,?)", (table, str(name), digest, link)
    )


def initialize_chain(db: sqlite3.Connection) -> None:
    """Link every existing row if the journal has no chain yet."""
    if db.execute("SELECT 1 FROM chain LIMIT 1").fetchone() is None:
        for table, name, _ in _iter_row_digests(db):
            append_link(db, table, name)


def read_head(db: sqlite3.Connection) -> str:
    """Return the sequence number and hash of the last link."""
    row = db.execute("SELECT seq, link FROM chain ORDER BY seq DESC LIMIT 1").fetchone()
    return f"{row[0]} {row[1]}" if row else "0 "


def find_first_break(db: sqlite3.Connection, sealed_head: str = "") -> str:
    """Describe the first inconsistency in the journal, or return "" if it is intact.

    Parameters
    ----------
    sealed_head
        An earlier result of `read_head`, which the chain must contain.
    """
    _, description = min(_iter_breaks(db, sealed_head), default=(0, ""))
    return description


def _iter_breaks(db: sqlite3.Connection, sealed_head: str) -> Iterator[tuple[int, str]]:
    """Yield the link number and description of each inconsistency."""
    latest: dict[tuple[str, str], tuple[int, str]] = {}  # The last link number and digest, by table and row.
    links = {0: ""}
    previous = ""
    expected = 1
    for seq, table, name, digest, link in db.execute("SELECT * FROM chain ORDER BY seq"):
        if seq != expected:
            yield expected, f"entry {expected} is missing"
        elif link != _hash(previous, table, name, digest):
            yield seq, f"entry {seq} ({_label_row(table, name)}) was modified or reordered"
        previous = link
        expected = int(seq) + 1
        links[int(seq)] = str(link)
        latest[str(table), str(name)] = int(seq), str(digest)
    # SQLite remembers the highest AUTOINCREMENT value, which reveals links deleted from the end.
    last_issued = db.execute("SELECT seq FROM sqlite_sequence WHERE name = 'chain'").fetchone()
    if last_issued and last_issued[0] != expected - 1:
        yield expected, f"entry {expected} and all later entries are missing"
    number, _, link = sealed_head.partition(" ")
    if sealed_head and links.get(int(number)) != link:
        yield (
            int(number),
            f"entry {number} does not match the hash saved at the last approval or end of a run",
        )
    for table, name, digest in _iter_row_digests(db):
        seq, linked_digest = latest.pop((table, str(name)), (expected, ""))
        if not linked_digest:
            yield seq, f"{_label_row(table, name)} was added outside meshlab"
        elif linked_digest != digest:
            yield seq, f"entry {seq} ({_label_row(table, name)}) was altered"
    for (table, name), (seq, _) in latest.items():
        yield seq, f"entry {seq} ({_label_row(table, name)}) was removed"


def _iter_row_digests(db: sqlite3.Connection) -> Iterator[tuple[str, object, str]]:
    for table, key in _PRIMARY_KEYS.items():
        where = f"WHERE name NOT IN {_TRANSIENT_STATE}" if table == "state" else ""
        for name, *row in db.execute(f"SELECT {key}, * FROM {table} {where} ORDER BY rowid"):
            yield table, name, _hash(*row)


def _label_row(table: str, name: object) -> str:
    return f"{_ROW_LABELS.get(table, table)} {name}"


def _hash(*parts: object) -> str:
    return hashlib.sha256("\0".join(map(repr, map(_normalize, parts))).encode()).hexdigest()


def _normalize(value: object) -> object:
    """Convert integers to text, because the chain stores row keys as text."""
    return str(value) if isinstance(value, int) else value
