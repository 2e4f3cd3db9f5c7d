"""Reading the tables of prices and sizes that come with meshlab: low, mid and high with unit and source."""

from __future__ import annotations

import csv
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import date
from functools import lru_cache
from pathlib import Path
from types import MappingProxyType
from typing import NamedTuple

from meshlab.model.errors import InputError
from meshlab.model.spec import data_file

TRIANGULAR = "triangular between low, mid and high of the table"
PRICED_REGION = "us-east-1"
"""The region of the prices that name none."""


@dataclass(frozen=True)
class Row:
    """One number of a table: its three points, unit and source, and the day of the figure where it has one."""

    low: float
    mid: float
    high: float
    unit: str
    source: str
    day: date | None = None


class Key(NamedTuple):
    """What a row on a workload is about: its part, the quantity, and the client, mode and version that it holds for.

    Empty is any. ``since`` is the first version of the client.
    """

    workload: str
    quantity: str
    client: str = ""
    mode: str = ""
    since: str = ""

    @property
    def label(self) -> str:
        """The row as a reader finds it: ``ethereum/execution geth full, size``."""
        words = (self.workload, self.client, self.mode, f"since {self.since}" if self.since else "")
        return f"{' '.join(filter(None, words))}, {self.quantity}"


SCALE = {
    "TB": 1e12,
    "GB": 1e9,
    "GiB": 2.0**30,
    "GB/day": 1e9,
    "MB/s": 1e6,
    "MiB/s": 2.0**20,
    "Mbps": 1e6,
    "IOPS": 1.0,
    "cores": 1.0,
    "/y": 1 / 365.25,
}
"""Units of the tables on workloads and disks: bytes, bits a second, counts; what grows, a day."""


SOURCED = frozenset("SMDT")
"""Marks of a provenance that somebody can look up: read [S], measured [M], derived [D], the user's own [T]."""


def rests_on(provenances: Iterable[str]) -> str:
    """Says what numbers with these provenances rest on: sourced, partly estimated, estimate, or no growth.

    Estimated [E], recalled [R] and unmarked numbers are estimates. Where there is no number nothing grows.
    """
    marks: set[str] = set()
    for text in provenances:
        marks |= set(re.findall(r"\[([SDREMT])[\] ]", text)) or {"E"}
    if not marks:
        return "no growth"
    if marks <= SOURCED:
        return "sourced"
    return "partly estimated" if marks & SOURCED else "estimate"


def prices() -> dict[str, Row]:
    """Gives the price table by item; that of another region than us-east-1 is ``m6i.xlarge eu-west-1``."""
    return {priced_in(keys["item"], keys.get("region") or ""): row for keys, row in _rows("prices.csv")}


def priced_in(item: str, region: str) -> str:
    """Gives the name of an item's price in a region."""
    return f"{item} {region}" if region and region != PRICED_REGION else item


def traffic() -> dict[str, Row]:
    """Gives rates and sizes of the control plane's own traffic by quantity."""
    return {keys["quantity"]: row for keys, row in _rows("traffic.csv")}


def latencies() -> dict[str, Row]:
    """Gives what the stations of a request's way take, by quantity."""
    return {keys["quantity"]: row for keys, row in _rows("latency.csv")}


def explored() -> dict[str, Row]:
    """Gives what designs are explored with (disks, switches, taking over), by quantity."""
    return {keys["quantity"]: row for keys, row in _rows("explore.csv")}


def growth() -> Mapping[Key, Row]:
    """Gives sizes, growth, writes and traffic of workloads; one is named, or meant by its role."""
    return _keyed(*_stamped("growth.csv"))


def needs() -> Mapping[Key, Row]:
    """Gives what workloads need at the least (``low``) and are advised to have (``high``; 0 where nothing is said)."""
    return _keyed(*_stamped("needs.csv"))


def disks() -> dict[tuple[str, str], Row]:
    """Gives what disks do as they come, by (medium, ``iops`` or ``throughput``)."""
    return {(keys["medium"], keys["quantity"]): row for keys, row in _rows("disks.csv")}


@lru_cache
def _keyed(path: Path, changed: int) -> Mapping[Key, Row]:
    """The rows of a table by what they are about."""
    rows = _read(path, changed)
    return MappingProxyType({Key(*(keys.get(name) or "" for name in Key._fields)): row for keys, row in rows})


@dataclass(frozen=True)
class Client:
    """A program that a workload may run: the part it plays, the names it has in images, and its usual mode."""

    part: str
    name: str
    images: tuple[str, ...]
    mode: str


def clients() -> tuple[Client, ...]:
    """Gives the clients of ``data/clients.csv``."""
    return _clients(*_stamped("clients.csv"))


@lru_cache
def _clients(path: Path, changed: int) -> tuple[Client, ...]:
    with path.open(newline="", encoding="utf-8") as file:
        return tuple(
            Client(row["part"], row["client"], tuple(row["images"].split()), row["mode"])
            for row in csv.DictReader(file)
        )


@dataclass(frozen=True)
class Document:
    """What a code in a provenance (``A.etcd quota``) stands for: a document, its address where it has one, its date."""

    title: str
    url: str
    date: str


def documents() -> dict[str, Document]:
    """Gives the documents of ``data/sources.csv`` by their codes."""
    return _documents(*_stamped("sources.csv"))


@lru_cache
def _documents(path: Path, changed: int) -> dict[str, Document]:
    with path.open(newline="", encoding="utf-8") as file:
        return {
            row["code"]: Document(row["document"], row["url"], row["date"]) for row in csv.DictReader(file)
        }


def _rows(name: str) -> tuple[tuple[dict[str, str], Row], ...]:
    return _read(*_stamped(name))


def _stamped(name: str) -> tuple[Path, int]:
    """A table's file, and when it was last changed."""
    path = data_file(name)
    return path, path.stat().st_mtime_ns


@lru_cache
def _read(path: Path, changed: int) -> tuple[tuple[dict[str, str], Row], ...]:
    """Reads a table once, and again when the file has `changed`.

    Raises
    ------
    InputError
        A row has a number or a unit that is none; it is named by its line.
    """
    with path.open(newline="", encoding="utf-8") as file:
        reader = csv.DictReader(file)
        found = []
        for row in reader:
            try:
                found.append((row, _row(row)))
            except (KeyError, TypeError, ValueError) as error:
                told = f"invalid row {next(iter(row.values()), '')!r}: {error}"
                raise InputError.single(
                    path.name, told, "use the same format as the other rows", reader.line_num
                ) from None
        return tuple(found)


def _row(row: dict[str, str]) -> Row:
    dated = f"{row['source']}, {row['date']}" if row.get("date") else row["source"]
    if "least" in row:
        least, advised = float(row["least"] or 0), float(row["advised"] or 0)
        return Row(least, least, advised, row["unit"], dated)
    return Row(
        float(row["low"]), float(row["mid"]), float(row["high"]), row["unit"], dated, _day(row.get("date"))
    )


def _day(text: str | None) -> date | None:
    """The middle of a month where that is all that is said; none of a year or a version."""
    found = re.fullmatch(r"(\d{4})-(\d{2})(?:-(\d{2}))?", text or "")
    return date(int(found[1]), int(found[2]), int(found[3] or 15)) if found else None
