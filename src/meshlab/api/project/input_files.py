"""Turn the tables and measurements of `with_inputs` into spec keys, so that a saved project gives the same answers.

A "batch" is the usage series that one call added, with the design on which they were measured. `RATES_TABLE` is the
table of growth rates that meshlab derives from those series; it is never saved.
"""

from __future__ import annotations

import csv
import io
import itertools
import logging
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from meshlab.api import edits
from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.parsing.table import CsvTable
from meshlab.capacity.usage.batches import UsageBatch, add_batch, measure_batch, without_usage
from meshlab.capacity.usage.limits import find_component, get_effective_limit, list_measurements
from meshlab.capacity.usage.rates import RATES_TABLE
from meshlab.capacity.usage.sample import SAMPLE_USAGE_FILE, format_sample_usage
from meshlab.capacity.usage.selection import require_one_cluster
from meshlab.capacity.usage.series import Usage, format_series
from meshlab.model import InputError, Topology
from meshlab.model.components import Tables
from meshlab.model.spec import dump
from meshlab.model.tables.loading import get_validated_rows, load_user_tables

INPUTS_FOLDER = "inputs"
_LOG = logging.getLogger(__name__)


class InputFiles:
    """Names a design's inputs relative to `folder`. `contents` collects those that are not in a file yet."""

    def __init__(self, topology: Topology, folder: Path) -> None:
        self.contents: dict[Path, str] = {}
        self._topology = topology
        self._folder = folder

    def build_spec_keys(self) -> edits.Entry:
        """Return the top-level keys that differ from the design's own."""
        stated = edits.relocate_files(self._topology, self._folder)
        keys: edits.Entry = {}
        for kind, table in self._topology.inputs.tables:
            if table.file != RATES_TABLE:
                name = self._name_table(kind, table)
                earlier = keys.get(kind) or stated.get(kind) or []
                if isinstance(earlier, str):
                    earlier = [earlier]
                others = [item for item in earlier if item != name]
                keys[kind] = [*others, name] if others else name
        if batches := _drop_overridden(self._topology.inputs.batches):
            keys["usage"] = self._list_usage(batches)
            _warn_of_overridden_rates(self._topology)
        return keys

    def _name_table(self, kind: str, table: CsvTable) -> str:
        if table.file != kind and Path(table.file).is_file():  # a DataFrame has its kind as its name
            return edits.get_relative_name(Path(table.file), self._folder)
        text = io.StringIO()
        writer = csv.writer(text, delimiter=table.separator, lineterminator="\n")
        writer.writerow(table.headers)
        writer.writerows([row[column] for column in table.columns] for row in table.rows)
        return self._add_file(f"{kind}.csv", text.getvalue())

    def _list_usage(self, batches: Sequence[UsageBatch]) -> list[Any]:
        """Return plain file names if they give the same measurements, or else each batch with its design."""
        if _is_reproduced(self._topology, batches):
            return list(dict.fromkeys(name for batch in batches for name in self._name_series(batch)))
        return [
            {
                "files": self._name_series(batch),
                "measured-on": self._add_file("measured-cluster.yaml", self._format_design(batch.design)),
                "until": batch.last_day.isoformat(),
                "renamed": dict(batch.renamed),
            }
            for batch in batches
        ]

    def _format_design(self, design: Topology) -> str:
        text = dump(replace(design, tables=Tables()), compact=True)
        return f"# The design that the measurements describe. meshlab matches their series to it.\n{text}"

    def _name_series(self, batch: UsageBatch) -> list[str]:
        names = []
        for source in dict.fromkeys(series.file for series in batch.usage.series):
            if source in batch.files and batch.files[source].is_file():
                names.append(edits.get_relative_name(batch.files[source], self._folder))
            elif Path(source).name == SAMPLE_USAGE_FILE:  # only this name marks it as synthetic
                names.append(f"{INPUTS_FOLDER}/{SAMPLE_USAGE_FILE}")
                self.contents[self._folder / names[-1]] = format_sample_usage(batch.last_day)
            else:
                series = tuple(series for series in batch.usage.series if series.file == source)
                # The name of a Grafana export is its panel's title, which says what the series measure.
                stem = Path(source).stem if source.lower().endswith((".csv", ".json")) else "usage"
                names.append(self._add_file(f"{stem}.json", format_series(Usage(series, batch.usage.notes))))
        return names

    def _add_file(self, name: str, text: str) -> str:
        """Return a name for new content. No file is replaced, because another spec may use it."""
        first = self._folder / INPUTS_FOLDER / name
        numbered = (first.with_stem(f"{first.stem}-{number}") for number in itertools.count(2))
        file = next(file for file in itertools.chain([first], numbered) if self._can_hold(file, text))
        self.contents[file] = text
        return f"{INPUTS_FOLDER}/{file.name}"

    def _can_hold(self, file: Path, text: str) -> bool:
        if file in self.contents:
            return self.contents[file] == text
        return not file.exists() or (file.is_file() and file.read_bytes() == text.encode())


def describe_stranded_rows(before: Topology, after: Topology) -> str:
    """Name the rows of the user's tables that a rename has left with an old name; empty if there are none."""
    # A row that names a role applies to every workload with that role.
    kept_names = {component.name for component in after} | {workload.role for workload in after.all_workloads}
    old_names = {component.name for component in before} - kept_names
    if not old_names:
        return ""
    rows = []
    for kind in ("prices", "growth", "requirements"):
        for table in load_user_tables(after, kind):
            if table.file == RATES_TABLE:
                continue
            for (name, *_), row in get_validated_rows(table, kind).items():
                if name in old_names:
                    rows.append(f"{row.origin} ({name})")
    advice = "Rows outside the spec do not follow a rename, and no longer apply. Change the name in"
    return f"{advice} {join_truncated(rows, 5)}." if rows else ""


def _warn_of_overridden_rates(topology: Topology) -> None:
    """A spec cannot say that a growth row overrides a measured rate, as a later `with_inputs` can."""
    measured: set[tuple[str, str]] = set()
    for _, table in topology.inputs.tables:
        keys = {(row["workload"], row["quantity"]) for row in table.rows}
        if table.file == RATES_TABLE:
            measured |= keys
            continue
        for workload, quantity in sorted(keys & measured):
            message = (
                "In the saved project, the measured %s of %s will override your row. Remove one of the two."
            )
            _LOG.warning(message, quantity, workload)


def _drop_overridden(batches: Sequence[UsageBatch]) -> list[UsageBatch]:
    """Leave out empty batches, and those that later ones replace entirely, as when a cell is run again."""
    kept: list[UsageBatch] = []
    later_keys: set[tuple[str, ...]] = set()
    for batch in reversed(batches):
        keys = batch.keys
        is_overridden = keys and keys <= later_keys
        if batch.usage.series and not is_overridden:
            kept.insert(0, batch)
        later_keys |= keys
    return kept


def _is_reproduced(topology: Topology, batches: Sequence[UsageBatch]) -> bool:
    """Return whether reading all series at once, for the edited design, gives the measurements that it has."""
    series = [series for batch in batches for series in batch.usage.series]
    design = without_usage(topology)
    try:
        require_one_cluster(series)
        reloaded = add_batch(design, measure_batch(design, Usage(tuple(series))))
    except InputError:
        return False
    return _describe_usage(reloaded) == _describe_usage(topology)


def _describe_usage(topology: Topology) -> dict[tuple[str, ...], object]:
    """Return what the analyses take from the measurements."""
    facts: dict[tuple[str, ...], object] = {}
    current = {measurement.key for measurement in list_measurements(topology)}
    for item in topology.inputs.measurements:
        is_chain = getattr(find_component(topology, item.subject), "is_blockchain", False)
        # The load of nodes and chains is spread again when machines are added or removed.
        is_shared_load = item.resource != "storage" and (is_chain or item.subject in item.spec_machines)
        if is_shared_load or item.key in current:
            values = replace(item, limit=get_effective_limit(topology, item), stated_limit=0.0, source="")
            facts[item.key] = (values, item.spec_machines if is_shared_load else None)
    for _, table in topology.inputs.tables:
        if table.file == RATES_TABLE:
            facts |= {(row["workload"], row["quantity"]): row["mid"] for row in table.rows}
    return facts | {(outcome.subject, outcome.quantity): outcome for outcome in topology.inputs.outcomes}
