"""Attach the user's tables and measurements to a topology, and report what was not used."""

from __future__ import annotations

import os
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, date, datetime
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

from meshlab.model import Topology
from meshlab.model.errors import InputError
from meshlab.model.hardware.instances import instance_type
from meshlab.model.messages.sanitize import join_truncated
from meshlab.model.messages.suggestions import suggest_names
from meshlab.model.parsing.table import CsvTable, parse_table, read_table, table_from_rows
from meshlab.model.tables import loading as tables
from meshlab.model.tables.clients import RowSelector, build_row_selector
from meshlab.model.tables.validation import COLUMNS, REQUIRED_COLUMNS, is_exchange_rate
from meshlab.planning.progress import Progress
from meshlab.planning.usage.sample import SAMPLE_USAGE_FILE, SAMPLE_USAGE_NOTE

if TYPE_CHECKING:
    import pandas as pd

    from meshlab.planning.usage.series import Usage
    from meshlab.prometheus.client import Prometheus

TableSource: TypeAlias = "str | os.PathLike[str] | pd.DataFrame | Sequence[dict[str, Any]]"
UsageSource: TypeAlias = (
    "str | os.PathLike[str] | pd.DataFrame | Usage | Sequence[str | os.PathLike[str] | pd.DataFrame]"
)
T = TypeVar("T", bound=Topology)
DEFAULT_HISTORY_S = 30 * 86_400.0
_MAX_LISTED = 3
"""Notes of one kind are listed up to this number, and counted beyond it."""
_MAX_SPELL_CHECKED = 200


def with_inputs(
    topology: T,
    *,
    prices: TableSource | None = None,
    growth: TableSource | None = None,
    requirements: TableSource | None = None,
    usage: UsageSource | None = None,
    prometheus: str | Prometheus | None = None,
    selector: str = "",
    history: float = DEFAULT_HISTORY_S,
    day: date | None = None,
    progress: Progress | None = None,
) -> T:
    """Return the topology with tables and measurements that every analysis then uses.

    Prometheus is queried for the `history` seconds up to the end of `day` (default: now). `selector` chooses
    one cluster's series, in files and on the server.

    Raises
    ------
    InputError
        A table or series is invalid, no series matches the spec, or the series come from several clusters.
    LiveError
        Prometheus cannot be queried.
    """
    inputs = topology.inputs
    for kind, source in (("prices", prices), ("growth", growth), ("requirements", requirements)):
        if _is_provided(source):
            table = _load_table(source, kind)
            tables.get_validated_rows(table, kind)
            inputs = replace(inputs, tables=(*inputs.tables, (kind, table)))
    stated_tables = inputs.tables[len(topology.inputs.tables) :]
    if _is_provided(usage) or prometheus:
        from meshlab.planning.usage.measure import measure
        from meshlab.planning.usage.rates import read_rates
        from meshlab.planning.usage.series import Usage

        end = datetime.combine(day or date.max, datetime.max.time(), UTC).timestamp()
        loaded_usage = _read_usage(usage, prometheus, selector, min(end, time.time()), history, progress)
        series, rates, rate_notes = read_rates(topology, loaded_usage.series)
        measurements, unused_series_notes = measure(topology, series, progress)
        notes = (*loaded_usage.notes, *unused_series_notes, *rate_notes)
        if rates:  # Only a table of the same call overrides them.
            inputs = replace(inputs, tables=(*topology.inputs.tables, ("growth", rates), *stated_tables))
        is_auto_discovered = (
            isinstance(usage, Usage) and not prometheus
        )  # a cluster may have no metrics at all
        if not measurements and SAMPLE_USAGE_NOTE in notes:  # the starter's applications were replaced
            notes = (
                f"{SAMPLE_USAGE_FILE} matches nothing in the spec and is not used; supply your own usage",
            )
        elif not (measurements or rates or is_auto_discovered):
            raise InputError.single("usage", "\n".join(["no series could be used", *notes[:10]]))
        measurements_by_key = {
            (measurement.subject, measurement.resource, measurement.part, measurement.claim): measurement
            for measurement in (*inputs.measurements, *measurements)
        }
        inputs = replace(
            inputs, measurements=tuple(measurements_by_key.values()), notes=(*inputs.notes, *notes)
        )
    elif selector:
        raise InputError.single("selector", "there are no series to select from", "add usage or prometheus")
    return topology if inputs is topology.inputs else replace(topology, inputs=inputs)


def _is_provided(source: object) -> bool:
    return bool(source) if isinstance(source, (str, list, tuple)) else source is not None


def _load_table(source: Any, kind: str) -> CsvTable:
    layout = (COLUMNS[kind], REQUIRED_COLUMNS[kind])
    if isinstance(source, (str, os.PathLike)):
        return read_table(Path(source).expanduser(), *layout)
    if hasattr(source, "to_csv"):
        return parse_table(source.to_csv(index=any(source.index.names)), kind, *layout)
    if isinstance(source, (list, tuple)) and all(isinstance(row, dict) for row in source):
        rows = ({str(key): str(cell) for key, cell in row.items() if cell is not None} for row in source)
        return table_from_rows(f"`{kind}` row", enumerate(rows, 1), *layout)
    raise InputError.single(
        kind, f"must be a CSV file, a DataFrame or a list of dicts, got {type(source).__name__}"
    )


def _read_usage(
    usage: UsageSource | None,
    prometheus: str | Prometheus | None,
    selector: str,
    end: float,
    history: float,
    progress: Progress | None,
) -> Usage:
    from meshlab.planning.usage.prometheus import query_usage
    from meshlab.planning.usage.selection import require_one_cluster, select
    from meshlab.planning.usage.series import Usage
    from meshlab.prometheus.client import Prometheus
    from meshlab.prometheus.selector import parse_selector

    sources = list(_load_usage_sources(usage)) if _is_provided(usage) else []
    series = select(
        [time_series for source in sources for time_series in source.series], parse_selector(selector)
    )
    notes = [note for source in sources for note in source.notes]
    if any(Path(time_series.file).name == SAMPLE_USAGE_FILE for time_series in series):
        notes.append(SAMPLE_USAGE_NOTE)
    if prometheus:
        queried_usage = query_usage(
            Prometheus.coerce(prometheus).with_selector(selector), end, history, progress
        )
        series += queried_usage.series
        notes += queried_usage.notes
    require_one_cluster(series)
    return Usage(tuple(series), tuple(dict.fromkeys(notes)))


def _load_usage_sources(source: Any) -> Iterator[Usage]:
    from meshlab.planning.usage.node_dashboard import from_node_dashboard
    from meshlab.planning.usage.series import Usage, from_frame, read_series

    for item in source if isinstance(source, (list, tuple)) else [source]:
        if isinstance(item, Usage):
            yield item
        elif isinstance(item, (str, os.PathLike)):
            if str(item).lower().startswith(("http:", "https:")):  # not quoted: it may contain a password
                raise InputError.single("usage", "must be a file, not a URL", "use the prometheus option")
            loaded_usage = read_series(Path(item).expanduser())
            yield Usage(tuple(from_node_dashboard(loaded_usage.series)), loaded_usage.notes)
        elif hasattr(item, "to_csv"):
            yield Usage(tuple(from_node_dashboard(from_frame(item))))
        else:
            raise InputError.single("usage", f"must be files or DataFrames, got {type(item).__name__}")


def describe_unused_entries(topology: Topology, kind: str, used_origins: set[str]) -> Iterator[str]:
    """Yield notes on the unknown columns and unused rows of the user's tables; a few per table at most."""
    for table in tables.load_user_tables(topology, kind):
        if columns := [repr(column) for column in table.columns if column not in COLUMNS[kind]]:
            noun = "column" if len(columns) == 1 else "columns"
            yield f"{table.file}:{table.header_line}: unused {noun} {join_truncated(columns, _MAX_LISTED)}"
        yield from _describe_unused_rows(topology, table, kind, used_origins)


def _describe_unused_rows(
    topology: Topology, table: CsvTable, kind: str, used_origins: set[str]
) -> Iterator[str]:
    """Yield the first few probable misspellings, then the other unused rows or, if there are many, their count."""
    rows = tables.get_validated_rows(table, kind)
    unused_rows = {
        row.origin: name
        for (name, *_), row in rows.items()
        if row.origin not in used_origins and not is_exchange_rate(name)
    }
    if not unused_rows:
        return
    spec_names = {component.name for component in topology}
    spec_names |= {machine.instance_type for machine in topology.machines}
    names_without_row = sorted(spec_names - {name for name, *_ in rows})
    # A price list has many similar names, such as m6i.large and m6i.xlarge, which are not misspellings.
    valid_names = spec_names | {key.split()[0] for key in tables.load_prices()}
    misspellings = (
        (origin, suggestion)
        for origin, name in islice(unused_rows.items(), _MAX_SPELL_CHECKED)
        if name not in valid_names and instance_type(name) is None
        for suggestion in suggest_names(name, names_without_row)
    )
    for origin, suggestion in dict(islice(misspellings, _MAX_LISTED)).items():
        yield f"{origin}: unused row {unused_rows.pop(origin)!r}; did you mean {suggestion!r}?"
    if len(unused_rows) <= _MAX_LISTED:
        for origin, name in unused_rows.items():
            yield f"{origin}: unused row {name!r}; it is overridden or applies to nothing in the spec"
        return
    examples = (f"{name!r} (line {origin.rpartition(':')[2]})" for origin, name in unused_rows.items())
    yield (
        f"{table.file}: {len(unused_rows):,} of {len(rows):,} rows are overridden or apply to nothing in the spec: "
        f"{join_truncated(examples, _MAX_LISTED)}"
    )


def describe_unused_inputs(topology: Topology) -> tuple[str, ...]:
    """Return notes on unused growth rows, requirement rows and series."""
    notes: list[str] = []
    for name, table in (
        ("growth", tables.load_growth_table(topology)),
        ("requirements", tables.load_requirements_table(topology)),
    ):
        quantities = {key.quantity for key, row in table.items() if row.origin}
        lookups = [
            (build_row_selector(workload, topology), quantities)
            for workload in topology.all_workloads
            if quantities
        ]
        lookups.append((RowSelector("etcd"), quantities & {"size", "growth", "iops", "throughput"}))
        if name == "growth":
            lookups += [
                (RowSelector(machine.name), quantities & {"size", "growth"}) for machine in topology.machines
            ]
        else:
            lookups += [
                (RowSelector(f"talos/{role}"), quantities)
                for role in {machine.role for machine in topology.machines}
            ]
        used_origins = {
            row.origin
            for selector, lookup_quantities in lookups
            for quantity in lookup_quantities
            for _, row in selector.select_rows(table, quantity)
        }
        notes += describe_unused_entries(topology, name, used_origins)
    return (*notes, *_limit_notes(_describe_unpaired_rows(topology)), *topology.inputs.notes)


def _describe_unpaired_rows(topology: Topology) -> Iterator[str]:
    """Yield a note for each application that has a size but no growth row, or the reverse."""
    table = tables.load_growth_table(topology)
    measured_components = {measurement.subject for measurement in topology.inputs.measurements}
    for workload in topology.applications:
        if workload.name in measured_components:
            continue
        selector = build_row_selector(workload, topology)
        for quantity, paired_quantity in (("growth", "size"), ("size", "growth")):
            rows = selector.select_rows(table, quantity)
            if rows and not selector.select_rows(table, paired_quantity):
                yield f"{rows[0][1].origin}: {selector.name} needs a `{paired_quantity}` row too for a forecast"


def _limit_notes(similar_notes: Iterable[str]) -> list[str]:
    """Return the first few notes. The last one counts the rest."""
    notes = list(similar_notes)
    if len(notes) <= _MAX_LISTED:
        return notes
    *first_notes, last_note = notes[:_MAX_LISTED]
    return [*first_notes, f"{last_note} (and {len(notes) - _MAX_LISTED:,} more like this)"]
