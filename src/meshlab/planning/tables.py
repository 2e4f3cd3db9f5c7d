"""The planning tables: those bundled with meshlab, overridden by the user's prices, growth and requirements."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from types import MappingProxyType
from typing import NamedTuple

from meshlab.model import Topology
from meshlab.model.errors import InputError
from meshlab.model.parsing import YAML, cells, parse_yaml, read_text
from meshlab.model.parsing.table import CsvTable, read_table, table_of_rows
from meshlab.model.spec import data_file
from meshlab.planning.table_validation import COLUMNS, REQUIRED, day_of, figures, source_of
from meshlab.planning.table_validation import SCALE as SCALE
from meshlab.planning.table_validation import Row as Row

FILES = {"prices": "prices.csv", "growth": "growth.csv", "requirements": "needs.csv"}
"""The bundled file of each kind of table that a user can override."""
TRIANGULAR = "triangular between low, mid and high of the table"
PRICED_REGION = "us-east-1"
"""The region of price rows that do not specify one."""


class Key(NamedTuple):
    """The key of a growth or requirements row.

    An empty client, mode or version matches any. ``since`` is the first client version that the row applies to.
    """

    workload: str
    quantity: str
    client: str = ""
    mode: str = ""
    since: str = ""

    @property
    def label(self) -> str:
        """A label such as ``ethereum/execution geth full, size``."""
        words = (self.workload, self.client, self.mode, f"since {self.since}" if self.since else "")
        return f"{' '.join(filter(None, words))}, {self.quantity}"


SOURCED = frozenset("SMDT")
"""Source tags that can be verified: documented [S], measured [M], derived [D] and stated by the user [T]."""


def rests_on(provenances: Iterable[str]) -> str:
    """Classify growth figures by their sources as ``sourced``, ``partly estimated`` or ``estimate``.

    Estimated [E], unverified [R] and untagged figures count as estimates. With no sources, return ``no growth``.
    """
    tags: set[str] = set()
    for text in provenances:
        tags |= set(re.findall(r"\[([SDREMT])[\] ]", text)) or {"E"}
    if not tags:
        return "no growth"
    if tags <= SOURCED:
        return "sourced"
    return "partly estimated" if tags & SOURCED else "estimate"


def prices(topology: Topology | None = None, live: Mapping[str, Row] | None = None) -> dict[str, Row]:
    """Return prices by `make_price_key`. The user's rows override `live` rows, which override bundled ones.

    A user's row without a region applies in every region.
    """
    merged = {priced_in(*key): row for key, row in rows_of(_bundled("prices"), "prices", False).items()}
    merged |= live or {}
    for table in user_tables(topology, "prices"):
        rows = rows_of(table, "prices")
        merged = {name: row for name, row in merged.items() if (name.split()[0], "") not in rows}
        merged |= {priced_in(*key): row for key, row in sorted(rows.items())}
    return merged


def priced_in(item: str, region: str) -> str:
    """Return the key of an item's price in a region."""
    return f"{item} {region}" if region and region != PRICED_REGION else item


def traffic() -> dict[str, Row]:
    """Return the message rates and sizes of control-plane traffic, by quantity."""
    return {keys["quantity"]: row for keys, row in _rows("traffic.csv")}


def latencies() -> dict[str, Row]:
    """Return the latency of each stage of a request, by quantity."""
    return {keys["quantity"]: row for keys, row in _rows("latency.csv")}


def explored() -> dict[str, Row]:
    """Return the assumptions for design exploration (disks, switches, failover), by quantity."""
    return {keys["quantity"]: row for keys, row in _rows("explore.csv")}


def growth(topology: Topology | None = None) -> Mapping[Key, Row]:
    """Return sizes, growth, writes and traffic by workload name or role, including the topology's own rows."""
    return _merged("growth", _bundled("growth"), user_tables(topology, "growth"))


def needs(topology: Topology | None = None) -> Mapping[Key, Row]:
    """Return minimum (``low``) and recommended (``high``, or 0) resources, including the topology's own rows."""
    return _merged("requirements", _bundled("requirements"), user_tables(topology, "requirements"))


def disks() -> dict[tuple[str, str], Row]:
    """Return baseline disk performance, keyed by medium and ``iops`` or ``throughput``."""
    return {(keys["medium"], keys["quantity"]): row for keys, row in _rows("disks.csv")}


def user_tables(topology: Topology | None, kind: str) -> tuple[CsvTable, ...]:
    """Return the user's tables of one kind, in rising precedence: next to the spec, in the spec, by option."""
    if topology is None:
        return ()
    stated = getattr(topology.tables, kind)
    spec = Path(topology.origin)
    loaded = []
    if stated and isinstance(stated, str):
        loaded.append(_table(spec.parent / stated, kind))
    else:
        if spec.is_file() and not spec.parent.samefile(data_file(FILES[kind]).parent):
            adjacent_paths = (spec.parent / name for name in dict.fromkeys((FILES[kind], f"{kind}.csv")))
            loaded += [_table(path, kind) for path in adjacent_paths if path.is_file()]
        if stated:
            loaded.append(_inline(stated, kind, topology.origin))
    return (
        *loaded,
        *(table for name, table in topology.inputs.tables if name == kind),
    )


@lru_cache
def rows_of(table: CsvTable, kind: str, user: bool = True) -> Mapping[tuple[str, ...], Row]:
    """Return the validated rows of a table."""
    return MappingProxyType(figures(table, kind, user=user))


@lru_cache
def _inline(rows: tuple[tuple[tuple[str, str], ...], ...], kind: str, origin: str) -> CsvTable:
    """Return rows written in a spec, located by their lines in its file or else by their row numbers."""
    from meshlab.model.spec.source_map import Places

    file = f"`{kind}` row"
    lines = list(range(1, len(rows) + 1))
    with suppress(InputError):
        root = parse_yaml(read_text(origin, YAML), origin) if Path(origin).is_file() else None
        if isinstance(root, dict) and isinstance(root.get(kind), list) and len(root[kind]) == len(rows):
            file, lines = origin, [Places(origin, root).of((kind, index))[0] for index in range(len(rows))]
    return table_of_rows(file, zip(lines, map(dict, rows), strict=True), COLUMNS[kind], REQUIRED[kind])


@lru_cache
def _merged(kind: str, bundled: CsvTable, tables: tuple[CsvTable, ...]) -> Mapping[Key, Row]:
    """Overlay tables. A row replaces earlier rows for its workload's parts, clients and modes too."""
    merged = {Key(*key): row for key, row in rows_of(bundled, kind, False).items()}
    for table in tables:
        rows = {Key(*key): row for key, row in rows_of(table, kind).items()}
        merged = {
            old: row for old, row in merged.items() if not any(_covers(new, old) for new in rows)
        } | rows
    return MappingProxyType(merged)


def _covers(new: Key, old: Key) -> bool:
    within = f"{old.workload}/".startswith(f"{new.workload}/")
    return within and all(a in ("", b) for a, b in zip(new[1:], old[1:], strict=True))


@dataclass(frozen=True)
class Client:
    """A program that a workload can run: its part, the names that identify it in images, and its default mode."""

    part: str
    name: str
    images: tuple[str, ...]
    mode: str


def clients() -> tuple[Client, ...]:
    """Return the clients in ``data/clients.csv``."""
    return _clients(_table(data_file("clients.csv")))


@lru_cache
def _clients(table: CsvTable) -> tuple[Client, ...]:
    return tuple(Client(r["part"], r["client"], tuple(r["images"].split()), r["mode"]) for r in table.rows)


@dataclass(frozen=True)
class Document:
    """The document that a source key such as ``A.etcd quota`` refers to. `url` may be empty."""

    title: str
    url: str
    date: str


def documents() -> dict[str, Document]:
    """Return the documents in ``data/sources.csv`` by source key."""
    return _documents(_table(data_file("sources.csv")))


@lru_cache
def _documents(table: CsvTable) -> dict[str, Document]:
    return {row["code"]: Document(row["document"], row["url"], row["date"]) for row in table.rows}


def _rows(name: str) -> tuple[tuple[Mapping[str, str], Row], ...]:
    return _ranges(_table(data_file(name)))


@lru_cache
def _ranges(table: CsvTable) -> tuple[tuple[Mapping[str, str], Row], ...]:
    parsed = []
    for row in table.rows:
        try:
            low, mid, high = (cells.number(row[column], table.decimal) for column in ("low", "mid", "high"))
            parsed.append((row.cells, Row(low, mid, high, row["unit"], source_of(row), day_of(row["date"]))))
        except ValueError as error:
            raise InputError([table.problem(row, str(error))]) from None
    return tuple(parsed)


def _bundled(kind: str) -> CsvTable:
    return _table(data_file(FILES[kind]), kind)


def _table(path: Path, kind: str = "") -> CsvTable:
    """Read a table, from the cache while its file is unchanged."""
    try:
        status = path.stat()
    except (OSError, ValueError):
        return read_table(path)  # raises an error that explains why
    return _read(path, kind, (status.st_ino, status.st_mtime_ns, status.st_size))


@lru_cache
def _read(path: Path, kind: str, version: tuple[int, ...]) -> CsvTable:
    return read_table(path, COLUMNS.get(kind), REQUIRED.get(kind, ()))
