"""The design search options that `explore` and `report` share, and helpers that apply them."""

from __future__ import annotations

import time
from collections.abc import Sequence
from datetime import date
from typing import TYPE_CHECKING, Annotated, Any

import typer

from meshlab.commands.output import (
    errors_as_options,
    parse_duration_option,
    print_notice,
    progress_bar,
    update_status_line,
)

if TYPE_CHECKING:
    from meshlab.api.analysis.design_search import DesignSearch
    from meshlab.model import Topology

ALL_DIMENSIONS = "all"
"""As the only value of ``--vary``, selects the default set of applicable dimensions."""


def _parse_day(text: str) -> date | None:
    from meshlab.model.reference_date import parse_date_option

    return parse_date_option("--on", text)


Vary = Annotated[
    list[str] | None,
    typer.Option(
        "--vary",
        metavar="NAME=VALUES",
        help="`all`, or a dimension and its values (repeatable): workers=4,5,6; worker-size=1x,2x,m6i.2xlarge;"
        " masters=3,5; zones=1,3,regions; disk=gp3,io2;"
        " vault=masters,workers; chain-replicas=1,2; worker-memory=1x,1.5x,2x; spare-workers=0,1,2;"
        " uplink=1Gbps,10Gbps; tor=shared,own (top-of-rack switches)",
    ),
]
Horizon = Annotated[
    str, typer.Option("--horizon", help="no resource may run out within this period: 24mo, 3y")
]
ForecastPeriod = Annotated[str, typer.Option("--horizon", help="forecast period, such as 24mo or 3y")]
Budget = Annotated[float | None, typer.Option("--budget", min=0, help="maximum median cost in USD per month")]
MinAvailability = Annotated[
    list[str] | None,
    typer.Option("--min-availability", metavar="SERVICE=0.999", help="required availability (repeatable)"),
]
MaxLatency = Annotated[
    list[str] | None,
    typer.Option(
        "--max-latency",
        metavar="KIND=50ms",
        help="maximum p99 of a request type, a chain or a group of users (repeatable)",
    ),
]
ReferenceDate = Annotated[
    date | None,
    typer.Option("--on", metavar="DAY", parser=_parse_day, help="evaluate as of YYYY-MM-DD (default: today)"),
]
Service = Annotated[str, typer.Option("--service", help="compare designs by this service's downtime alone")]
Load = Annotated[
    float,
    typer.Option("--load", min=0, help="requests per second, for each request type separately (0: idle)"),
]


def parse_horizon(horizon: str) -> float:
    """Parse ``--horizon`` to seconds, raising `InputError` unless it is a positive duration."""
    from meshlab.model.reference_date import reject_mistyped_months

    reject_mistyped_months("--horizon", horizon)
    return parse_duration_option("--horizon", horizon, "for example 24mo, 3y, 90d")


def attach_inputs(topology: Topology, day: date | None, **inputs: Any) -> Topology:
    """Attach the tables and measurements that the command line names."""
    from meshlab.capacity.inputs import with_inputs

    with progress_bar("reading inputs") as progress:
        return with_inputs(topology, day=day, progress=progress, **inputs)


def run_search(
    topology: Topology,
    vary: Sequence[str] | None,
    day: date | None,
    *,
    log_progress: bool = True,
    **options: Any,
) -> DesignSearch:
    """Call `search_designs` with `options`, reporting progress on stderr at most once per second.

    Without `log_progress`, it only shows a status line on a terminal.
    """
    from meshlab.api.analysis.explore import search_designs

    show = print_notice if log_progress else update_status_line
    last_printed = time.perf_counter()

    def progress(done: int, count: int, name: str) -> None:
        nonlocal last_printed
        now = time.perf_counter()
        is_design = count > 1
        if done < count and (now - last_printed >= 1 or (is_design and done == 0)):
            last_printed = now
            show(f"{'design' if vary else 'step'} {done + 1} of {count}: {name}" if is_design else name)

    dimension_values = [] if not vary or list(vary) == [ALL_DIMENSIONS] else vary
    try:
        with errors_as_options():
            return search_designs(topology, dimension_values, day=day, progress=progress, **options)
    finally:
        update_status_line("")
