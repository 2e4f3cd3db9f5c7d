"""The inputs that a plan cites: rows of the tables in `data/`, parameters, and fields of the spec.

Each number of a plan has a basis: the key of the method that computed it, and the keys of the sources that it used.
A provenance is the text in which an analysis result repeats the sources of its inputs.
"""

import re
from collections.abc import Iterable, Mapping
from datetime import date
from functools import cached_property
from pathlib import PurePath

from meshlab.base.reporting.blocks import Basis
from meshlab.base.units import humanize_duration
from meshlab.capacity.examples import EXAMPLE_SOURCE, list_example_notes
from meshlab.capacity.forecast import list_workload_sizes
from meshlab.capacity.forecast.requirements import WorkloadSize
from meshlab.capacity.provenance import split_source
from meshlab.capacity.report.chapters.methods import INPUT_METHOD
from meshlab.capacity.report.document import Source
from meshlab.capacity.report.formatting import YEAR, quantity
from meshlab.model import Distribution, Topology
from meshlab.model.components import Reliability
from meshlab.model.tables import loading as tables
from meshlab.review import Finding
from meshlab.simulate.parameters import Parameters

_MAX_LISTED_VALUES = 6
_NO_SOURCE = "no source given"


class Sources:
    """Collects the sources of a plan. Each ``cite_*`` method records one or more sources and returns their keys.

    Parameters
    ----------
    design
        The name under which the spec is cited, usually its file name.
    day
        The date to which data sizes are projected (default: today).
    """

    def __init__(self, topology: Topology, design: str, day: date | None = None) -> None:
        self.topology = topology
        self.design = design
        self.cited: dict[str, Source] = {}
        self._day = day
        self._parameters = Parameters.for_topology(topology)
        growth_table = tables.load_growth_table(topology)
        self._tables: dict[str, Mapping[str, tables.RangeRow]] = {
            "growth.csv": {key.label: row for key, row in growth_table.items()},
            "needs.csv": {key.label: row for key, row in tables.load_requirements_table(topology).items()},
            "latency.csv": tables.load_latency_table(),
            "prices.csv": tables.load_prices(topology),
            "traffic.csv": tables.load_traffic_table(),
            "explore.csv": tables.load_exploration_table(),
        }
        names_with_rows = {key.workload.split("/")[0] for key in growth_table}
        self._row_names = {
            w.name: w.name if w.name in names_with_rows else w.role for w in topology.workloads
        }

    @cached_property
    def workload_sizes(self) -> tuple[WorkloadSize, ...]:
        """The minimum requirements of the workloads that have rows in the tables."""
        return tuple(list_workload_sizes(self.topology, self._day))

    def basis(self, method: str, *keys: str | None) -> Basis:
        """Return a basis with each of these sources once, skipping None."""
        return Basis(method, tuple(dict.fromkeys(key for key in keys if key)))

    def get_input_basis(self, key: str) -> Basis:
        """Return the basis of a number that is not computed, but repeats the source with this key."""
        return self.basis(INPUT_METHOD, key)

    def get_count_basis(self) -> Basis:
        """Return the basis of a number that only counts components of the spec."""
        return self.get_input_basis(
            self.cite_spec("components", f"{len(self.topology.components):,} components")
        )

    def get_finding_basis(self, finding: Finding) -> Basis:
        """Return the basis of a review finding, which cites its evidence."""
        place = f"{self.design}: {finding.rule}, {_join_values(finding.components, ', ')}"
        return self.basis("review", self._cite(place, "", finding.evidence))

    def cite_table(self, table: str) -> tuple[str, ...]:
        """Cite every row of a table."""
        return tuple(self._cite_row(table, name) for name in self._tables[table])

    def cite_matching_rows(
        self, table: str, provenance: str, subject: str = "", users: tuple[str, ...] | None = None
    ) -> tuple[str, ...]:
        """Cite the rows whose source appears in a result's `provenance`; with `users`, only rows of these workloads.

        Of several rows with the same source, those that share the most words with `subject` are cited.
        """
        names_by_source: dict[str, list[str]] = {}
        for name, row in self._tables[table].items():
            if not row.source or row.source not in provenance:
                continue
            if users is None or _get_row_workload(name) in users:
                names_by_source.setdefault(row.source, []).append(name)
        subject_words = _split_words(subject)
        keys = []
        for names in names_by_source.values():
            shared_words = {name: len(subject_words & _split_words(name)) for name in names}
            best_count = max(shared_words.values())
            keys += [self._cite_row(table, name) for name in names if shared_words[name] == best_count]
        return tuple(keys)

    def cite_workload_rows(
        self, workloads: tuple[str, ...], provenance: str, subject: str
    ) -> tuple[str, ...]:
        """Cite the requirement and growth rows of these workloads that a result's `provenance` names."""
        users = (*self.get_row_names(workloads), "*")
        return tuple(
            key
            for table in ("needs.csv", "growth.csv")
            for key in self.cite_matching_rows(table, provenance, subject, users)
        )

    def get_row_names(self, workloads: Iterable[str]) -> tuple[str, ...]:
        """Return the names of workloads in the tables, which list a chain node by its name or its role."""
        return tuple(dict.fromkeys(self._row_names.get(name, name) for name in workloads))

    def cite_parameter(self, name: str) -> str | None:
        """Cite a parameter, from the spec if it sets the value; None if there is no such parameter."""
        if name not in self._parameters:
            return None
        parameter = self._parameters[name]
        place = self.design if parameter.source.startswith("[T]") else "data/parameters.csv"
        value = quantity(parameter.low, parameter.value.quantile(0.5), parameter.high, parameter.unit)
        return self._cite(f"{place}: {name}", value, parameter.source)

    def cite_failure_rate(self, name: str) -> str | None:
        """Cite a component's failure rate and repair time; None if it has none."""
        component = self.topology[name]
        if component.reliability is None:
            return None
        source = component.reliability.source or component.source or _NO_SOURCE
        return self._cite(
            f"{self.design}: {name}, failures", _format_reliability(component.reliability), source
        )

    def cite_links(self) -> tuple[str, ...]:
        """Cite the latencies of all links."""
        delays = (
            (f"{link.a} to {link.b}", link.latency, link.latency.source or link.source)
            for link in self.topology.links
        )
        return self._cite_delays("one-way link latency", delays)

    def cite_disks(self, machines: Iterable[str]) -> tuple[str, ...]:
        """Cite the fsync latencies of these machines."""
        fsyncs = {name: self.topology.machine(name).fsync for name in machines}
        return self._cite_delays(
            "fsync latency", ((name, fsync, fsync.source) for name, fsync in fsyncs.items())
        )

    def cite_spec(self, field: str, value: str, source: str = "[T]") -> str:
        """Cite a value of the spec. The source tag [T] means that the user stated it."""
        return self._cite(f"{self.design}: {field}", value, source)

    def cite_examples(self, design: Topology) -> tuple[str, ...]:
        """Cite the invented inputs of a design."""
        return tuple(self._cite(note, "", EXAMPLE_SOURCE) for note in list_example_notes(design))

    def cite_setting(self, name: str, value: str) -> str:
        """Cite an option with which the plan was made."""
        return self._cite(f"plan setting: {name}", value, "chosen for this plan")

    def _cite_delays(self, label: str, delays: Iterable[tuple[str, Distribution, str]]) -> tuple[str, ...]:
        """Cite (name, delay, source) entries, with one citation for each source."""
        values_by_source: dict[str, list[str]] = {}
        for name, delay, source in delays:
            value = f"{name} {1000 * delay.quantile(0.5):.3g} ms"
            values_by_source.setdefault(source or _NO_SOURCE, []).append(value)
        keys = []
        for number, (source, values) in enumerate(values_by_source.items(), 1):
            field = label if number == 1 else f"{label} ({number})"
            keys.append(self.cite_spec(field, _join_values(values, "; "), source))
        return tuple(keys)

    def _cite_row(self, table: str, name: str) -> str:
        row = self._tables[table][name]
        value = quantity(row.low, row.mid, max(row.mid, row.high), row.unit)
        file = PurePath(row.origin).name if row.origin else f"data/{table}"
        return self._cite(f"{file}: {name}", value, row.source)

    def _cite(self, place: str, value: str, text: str) -> str:
        self.cited[place] = Source(place, value, text, split_source(text))
        return place


def _format_reliability(reliability: Reliability) -> str:
    value = f"{reliability.rate * YEAR:.3g} per year"
    if reliability.high > reliability.low:
        value += f" ({reliability.low * YEAR:.3g} to {reliability.high * YEAR:.3g})"
    return f"{value}, mean repair {humanize_duration(round(reliability.repair.mean))}"


def _join_values(values: Iterable[str], separator: str) -> str:
    items = list(values)
    if len(items) > _MAX_LISTED_VALUES:
        items[_MAX_LISTED_VALUES:] = [f"and {len(items) - _MAX_LISTED_VALUES} more"]
    return separator.join(items)


def _get_row_workload(row_name: str) -> str:
    """Return the workload of a growth or requirements row: ``solana`` for ``solana/ledger, size``."""
    return row_name.split(",")[0].split()[0].split("/")[0]


def _split_words(text: str) -> set[str]:
    return set(re.findall(r"[a-z0-9.]+", text.lower()))
