"""The chains of a design as a table, for every result that has one."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from meshlab.api.result import build_frame

if TYPE_CHECKING:
    import pandas as pd

    from meshlab.capacity.chains import ChainSummary


def tabulate_chains(chains: Sequence[ChainSummary]) -> pd.DataFrame:
    """Return the frame that `Chains.to_frame` describes."""
    rows = (
        (
            row.workload.name,
            row.replicas,
            row.load_after_loss,
            row.limit and row.limit.date,
            row.downtime_min_per_year,
            row.usd_per_month,
            row.limit_name,
            row.usd_per_million_requests,
            None if row.survives is None else str(row.survives),
        )
        for row in chains
    )
    columns = {
        "workload": str,
        "replicas": int,
        "load_after_loss": float,
        "runs_out": "datetime64[s]",
        "downtime_min_per_year": float,
        "usd_per_month": float,
        "limited_by": str,
        "usd_per_million_requests": float,
        "survives": str,
    }
    frame = build_frame(rows, columns)
    if not all(row.is_main for row in chains):
        frame["service"] = [row.service for row in chains]
    if any(row.upgraded_downtime_min_per_year is not None for row in chains):
        frame["upgraded_downtime_min_per_year"] = [
            row.upgraded_downtime_min_per_year or row.downtime_min_per_year for row in chains
        ]
    return frame
