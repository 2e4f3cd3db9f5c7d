"""The planning tables: those bundled with meshlab, overridden by the user's prices, growth and requirements."""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import groupby
from pathlib import Path
from types import MappingProxyType
from typing import NamedTuple

from meshlab.base.errors import InputError
from meshlab.base.parsing import YAML_LIMITS, cells, parse_yaml, read_text
from meshlab.base.parsing.table import CsvTable, parse_table, read_table, table_from_rows
from meshlab.model.components.offers import Offer
from meshlab.model.constraints import Labels
from meshlab.model.data_files import data_file, read_bundled_csv
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.client_plugins import load_plugin_clients
from meshlab.model.tables.facts import FACT_KINDS, split_facts
from meshlab.model.tables.validation import (
    COLUMNS,
    REQUIRED_COLUMNS,
    format_row_source,
    parse_row_date,
    validate_rows,
)
from meshlab.model.tables.validation import UNIT_SCALE as UNIT_SCALE
from meshlab.model.tables.validation import RangeRow as RangeRow
from meshlab.model.topology import Topology

BUNDLED_FILES = {"prices": "prices.csv", "growth": "growth.csv", "requirements": "needs.csv"}
"""The bundled file of each kind of table that a user can override."""
DEFAULT_PRICE_REGION = "us-east-1"
"""The region of price rows that do not specify one."""


class WorkloadRowKey(NamedTuple):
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


VERIFIABLE_TAGS = frozenset("SMDT")
"""Source tags that can be verified: documented [S], measured [M], derived [D] and stated by the user [T]."""


def classify_sources(provenances: Iterable[str]) -> str:
    """Classify growth figures by their sources as ``sourced``, ``partly estimated`` or ``estimate``.

    Estimated [E], unverified [R] and untagged figures count as estimates. With no sources, return ``no growth``.
    """
    tags: set[str] = set()
    for text in provenances:
        tags |= set(re.findall(r"\[([SDREMT])[\] ]", text)) or {"E"}
    if not tags:
        return "no growth"
    if tags <= VERIFIABLE_TAGS:
        return "sourced"
    return "partly estimated" if tags & VERIFIABLE_TAGS else "estimate"


def load_prices(
    topology: Topology | None = None, live_prices: Mapping[str, RangeRow] | None = None
) -> dict[str, RangeRow]:
    """Return prices by `make_price_key`. The user's rows override live prices, which override bundled ones.

    A user's row without a region applies in every region.
    """
    bundled_rows = get_validated_rows(_load_bundled_table("prices"), "prices", is_user_table=False)
    prices = {make_price_key(item, region): row for (item, region), row in bundled_rows.items()}
    prices |= live_prices or {}
    for table in load_user_tables(topology, "prices"):
        rows = get_validated_rows(table, "prices")
        priced_everywhere = {item for item, region in rows if not region}
        prices = {key: row for key, row in prices.items() if key.split()[0] not in priced_everywhere}
        prices |= {make_price_key(item, region): row for (item, region), row in sorted(rows.items())}
    return prices


def make_price_key(item: str, region: str) -> str:
    """Return the key of an item's price in a region."""
    return f"{item} {region}" if region and region != DEFAULT_PRICE_REGION else item


def load_traffic_table() -> dict[str, RangeRow]:
    """Return the message rates and sizes of control-plane traffic, by quantity."""
    return {keys["quantity"]: row for keys, row in _load_range_rows("traffic.csv")}


def load_latency_table() -> dict[str, RangeRow]:
    """Return the latency of each stage of a request, by quantity."""
    return {keys["quantity"]: row for keys, row in _load_range_rows("latency.csv")}


def load_exploration_table() -> dict[str, RangeRow]:
    """Return the assumptions for design exploration (disks, switches, failover), by quantity."""
    return {keys["quantity"]: row for keys, row in _load_range_rows("explore.csv")}


def load_growth_table(topology: Topology | None = None) -> Mapping[WorkloadRowKey, RangeRow]:
    """Return sizes, growth, writes and traffic by workload name or role, including the topology's own rows."""
    return _merge_tables("growth", _load_bundled_table("growth"), load_user_tables(topology, "growth"))


def load_requirements_table(topology: Topology | None = None) -> Mapping[WorkloadRowKey, RangeRow]:
    """Return minimum (``low``) and recommended (``high``, or 0) resources, including the topology's own rows."""
    return _merge_tables(
        "requirements", _load_bundled_table("requirements"), load_user_tables(topology, "requirements")
    )


def load_disk_table() -> dict[tuple[str, str], RangeRow]:
    """Return baseline disk performance, keyed by medium and ``iops`` or ``throughput``."""
    return {(keys["medium"], keys["quantity"]): row for keys, row in _load_range_rows("disks.csv")}


def list_table_entries(topology: Topology, kind: str) -> list[Path | Labels | Offer]:
    """Return the spec's files and rows of one kind of table. If it names no file, those beside it come first."""
    stated = getattr(topology.tables, kind)
    items = [stated] if stated and isinstance(stated, str) else stated
    spec_path = Path(topology.origin)
    entries = [spec_path.parent / item if isinstance(item, str) else item for item in items]
    # Like measurements, invoices count only if they are named.
    if kind == "invoices" or any(isinstance(entry, Path) for entry in entries):
        return entries
    return [*_find_files_beside(spec_path, kind), *entries]


def find_table_files(topology: Topology, kind: str) -> list[Path]:
    """Return the files of one kind of table that the spec names, or else the files beside the spec."""
    return [entry for entry in list_table_entries(topology, kind) if isinstance(entry, Path)]


def _find_files_beside(spec_path: Path, kind: str) -> list[Path]:
    if not spec_path.is_file() or spec_path.parent.samefile(data_file("prices.csv").parent):
        return []
    names = filter(None, dict.fromkeys((BUNDLED_FILES.get(kind), f"{kind}.csv")))
    paths = (spec_path.parent / name for name in names)
    return [path for path in paths if path.is_file()]


def load_user_tables(topology: Topology | None, kind: str) -> tuple[CsvTable, ...]:
    """Return the user's tables of one kind, in rising precedence: `facts`, next to the spec, in the spec, by option.

    The kind ``versions`` exists only in `facts`.
    """
    if topology is None:
        return ()
    user_tables = []
    if kind in FACT_KINDS:
        parts = map(split_facts, load_user_tables(topology, "facts"))
        user_tables += [part[kind] for part in parts if kind in part]
    if kind == "versions":
        return tuple(user_tables)
    entries = list_table_entries(topology, kind)
    # Each file is a table, and so is each run of rows that are written in the spec.
    for file, rows in groupby(entries, lambda entry: entry if isinstance(entry, Path) else None):
        if isinstance(file, Path):
            user_tables.append(load_table(file, kind))
        else:
            user_tables.append(_build_inline_table(tuple(rows), kind, topology.origin))
    user_tables += [table for name, table in topology.inputs.tables if name == kind]
    return tuple(user_tables)


@lru_cache
def get_validated_rows(
    table: CsvTable, kind: str, is_user_table: bool = True
) -> Mapping[tuple[str, ...], RangeRow]:
    """Return the validated rows of a table."""
    return MappingProxyType(validate_rows(table, kind, is_user_table=is_user_table))


@lru_cache
def _build_inline_table(rows: tuple[tuple[tuple[str, str], ...], ...], kind: str, origin: str) -> CsvTable:
    """Return rows written in a spec, located by their lines in its file or else by their row numbers."""
    from meshlab.model.spec.validation.source_map import YamlSourceMap

    file = f"`{kind}` row"
    lines = list(range(1, len(rows) + 1))
    with suppress(InputError):
        root = parse_yaml(read_text(origin, YAML_LIMITS), origin) if Path(origin).is_file() else None
        if isinstance(root, dict) and isinstance(root.get(kind), list) and len(root[kind]) == len(rows):
            source_map = YamlSourceMap(origin, root)
            positions = [source_map.locate((kind, index)) for index in range(len(rows))]
            file = origin
            lines = [line for line, _ in positions]
    return table_from_rows(
        file, zip(lines, map(dict, rows), strict=True), COLUMNS[kind], REQUIRED_COLUMNS[kind]
    )


@lru_cache
def _merge_tables(
    kind: str, bundled: CsvTable, tables: tuple[CsvTable, ...]
) -> Mapping[WorkloadRowKey, RangeRow]:
    """Overlay tables. A row replaces earlier rows for its workload's parts, clients and modes too."""
    bundled_rows = get_validated_rows(bundled, kind, is_user_table=False)
    merged_rows = {WorkloadRowKey(*key): row for key, row in bundled_rows.items()}
    if kind == "requirements":
        merged_rows |= _list_plugin_requirements()
    for table in tables:
        rows = {WorkloadRowKey(*key): row for key, row in get_validated_rows(table, kind).items()}
        merged_rows = {
            old_key: row
            for old_key, row in merged_rows.items()
            if not any(_overrides_key(new_key, old_key) for new_key in rows)
        } | rows
    return MappingProxyType(merged_rows)


def _overrides_key(new_key: WorkloadRowKey, old_key: WorkloadRowKey) -> bool:
    is_same_workload_or_part = f"{old_key.workload}/".startswith(f"{new_key.workload}/")
    return (
        is_same_workload_or_part
        and new_key.quantity in ("", old_key.quantity)
        and new_key.client in ("", old_key.client)
        and new_key.mode in ("", old_key.mode)
        and new_key.since in ("", old_key.since)
    )


@dataclass(frozen=True)
class ClientSoftware:
    """A blockchain node implementation, such as Geth.

    `part` is its function in a workload, such as ``ethereum/execution``. `images` are the names that identify
    it in an image path. `mode` is its default data retention mode, such as ``full``.
    """

    part: str
    name: str
    images: tuple[str, ...]
    mode: str


def load_clients() -> tuple[ClientSoftware, ...]:
    """Return the clients in ``data/clients.csv``, and those of plug-ins."""
    return _parse_clients(_read_bundled("clients.csv"))


@lru_cache
def _parse_clients(table: CsvTable) -> tuple[ClientSoftware, ...]:
    clients = {
        row["client"]: ClientSoftware(row["part"], row["client"], tuple(row["images"].split()), row["mode"])
        for row in table.rows
    }
    for added in load_plugin_clients():
        default = next(item for item in CHAINS[added.role].deployment.containers if item.name == added.name)
        clients[added.program] = replace(clients[default.program], name=added.program, images=added.images)
    return tuple(clients.values())


def _list_plugin_requirements() -> dict[WorkloadRowKey, RangeRow]:
    parts = {client.name: client.part for client in load_clients()}
    rows = {}
    for client in load_plugin_clients():
        for quantity, amount in client.minimums.items():
            unit = "GiB" if quantity == "memory" else "cores"
            least = amount / UNIT_SCALE[unit]
            key = WorkloadRowKey(parts[client.program], quantity, client.program)
            rows[key] = RangeRow(least, least, 0.0, unit, f"the plug-in for {client.program}")
    return rows


@dataclass(frozen=True)
class SourceDocument:
    """The document that a source key such as ``A.etcd quota`` refers to. `url` may be empty."""

    title: str
    url: str
    date: str


@lru_cache
def load_source_documents() -> dict[str, SourceDocument]:
    """Return the documents in ``data/sources.csv`` by source key."""
    rows = _read_bundled("sources.csv").rows
    return {row["code"]: SourceDocument(row["document"], row["url"], row["date"]) for row in rows}


@lru_cache
def _load_range_rows(name: str) -> tuple[tuple[Mapping[str, str], RangeRow], ...]:
    table = _read_bundled(name)
    parsed_rows = []
    for row in table.rows:
        try:
            low, mid, high = (
                cells.parse_number_cell(row[column], table.decimal) for column in ("low", "mid", "high")
            )
            day = parse_row_date(row["date"])
            range_row = RangeRow(low, mid, high, unit=row["unit"], source=format_row_source(row), day=day)
            parsed_rows.append((row.cells, range_row))
        except ValueError as error:
            raise InputError([table.problem(row, str(error))]) from None
    return tuple(parsed_rows)


def _load_bundled_table(kind: str) -> CsvTable:
    return _read_bundled(BUNDLED_FILES[kind], kind)


@lru_cache
def _read_bundled(name: str, kind: str = "") -> CsvTable:
    return parse_table(
        read_bundled_csv(name), str(data_file(name)), COLUMNS.get(kind), REQUIRED_COLUMNS.get(kind, ())
    )


def load_table(path: Path, kind: str = "") -> CsvTable:
    """Read a table, from the cache while its file is unchanged."""
    try:
        status = path.stat()
    except OSError, ValueError:
        return read_table(path)  # raises an error that explains why
    return _read_cached(path, kind, (status.st_ino, status.st_mtime_ns, status.st_size))


@lru_cache
def _read_cached(path: Path, kind: str, version: tuple[int, ...]) -> CsvTable:
    """Read a table. `version` is used only as part of the cache key."""
    return read_table(path, COLUMNS.get(kind), REQUIRED_COLUMNS.get(kind, ()))
