"""The public halts of a chain's main network. No design prevents one, so they are not the cluster's downtime."""

import csv
from dataclasses import dataclass
from datetime import date
from functools import cache

from meshlab.model.components import Workload
from meshlab.model.data_files import read_bundled_csv
from meshlab.model.profiles import MAIN_NETWORKS

_DAYS_PER_YEAR = 365.25


@dataclass(frozen=True)
class NetworkHalts:
    """The dates of the halts in a period of `years`, and their total duration."""

    dates: tuple[str, ...]
    hours: float
    years: float

    @property
    def minutes_per_year(self) -> float:
        return 60 * self.hours / self.years


@cache
def load_public_outages() -> tuple[tuple[dict[str, str], ...], float]:
    """Return the rows of ``data/outages.csv``, and the years that they cover."""
    rows = tuple(csv.DictReader(read_bundled_csv("outages.csv").splitlines()))
    since, until = (date.fromisoformat(row["date"]) for row in rows if not row["chain"])
    return rows, (until - since).days / _DAYS_PER_YEAR


def count_halts(chain: Workload) -> NetworkHalts | None:
    """Return the halts of a workload's network; None if the table does not cover that network."""
    rows, years = load_public_outages()
    if chain.chain_network not in MAIN_NETWORKS or not any(row["chain"] == chain.role for row in rows):
        return None
    halts = [row for row in rows if (row["chain"], row["kind"]) == (chain.role, "halt")]
    return NetworkHalts(tuple(row["date"] for row in halts), sum(float(row["hours"]) for row in halts), years)
