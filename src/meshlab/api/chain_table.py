"""The chains of a design as a table, for every result that has one."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from meshlab.api.result import Columns, tabulate_items

if TYPE_CHECKING:
    import pandas as pd

    from meshlab.capacity.chains import ChainSummary


def tabulate_chains(chains: Sequence[ChainSummary]) -> pd.DataFrame:
    """Return the frame that `Chains.to_frame` describes."""
    columns: Columns = {
        "workload": (str, lambda row: row.workload.name),
        "replicas": (int, lambda row: row.replicas),
        "load_after_loss": (float, lambda row: row.load_after_loss),
        "runs_out": ("datetime64[s]", lambda row: row.limit and row.limit.date),
        "downtime_min_per_year": (float, lambda row: row.downtime_min_per_year),
        "usd_per_month": (float, lambda row: row.usd_per_month),
        "limited_by": (str, lambda row: row.limit_name),
        "usd_per_million_requests": (float, lambda row: row.usd_per_million_requests),
        "survives": (str, lambda row: None if row.survives is None else str(row.survives)),
    }
    frame = tabulate_items(chains, columns)
    if not all(row.is_main for row in chains):
        frame["service"] = [row.service for row in chains]
    if any(row.upgraded_downtime_min_per_year is not None for row in chains):
        frame["upgraded_downtime_min_per_year"] = [
            row.upgraded_downtime_min_per_year or row.downtime_min_per_year for row in chains
        ]
    return frame
