"""Access to bundled files for the profiles, which `meshlab.model.data_files` imports."""

import csv
from pathlib import Path

_PACKAGE = Path(__file__).parents[2]


def bundled_path(relative: str) -> Path | None:
    """Return a path inside the installed package or the checkout, or None if neither has it."""
    return next(
        (root / relative for root in (_PACKAGE, _PACKAGE.parents[1]) if (root / relative).exists()), None
    )


def read_bundled_rows(name: str) -> list[dict[str, str]]:
    """Return the rows of one file in ``data/``, without the chains' rows that it includes."""
    path = bundled_path(f"data/{name}")
    assert path is not None
    return list(csv.DictReader(path.read_text(encoding="utf-8-sig").splitlines()))


def list_chain_metrics(role: str, quantity: str) -> tuple[str, ...]:
    """Return the names in a blockchain's bundled `metrics.csv` that measure a quantity, such as ``height``."""
    rows = read_bundled_rows(f"chains/{role}/metrics.csv")
    return tuple(row["name"] for row in rows if row["quantity"] == quantity)


def read_chain_constant(role: str, name: str) -> float:
    """Return a constant of a blockchain's bundled ``parameters.csv``, such as ``block-time``."""
    rows = read_bundled_rows(f"chains/{role}/parameters.csv")
    value = next(row["value"] for row in rows if row["name"] == f"{role}.{name}")
    return float(value.removeprefix("constant"))
