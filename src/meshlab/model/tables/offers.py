"""Read the servers that can be rented, from the spec and from CSV files."""

import re
from functools import lru_cache
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from meshlab.base.parsing import cells
from meshlab.base.parsing.table import CsvTable, TableRow, raise_problems
from meshlab.model.components import Site
from meshlab.model.components.offers import Offer
from meshlab.model.hints import suggest_or
from meshlab.model.spec.schemas.offers import OfferSpec, split_disks
from meshlab.model.tables.loading import list_table_entries, load_table
from meshlab.model.tables.validation import COLUMNS, REQUIRED_COLUMNS
from meshlab.model.topology import Topology, get_stated_components

_USD_PATTERN = re.compile(r"(us)?(\$|usd)?")
_PER_MONTH_PATTERN = re.compile(r"(/|per|a)(mo|month)$")
_PRICE_COLUMNS = ("monthly-cost", "setup-cost", "purchase-cost")
_TIME_UNITS = {"minute": "m", "min": "m", "hour": "h", "day": "d", "week": "w"}


def load_offers(topology: Topology) -> tuple[Offer, ...]:
    """Return the stated offers in order.

    Raises
    ------
    InputError
        A file is unreadable, or a row is invalid.
    """
    sites = tuple(site.name for site in get_stated_components(topology, Site))
    offers: list[Offer] = []
    for entry in list_table_entries(topology, "offers"):
        if isinstance(entry, Path):
            offers += _parse_offers(load_table(entry, "offers"), sites)
        elif isinstance(entry, Offer):
            offers.append(entry)
    return tuple(offers)


@lru_cache
def _parse_offers(table: CsvTable, sites: tuple[str, ...]) -> tuple[Offer, ...]:
    offers = []
    problems = []
    lines: dict[tuple[str, str], int] = {}
    for row in table.rows:
        try:
            offer = _parse_offer(table, row, sites)
        except ValueError as error:
            problems.append(table.problem(row, str(error)))
            continue
        offers.append(offer)
        first_line = min(lines.setdefault((offer.name, site), row.line) for site in offer.sites or ("",))
        if first_line != row.line:
            problems.append(table.problem(row, f"{offer.name!r} is also on line {first_line}; rename one"))
    raise_problems(problems)
    return tuple(offers)


def _parse_offer(table: CsvTable, row: TableRow, sites: tuple[str, ...]) -> Offer:
    """Rewrite a row in the spec's notation, so that it gets the same checks as an offer in the spec."""
    entry = {}
    for column in COLUMNS["offers"]:
        if row[column].lower() in cells.MISSING:
            if column in REQUIRED_COLUMNS["offers"]:
                raise ValueError(f"`{column}` is empty; give it a value")
            continue
        try:
            entry[column] = _parse_cell(table, column, row[column], sites)
        except ValueError as error:
            raise ValueError(f"`{column}`: {error}") from None
    entry.pop("currency", None)
    try:
        return OfferSpec.model_validate(entry).to_offer()
    except ValidationError as error:
        first = error.errors()[0]
        raise ValueError(f"`{first['loc'][0]}`: {first['msg'].removeprefix('Value error, ')}") from None


def _parse_cell(table: CsvTable, column: str, text: str, sites: tuple[str, ...]) -> Any:
    decimal = _find_price_mark(table) if column in _PRICE_COLUMNS else table.decimal

    def parse_quantity(cell: str) -> tuple[float, str]:
        number, unit = cells.parse_amount(cell, decimal)
        return number, unit or table.units.get(column, "")

    def parse_size(cell: str) -> str:
        number, unit = parse_quantity(re.sub(r"(?i)\s*nvme$", "", cell))
        scale = cells.parse_size_unit(unit)
        if scale is None:
            raise ValueError(f"{cell[:60]!r} is not a size; write it like 384GiB or 7.68TB")
        return f"{number * scale:.0f}B"

    match column:
        case "name":
            return _parse_name(text)
        case "sites":
            return [_find_site(name, sites) for name in re.findall(r"[^\s,;|/\[\]'\"]+", text)]
        case "cores":
            return cells.parse_number_cell(text, table.decimal)
        case "memory":
            return parse_size(text)
        case "storage":
            return [parse_size(size) for size in split_disks(text)]
        case "currency":
            return require_usd(text)
        case "monthly-cost" | "setup-cost" | "purchase-cost":
            amount, unit = parse_quantity(text)
            require_usd(unit)
            return amount
        case _:
            number, unit = parse_quantity(text)
            return f"{number:g}{_TIME_UNITS.get(unit.lower().removesuffix('s'), unit)}"


def _parse_name(text: str) -> str:
    name = "-".join(text.split())
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]*", name):
        raise ValueError("use only ASCII letters, digits, spaces, dots and dashes")
    return name


def _find_price_mark(table: CsvTable) -> str:
    """Return the decimal mark of the prices. A spreadsheet writes them in its locale, but leaves 3.84TB as typed."""
    prices = (row[column] for row in table.rows for column in _PRICE_COLUMNS)
    return cells.detect_decimal_mark(prices) or ("" if table.separator == ";" else table.decimal)


def require_usd(unit: str) -> None:
    """Raise `ValueError` unless a unit is empty, USD, or USD per month."""
    currency = _PER_MONTH_PATTERN.sub("", "".join(unit.lower().split()))
    if not _USD_PATTERN.fullmatch(currency):
        raise ValueError(f"{unit[:60]!r} is not supported; convert the price to USD, and a rent to one month")


def _find_site(name: str, sites: tuple[str, ...]) -> str:
    for site in (name, *sites):
        if site in sites and site.lower() == name.lower():
            return site
    hint = suggest_or(name, sites, "add it to `sites` with `candidate: true`")
    raise ValueError(f"unknown site {name[:60]!r}; {hint}")
