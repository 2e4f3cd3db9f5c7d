"""Attach series to a topology as measurements, and remember the design that they describe.

A measurement means something only beside the design that ran when it was taken. A volume that has been enlarged since
no longer has its measured capacity, and a renamed workload has its old name in the series.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, date, datetime
from pathlib import Path

from meshlab.base.parsing.table import CsvTable
from meshlab.capacity.progress import Progress
from meshlab.capacity.usage.measure import measure
from meshlab.capacity.usage.rates import RATES_TABLE, read_rates
from meshlab.capacity.usage.sample import SAMPLE_USAGE_FILE, SAMPLE_USAGE_NOTE
from meshlab.capacity.usage.series import Usage
from meshlab.model import Topology
from meshlab.model.inputs import Inputs, Measurement
from meshlab.model.tables.loading import WorkloadRowKey, get_validated_rows, load_user_tables


@dataclass(frozen=True, eq=False)
class UsageBatch:
    """Series that were read together, and the `inputs` that they give for `design`.

    `files` has the absolute path of each `Series.file` that was used whole. `renamed` maps names in `design` to the
    current ones.
    """

    usage: Usage
    design: Topology
    inputs: Inputs
    files: Mapping[str, Path] = field(default_factory=dict)
    renamed: Mapping[str, str] = field(default_factory=dict)

    @property
    def last_day(self) -> date:
        """The day of the newest sample."""
        return find_last_day(self.usage)

    @property
    def keys(self) -> set[tuple[str, ...]]:
        """What the batch measures. A later batch overrides it key by key."""
        inputs = _rename_subjects(self.inputs, self.renamed)
        rates = {(row["workload"], row["quantity"]) for _, table in inputs.tables for row in table.rows}
        rates |= {(outcome.subject, outcome.quantity) for outcome in inputs.outcomes}
        return {*rates, *(measurement.key for measurement in inputs.measurements)}


def find_last_day(usage: Usage) -> date:
    """Return the day of the newest sample, in UTC."""
    last_time = max((series.times.max(initial=0.0) for series in usage.series), default=0.0)
    return datetime.fromtimestamp(last_time, UTC).date()


def measure_batch(design: Topology, usage: Usage, progress: Progress | None = None) -> UsageBatch:
    """Match series to the components of a design."""
    series, rates = read_rates(design, usage.series)
    measurements, unused_series_notes = measure(design, series, progress)
    notes = (*usage.notes, *unused_series_notes, *rates.notes)
    if not measurements and SAMPLE_USAGE_NOTE in notes:  # the starter's applications were replaced
        notes = (f"{SAMPLE_USAGE_FILE} matches nothing in the spec and is not used; supply your own usage",)
    measurements = tuple(item for item in measurements if not _is_replaced_sample(design, item))
    return UsageBatch(usage, design, replace(rates, measurements=measurements, notes=notes))


def _is_replaced_sample(design: Topology, measurement: Measurement) -> bool:
    """Return whether this is the synthetic sample of a volume whose size or growth the user has stated."""
    if not measurement.is_synthetic or measurement.resource != "storage":
        return False
    tables = load_user_tables(design, "growth")
    keys = (WorkloadRowKey(*key) for table in tables for key in get_validated_rows(table, "growth"))
    return any(key.workload == measurement.subject and key.quantity in ("size", "growth") for key in keys)


def add_batch[T: Topology](topology: T, batch: UsageBatch) -> T:
    """Return the topology with a batch's measurements, which override those that it has."""
    old, new = topology.inputs, _rename_subjects(batch.inputs, batch.renamed)
    measurements = {measurement.key: measurement for measurement in (*old.measurements, *new.measurements)}
    inputs = replace(
        old,
        tables=(*old.tables, *new.tables),
        measurements=tuple(measurements.values()),
        rates=tuple({rate.key: rate for rate in (*old.rates, *new.rates)}.values()),
        outcomes=tuple(
            {(item.subject, item.quantity): item for item in (*old.outcomes, *new.outcomes)}.values()
        ),
        notes=tuple(dict.fromkeys((*old.notes, *new.notes))),
        batches=(*old.batches, batch),
    )
    return replace(topology, inputs=inputs)


def without_usage[T: Topology](topology: T) -> T:
    """Return the topology without anything that was derived from series."""
    tables = tuple((kind, table) for kind, table in topology.inputs.tables if table.file != RATES_TABLE)
    inputs = replace(
        topology.inputs, tables=tables, measurements=(), rates=(), outcomes=(), notes=(), batches=()
    )
    return replace(topology, inputs=inputs)


def follow_rename(inputs: Inputs, old: str, new: str) -> Inputs:
    """Return the inputs after a component was renamed."""
    batches = []
    for batch in inputs.batches:
        original = next((name for name, current in batch.renamed.items() if current == old), old)
        was_measured = original in batch.design and batch.renamed.get(original, old) == old
        batches.append(replace(batch, renamed={**batch.renamed, original: new}) if was_measured else batch)
    return replace(_rename_subjects(inputs, {old: new}), batches=tuple(batches))


def _rename_subjects(inputs: Inputs, names: Mapping[str, str]) -> Inputs:
    if not names:
        return inputs

    def rename(name: str) -> str:
        return names.get(name, name)

    measurements = tuple(
        replace(m, subject=rename(m.subject), spec_machines=frozenset(map(rename, m.spec_machines)))
        for m in inputs.measurements
    )
    tables = tuple(
        (kind, _rename_rows(table, names) if table.file == RATES_TABLE else table)
        for kind, table in inputs.tables
    )
    rates = tuple(replace(rate, subject=rename(rate.subject)) for rate in inputs.rates)
    outcomes = tuple(
        replace(outcome, subject=rename(outcome.subject), machines=tuple(map(rename, outcome.machines)))
        for outcome in inputs.outcomes
    )
    return replace(inputs, measurements=measurements, tables=tables, rates=rates, outcomes=outcomes)


def _rename_rows(table: CsvTable, names: Mapping[str, str]) -> CsvTable:
    rows = (
        replace(row, cells={**row.cells, "workload": names.get(row["workload"], row["workload"])})
        for row in table.rows
    )
    return replace(table, rows=tuple(rows))
