"""Validate the rows of price, growth and requirement tables, and convert their units."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import date
from fnmatch import fnmatchcase
from pathlib import Path

from meshlab.base.parsing import cells
from meshlab.base.parsing.table import Columns, CsvTable, TableRow, normalize_column_name, raise_problems
from meshlab.base.units import UNITS
from meshlab.model.hints import suggest_or


@dataclass(frozen=True)
class RangeRow:
    """A figure with its range, unit, source and date. `origin` is ``file:line`` for a row that the user supplied.

    `checked` is the date of a price, as `parse_checked` returns it.
    """

    low: float
    mid: float
    high: float
    unit: str
    source: str
    day: date | None = None
    origin: str = ""
    checked: str = ""


UNIT_SCALE = {
    "TB": 1e12,
    "GB": 1e9,
    "GiB": 2.0**30,
    "GB/day": 1e9,
    "MB/s": 1e6,
    "MiB/s": 2.0**20,
    "Mbps": 1e6,
    "Gbps": 1e9,
    "IOPS": 1.0,
    "cores": 1.0,
    "cores/day": 1.0,
    "pods/day": 1.0,
    "requests/s": 1.0,
    "/y": 1 / 365.25,
}
"""Factors from the units of validated rows to bytes, bits per second and counts; growth is per day."""
RELATIVE_GROWTH_UNIT = "/y"

_COMMON_COLUMNS: Columns = {"unit": ("units",), "date": ("as-of",), "source": ("note", "notes", "comment")}
_RANGE_COLUMNS: Columns = {"low": ("min",), "mid": ("value", "price", "cost", "amount"), "high": ("max",)}
_WORKLOAD_COLUMNS: Columns = {
    "workload": ("name", "application", "component"),
    "quantity": ("resource",),
    **dict.fromkeys(("client", "mode", "since"), ()),
}
# For each kind of table: column name -> other accepted headers.
COLUMNS: dict[str, Columns] = {
    "offers": {
        "name": ("offer", "plan", "model", "server"),
        "sites": ("site", "location", "locations"),
        "cores": ("cpu", "cpus", "vcpu", "vcpus", "threads"),
        "memory": ("ram",),
        "storage": ("disk", "disks", "nvme"),
        "network-rate": ("network", "port", "bandwidth"),
        "monthly-cost": ("price", "cost", "monthly", "monthly-price", "rent", "usd-per-month"),
        "setup-cost": ("setup", "setup-fee", "setup-price"),
        "purchase-cost": ("purchase", "purchase-price"),
        "delivery": ("delivery-time", "lead-time"),
        "currency": (),
    },
    "invoices": {
        "month": ("date", "period"),
        "item": ("name",),
        "usd": ("amount", "cost"),
        "currency": (),
    },
    "prices": {
        "item": ("name", "instance-type"),
        "region": (),
        "currency": (),
        **_RANGE_COLUMNS,
        **_COMMON_COLUMNS,
        "date": ("checked", "as-of"),
    },
    "growth": {**_WORKLOAD_COLUMNS, **_RANGE_COLUMNS, **_COMMON_COLUMNS},
    "requirements": {
        **_WORKLOAD_COLUMNS,
        "least": ("minimum", "min", "value"),
        "advised": ("recommended",),
        **_COMMON_COLUMNS,
    },
    # The last name of each column is the one in data/versions.csv.
    "forks": {
        "chain": ("role", "what"),
        "network": (),
        "fork": (),
        "date": ("time", "since"),
        "client": ("needs",),
        "minimum": ("min", "minimum-version", "lowest"),
        "confirmed": ("highest",),
        "source": _COMMON_COLUMNS["source"],
        "checked": (),
    },
    "versions": dict.fromkeys(("what", "version", "needs", "lowest", "highest", "source", "checked"), ()),
    # Its rows are then read as those of versions, forks or prices.
    "facts": dict.fromkeys(("what", "network", "fork", "item", "checked"), ()),
}
REQUIRED_COLUMNS = {
    "prices": ("item", "mid"),
    "growth": ("workload", "quantity", "mid"),
    "requirements": ("workload", "quantity"),
    "offers": ("name", "cores", "memory", "storage", "monthly-cost"),
    "invoices": ("month", "item", "usd"),
    "forks": ("chain", "network", "fork", "date", "client", "minimum"),
    "versions": ("what", "needs"),
    "facts": ("checked",),
}
# A row can be limited to one blockchain `client`, to its data retention `mode`, and to versions `since` a release.
_KEY_COLUMNS = ("workload", "quantity", "client", "mode", "since")
_SIZE_UNITS = ("GB", "GiB", "TB")
_UNITS_BY_QUANTITY: dict[str, dict[str, tuple[str, ...]]] = {
    "growth": {
        "size": _SIZE_UNITS,
        "growth": ("GB/day", RELATIVE_GROWTH_UNIT),
        "writes": ("GB/day",),
        "traffic": ("Mbps",),
        "traffic-growth": (RELATIVE_GROWTH_UNIT,),
        "requests": ("requests/s",),
        "requests-growth": (RELATIVE_GROWTH_UNIT,),
        "cores-growth": (RELATIVE_GROWTH_UNIT, "cores/day"),
        "memory-growth": (RELATIVE_GROWTH_UNIT, "GB/day"),
        "replicas-growth": (RELATIVE_GROWTH_UNIT, "pods/day"),
    },
    "requirements": {
        "cores": ("cores",),
        "memory": _SIZE_UNITS,
        "disk": _SIZE_UNITS,
        "iops": ("IOPS",),
        "throughput": ("MB/s", "MiB/s"),
        **dict.fromkeys(("bandwidth", "network"), ("Mbps", "Gbps")),
    },
}
_PRICE_UNITS = {
    "gp[23] io[12] st1 sc1 standard *-volume": "USD/GB-month",
    "*-iops": "USD/IOPS-month",
    "io2-provisioned": "IOPS",
    "gp3-throughput": "USD/MiBps-month",
    "inter-az inter-region egress nat-gb": "USD/GB",
    "kms-key hosted-zone backup-storage omni proxy uplink-* *-other": "USD/month",
    "server-life": "month",
    "lead-time-*": "day",
    "spot-share": "%",
    "server-power-*": "kW",
    "server-*-cores server-core tor-switch": "USD",
    "server-disk hosted-traffic": "USD/TB",
    "server-memory": "USD/GiB",
    "colocation": "USD/kW-month",
    "transit": "USD/Mbps-month",
    "remote-hands": "USD/server-month",
    "*": "USD/h",
}
"""The billing unit of each item, keyed by space-separated glob patterns."""
# Space-separated spellings -> (dimension, factor to its base unit). An empty dimension is a pure number.
_UNIT_SPELLINGS = {
    "s sec second": ("time", 1.0),
    "min minute": ("time", 60.0),
    "h hr hour": ("time", 3_600.0),
    "d day": ("time", 86_400.0),
    "w wk week": ("time", 604_800.0),
    "mo month": ("time", UNITS["duration"]["mo"]),
    "y yr year": ("time", UNITS["duration"]["y"]),
    "core cpu vcpu": ("cores", 1.0),
    "millicore": ("cores", 1e-3),
    "pod replica": ("pods", 1.0),
    "kw": ("power", 1.0),
    "watt": ("power", 1e-3),
    "usd": ("money", 1.0),
    "iops": ("iops", 1.0),
    "mibps": ("throughput", 1.0),
    "% percent": ("", 0.01),
    "1 server machine node piece": ("", 1.0),
}
_DIMENSION_AND_SCALE_BY_UNIT = {
    word: term for words, term in _UNIT_SPELLINGS.items() for word in words.split()
}
_DIMENSION_AND_SCALE_BY_UNIT |= {unit.lower(): ("bandwidth", scale) for unit, scale in UNITS["rate"].items()}
_CURRENCY_PATTERN = re.compile(
    "(?i)aud|brl|cad|chf|cny|czk|dkk|eur|gbp|hkd|inr|jpy|krw|nok|nzd|pln|sek|sgd|zar"
)
_SYMBOLS = {"$": "usd", "€": "eur", "£": "gbp", "bit/s": "bps"}


def validate_rows(table: CsvTable, kind: str, *, is_user_table: bool) -> dict[tuple[str, ...], RangeRow]:
    """Return the rows of a ``prices``, ``growth`` or ``requirements`` table by their key columns.

    Raises
    ------
    InputError
        Cells are invalid or rows repeat; each problem has its line.
    """
    rows_by_key: dict[tuple[str, ...], RangeRow] = {}
    problems = []
    exchange_rates: dict[str, float] = {}
    dayfirst = cells.detect_day_first(row["date"] for row in table.rows)
    # Read exchange rates first, because other prices are converted with them.
    for row in sorted(table.rows, key=lambda row: not is_exchange_rate(row["item"])):
        try:
            key, units = _parse_key(row, kind)
            if is_user_table and key in rows_by_key:
                raise ValueError(f"this row repeats {rows_by_key[key].origin}")
            low, mid, high, unit = _parse_amounts(table, row, kind, units, exchange_rates)
            origin = f"{table.file}:{row.line}" if is_user_table else ""
            day = parse_row_date(row["date"], dayfirst) if kind == "growth" else None
            checked = _read_price_date(row["date"], dayfirst) if kind == "prices" else ""
            source = format_row_source(row, Path(origin).name)
            rows_by_key[key] = RangeRow(low, mid, high, unit, source, day=day, origin=origin, checked=checked)
            if is_exchange_rate(row["item"]):
                exchange_rates[key[0]] = mid
        except ValueError as error:
            problems.append(table.problem(row, str(error)))
    raise_problems(problems)
    return rows_by_key


def is_exchange_rate(item: str) -> bool:
    """Return whether a price item is the code of a currency."""
    return bool(_CURRENCY_PATTERN.fullmatch(item))


def format_row_source(row: TableRow, origin: str = "") -> str:
    """Return a row's source and date. A user's row also names its file, and defaults to the tag [T] (user-stated)."""
    text = ", ".join(filter(None, (origin, row["source"])))
    if origin and not re.search(r"\[[SDREMT]\]", text):
        text += " [T]"
    return f"{text}, {row['date']}" if row["date"] else text


def parse_row_date(text: str, dayfirst: bool | None = None) -> date | None:
    """Return the date of a figure; None for an empty cell, a year or a version."""
    if text.lower() in cells.MISSING or re.fullmatch(r"\d{4}|v[\d.]+", text):
        return None
    return cells.parse_date_cell(text, dayfirst).date()


def parse_checked(text: str, dayfirst: bool | None = None) -> str:
    """Return the year, month or day on which a row was checked, in ISO form; empty for an empty cell.

    Examples
    --------
    >>> [parse_checked(text) for text in ("2026", "2026-08", "25.03.2026", "-")]
    ['2026', '2026-08', '2026-03-25', '']
    """
    if text.lower() in cells.MISSING:
        return ""
    if re.fullmatch(r"20\d\d(-(0[1-9]|1[0-2]))?", text):
        return text
    day = cells.parse_date_cell(text, dayfirst).date()
    if not 2000 <= day.year < 2100:
        raise ValueError(f"{text[:60]!r} is not a date; use YYYY-MM-DD")
    return day.isoformat()


def _read_price_date(text: str, dayfirst: bool | None) -> str:
    """A price table may have free text for a date, such as "last offer". Such a price has no date."""
    try:
        return parse_checked(text, dayfirst)
    except ValueError:
        return ""


def get_conversion_factor(
    unit: str, target: str, exchange_rates: Mapping[str, float] | None = None
) -> float | None:
    """Return the factor from one unit to another, or None if they measure different things.

    Examples
    --------
    >>> round(get_conversion_factor("TB per week", "GB/day"), 2), get_conversion_factor("GB", "USD/h")
    (142.86, None)
    """
    if unit == target:
        return 1.0
    if target == "USD/GB-month":  # storage is billed by the GiB, which price lists call GB
        unit = re.sub("(?i)gib?", "GB", unit)
    if (unit, target) == ("m", "cores"):
        unit = "millicore"
    elif (unit, target) == ("W", "kW"):
        unit = "watt"
    dimensions, scale = _parse_unit(unit, exchange_rates or {})
    target_dimensions, target_scale = _parse_unit(target, {})
    return scale / target_scale if dimensions == target_dimensions else None


def _parse_unit(unit: str, exchange_rates: Mapping[str, float]) -> tuple[list[tuple[str, int]], float]:
    """Return a unit's dimensions with their exponents, and its factor to base units."""
    text = re.sub(r"\bper\b", "/", re.sub(r"([MG])b/s", r"\1bps", unit).lower())
    for symbol, word in _SYMBOLS.items():
        text = text.replace(symbol, word)
    dimensions = []
    scale = 1.0
    for index, word in enumerate(re.split("[/-]", text)):
        name, factor = _parse_unit_word(word.strip(), exchange_rates)
        # Every word after the first is a divisor, as in USD/GB-month.
        power = -1 if index else 1
        if name:
            dimensions.append((name, power))
        scale *= factor**power
    return sorted(dimensions), scale


def _parse_unit_word(word: str, exchange_rates: Mapping[str, float]) -> tuple[str, float]:
    """Return the dimension and the factor of one word. An unknown word is a dimension of its own."""
    if is_exchange_rate(word) and word not in exchange_rates:
        raise ValueError(f"bills are in USD; add a row with the item {word.upper()} and its price in USD")
    for spelling in (word, word.removesuffix("s")):
        if spelling in _DIMENSION_AND_SCALE_BY_UNIT:
            return _DIMENSION_AND_SCALE_BY_UNIT[spelling]
    if size := cells.parse_size_unit(word):
        return "bytes", size
    if word in exchange_rates:
        return "money", exchange_rates[word]
    return word, 1.0


def _get_price_unit(item: str) -> str:
    if is_exchange_rate(item):
        return "USD"
    return next(
        unit
        for patterns, unit in _PRICE_UNITS.items()
        if any(fnmatchcase(item, pattern) for pattern in patterns.split())
    )


def _parse_key(row: TableRow, kind: str) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return a row's key and the units that its figure may have."""
    name_column = REQUIRED_COLUMNS[kind][0]
    name = normalize_column_name(row[name_column])
    if not name:
        raise ValueError(f"`{name_column}` is empty")
    if kind == "prices":
        region = normalize_column_name(row["region"])
        return (name, region), (_get_price_unit(name),)
    _, quantity, client, mode, since = (normalize_column_name(row[column]) for column in _KEY_COLUMNS)
    quantity = quantity.replace("cpu", "cores").removeprefix("storage-")
    units_by_quantity = _UNITS_BY_QUANTITY[kind]
    if quantity not in units_by_quantity:
        hint = suggest_or(quantity, units_by_quantity, f"use one of: {', '.join(units_by_quantity)}")
        raise ValueError(f"unknown quantity {row['quantity']!r}; {hint}")
    if not re.fullmatch(r"(v?\d+([.,]\d+)*)?", since):
        raise ValueError(f"`since` must be a version such as 1.37, got {since!r}")
    return (name, quantity, client, mode, since.lstrip("v").replace(",", ".")), units_by_quantity[quantity]


def _parse_amounts(
    table: CsvTable, row: TableRow, kind: str, units: tuple[str, ...], exchange_rates: Mapping[str, float]
) -> tuple[float, float, float, str]:
    """Return a row's low, mid and high values, converted to one of `units`, and that unit."""
    columns = ("least", "advised") if kind == "requirements" else ("mid", "low", "high")
    values: dict[str, float] = {}
    default_unit = row["unit"]
    headers = dict(zip(table.columns, table.headers, strict=True))
    for column in columns:
        if row[column].lower() in cells.MISSING:
            continue
        try:
            value, cell_unit = cells.parse_amount(row[column], table.decimal)
        except ValueError as error:
            raise ValueError(f"`{headers[column]}`: {error}") from None
        unit = _combine_units(
            cell_unit, row["unit"] or table.units.get(column, default_unit), row["currency"]
        )
        if not unit and units[0] in ("cores", "IOPS"):  # Counts need no unit.
            unit = units[0]
        target, factor = _find_conversion(unit, units, exchange_rates)
        if not factor:
            expected = " or ".join(units[:2])
            expected = expected.replace(RELATIVE_GROWTH_UNIT, "%/year").replace("USD/h", "USD/h or USD/month")
            problem = f"the unit {unit!r} does not apply here" if unit else f"`{headers[column]}` has no unit"
            raise ValueError(f"{problem}; use a unit such as {expected}")
        if not 0 <= value * factor < 1e15:
            raise ValueError(
                f"`{headers[column]}` is {'negative' if value < 0 else 'too large'}: {row[column]}"
            )
        values[column] = value * factor
        units = (target,)  # The other cells of the row are converted to the same unit.
        default_unit = default_unit or unit
    if kind == "requirements" and values:
        # `low` and `mid` hold the minimum, and `high` the recommended value. 0 means not given.
        return values.get("least", 0.0), values.get("least", 0.0), values.get("advised", 0.0), units[0]
    if "mid" not in values:
        raise ValueError("the row has no value")
    low, mid, high = (values.get(column, values["mid"]) for column in ("low", "mid", "high"))
    if not low <= mid <= high:
        raise ValueError("the values must be in the order low <= mid <= high")
    # A service life or an exchange rate cannot be zero.
    if not low and (units[0] == "month" or is_exchange_rate(row["item"])):
        raise ValueError(f"{row['item']} must be greater than 0")
    return low, mid, high, units[0]


def _find_conversion(
    unit: str, targets: tuple[str, ...], exchange_rates: Mapping[str, float]
) -> tuple[str, float]:
    """Return the target to convert a unit to, and the factor. The factor is 0 if no target measures the same thing."""
    if unit in targets:
        return unit, 1.0
    for target in targets:
        if factor := get_conversion_factor(unit, target, exchange_rates):
            return target, factor
    return "", 0.0


def _find_currencies(text: str) -> list[str]:
    """Return the codes of the currencies that a text names by sign or by code."""
    words = (_SYMBOLS.get(word, word) for word in re.findall("[$€£]|[a-z]+", text.lower()))
    return list(dict.fromkeys(word.upper() for word in words if word == "usd" or is_exchange_rate(word)))


def _combine_units(cell_unit: str, column_unit: str, currency: str) -> str:
    """Combine the unit in a cell (``$``, ``%``) with the unit and currency columns."""
    if len(currencies := _find_currencies(f"{cell_unit} {column_unit} {currency}")) > 1:
        raise ValueError(f"the row gives its price in both {' and '.join(currencies)}; keep one currency")
    if currency and not column_unit.lower().startswith(currency.lower()):
        column_unit = f"{currency}/{column_unit}"
    if not cell_unit or "/" in cell_unit or "/" not in column_unit:
        return cell_unit or column_unit
    _, _, divisor = column_unit.partition("/")
    return f"{cell_unit}/{divisor}"
