"""Attach the user's tables and measurements to a topology, and report what was not used."""

from __future__ import annotations

import os
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, date, datetime
from itertools import groupby, islice
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.messages.suggestions import suggest_names
from meshlab.base.parsing import read_text
from meshlab.base.parsing.table import CsvTable, parse_table, read_table, table_from_rows
from meshlab.capacity.progress import Progress
from meshlab.capacity.usage.readings import describe_lower_peaks
from meshlab.capacity.usage.sample import SAMPLE_USAGE_FILE, SAMPLE_USAGE_NOTE
from meshlab.capacity.usage.series import Usage, from_frame, read_series
from meshlab.model import Topology
from meshlab.model.components.settings import UsageFiles
from meshlab.model.hardware.instances import instance_type
from meshlab.model.spec import load
from meshlab.model.tables import loading as tables
from meshlab.model.tables.clients import RowSelector, build_row_selector
from meshlab.model.tables.invoices import parse_invoices
from meshlab.model.tables.loading import RangeRow, WorkloadRowKey
from meshlab.model.tables.validation import COLUMNS, REQUIRED_COLUMNS, is_exchange_rate
from meshlab.prometheus.client import Prometheus
from meshlab.prometheus.selector import parse_selector

if TYPE_CHECKING:
    import pandas as pd

    from meshlab.capacity.usage.batches import UsageBatch


type TableSource = str | os.PathLike[str] | pd.DataFrame | Sequence[dict[str, Any]]
type UsageSource = (
    str | os.PathLike[str] | pd.DataFrame | Usage | Sequence[str | os.PathLike[str] | pd.DataFrame]
)
DEFAULT_HISTORY_S = 30 * 86_400.0
_MAX_LISTED = 3
"""Notes of one kind are listed up to this number, and counted beyond it."""
_MAX_SPELL_CHECKED = 200


def with_inputs[T: Topology](
    topology: T,
    *,
    prices: TableSource | None = None,
    growth: TableSource | None = None,
    requirements: TableSource | None = None,
    invoices: TableSource | None = None,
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
    stated_tables = []
    for kind, source in (("prices", prices), ("growth", growth), ("requirements", requirements)):
        if _is_provided(source):
            table = _load_table(source, kind)
            tables.get_validated_rows(table, kind)
            stated_tables.append((kind, table))
    if _is_provided(invoices):
        table = _load_table(invoices, "invoices")
        parse_invoices(table)
        stated_tables.append(("invoices", table))
    if _is_provided(usage) or prometheus:
        from meshlab.capacity.usage.batches import add_batch, measure_batch, without_usage

        end = datetime.combine(day or date.max, datetime.max.time(), UTC).timestamp()
        loaded_usage = _read_usage(
            usage, prometheus, selector, end=min(end, time.time()), history=history, progress=progress
        )
        if _has_only_sample_file(topology):
            topology = without_usage(topology)
        batch = measure_batch(topology, loaded_usage, progress)
        is_auto_discovered = isinstance(usage, Usage) and not prometheus  # a cluster may have no metrics
        if not (batch.keys or is_auto_discovered or SAMPLE_USAGE_NOTE in loaded_usage.notes):
            raise InputError.single("usage", "\n".join(["no series could be used", *batch.inputs.notes[:10]]))
        topology = add_batch(topology, replace(batch, files={} if selector else _locate_files(usage)))
    elif selector:
        raise InputError.single("selector", "there are no series to select from", "add usage or prometheus")
    if not stated_tables:
        return topology
    # A table overrides the rates that were measured in the same call.
    return replace(
        topology, inputs=replace(topology.inputs, tables=(*topology.inputs.tables, *stated_tables))
    )


def with_spec_usage[T: Topology](topology: T) -> T:
    """Return the topology with the measurements that its spec names under ``usage``, unless it has read them.

    Plain file names are read together. Each entry with ``measured-on`` then overrides what precedes it.

    Raises
    ------
    InputError
        A file is missing or invalid.
    """
    entries = topology.tables.usage
    if not entries or topology.inputs.batches:
        return topology
    from meshlab.capacity.usage.batches import add_batch

    # Adjacent plain entries form one group, whose key is None.
    for measured_entry, group in groupby(entries, lambda entry: entry if entry.measured_on else None):
        files = tuple(dict.fromkeys(name for entry in group for name in entry.files))
        topology = add_batch(topology, _read_batch(topology, measured_entry or UsageFiles(files)))
    return topology


def _read_batch(topology: Topology, entry: UsageFiles) -> UsageBatch:
    """Read an entry's files. They describe the spec `measured_on`, unless they have samples after `until`."""
    from meshlab.capacity.usage.batches import find_last_day, measure_batch

    files = [_find_named_file(topology, name) for name in entry.files]
    usage = _read_usage(files, prometheus=None, selector="", end=0.0, history=0.0, progress=None)
    has_new_samples = entry.until and find_last_day(usage).isoformat() > entry.until
    if not entry.measured_on or has_new_samples:
        return replace(measure_batch(topology, usage), files=_locate_files(files))
    design = load(_find_named_file(topology, entry.measured_on))
    return replace(measure_batch(design, usage), files=_locate_files(files), renamed=dict(entry.renamed))


def _find_named_file(topology: Topology, name: str) -> Path:
    """Return the path of a file of ``usage``, or raise an error at the spec's line."""
    spec = Path(topology.origin)
    path = spec.parent / (Path(name).expanduser() if name.startswith("~/") else name)
    if os.path.lexists(path):
        return path
    lines = read_text(spec).splitlines() if spec.is_file() else []
    line = next((number for number, text in enumerate(lines, 1) if name in text.partition(" #")[0]), 0)
    # A URL is not quoted, because it may contain a password.
    problem = "must be a file, not a URL" if "://" in name else f"no such file: {name}"
    hint = "name a file relative to the spec, or remove the entry"
    raise InputError.single(topology.origin or "spec", f"usage: {problem}", hint, line)


def _has_only_sample_file(topology: Topology) -> bool:
    """Return whether all usage is the sample that the spec names, which the user's own then replaces."""
    names = {Path(series.file).name for batch in topology.inputs.batches for series in batch.usage.series}
    return bool(topology.tables.usage) and names == {SAMPLE_USAGE_FILE}


def _locate_files(usage: UsageSource | None) -> dict[str, Path]:
    sources = usage if isinstance(usage, (list, tuple)) else [usage]
    paths = (Path(source).expanduser() for source in sources if isinstance(source, (str, os.PathLike)))
    return {str(path): path.absolute() for path in paths}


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
    from meshlab.capacity.usage.prometheus import query_usage
    from meshlab.capacity.usage.selection import require_one_cluster, select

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
    from meshlab.capacity.usage.node_dashboard import from_node_dashboard

    for item in source if isinstance(source, (list, tuple)) else [source]:
        if isinstance(item, Usage):
            yield item
            continue
        if isinstance(item, (str, os.PathLike)):
            if str(item).lower().startswith(("http:", "https:")):  # not quoted: it may contain a password
                raise InputError.single("usage", "must be a file, not a URL", "use the prometheus option")
            usage = read_series(Path(item).expanduser())
        elif hasattr(item, "to_csv"):
            usage = from_frame(item)
        else:
            raise InputError.single("usage", f"must be files or DataFrames, got {type(item).__name__}")
        yield Usage(tuple(from_node_dashboard(usage.series)), usage.notes)


def describe_unused_entries(topology: Topology, kind: str, used_origins: set[str]) -> Iterator[str]:
    """Yield notes on the unknown columns and unused rows of the user's tables; a few per table at most.

    A row's origin is its ``file:line``. Built-in rows have none.
    """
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
        notes += describe_unused_entries(topology, name, _find_used_origins(topology, name, table))
    notes += _limit_notes(_describe_unpaired_rows(topology))
    return (*notes, *describe_lower_peaks(topology), *topology.inputs.notes)


def _find_used_origins(topology: Topology, kind: str, table: Mapping[WorkloadRowKey, RangeRow]) -> set[str]:
    """Return the origins of the rows that apply to a workload, to etcd or to a machine."""
    quantities = {key.quantity for key, row in table.items() if row.origin}
    if not quantities:
        return set()
    lookups = [(build_row_selector(workload, topology), quantities) for workload in topology.all_workloads]
    lookups.append((RowSelector("etcd"), quantities & {"size", "growth", "iops", "throughput"}))
    if kind == "growth":
        for machine in topology.machines:
            lookups.append((RowSelector(machine.name), quantities & {"size", "growth"}))
    else:
        for role in {machine.role for machine in topology.machines}:
            lookups.append((RowSelector(f"talos/{role}"), quantities))
    origins: set[str] = set()
    for selector, lookup_quantities in lookups:
        for quantity in lookup_quantities:
            origins.update(row.origin for _, row in selector.select_rows(table, quantity))
    return origins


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
                _, first_row = rows[0]
                yield f"{first_row.origin}: {selector.name} needs a `{paired_quantity}` row too for a forecast"


def _limit_notes(similar_notes: Iterable[str]) -> list[str]:
    """Return the first few notes. The last one counts the rest."""
    notes = list(similar_notes)
    if len(notes) <= _MAX_LISTED:
        return notes
    *first_notes, last_note = notes[:_MAX_LISTED]
    return [*first_notes, f"{last_note} (and {len(notes) - _MAX_LISTED:,} more like this)"]
