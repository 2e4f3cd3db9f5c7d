"""The immutable table of model parameters, such as boot times and timeouts, that simulations and plans use.

Each parameter is a named distribution with a unit and a source. This module also reads such tables from CSV.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from difflib import get_close_matches
from functools import cache, cached_property, lru_cache
from pathlib import Path
from types import MappingProxyType

from meshlab.base.distribution import Distribution
from meshlab.base.errors import MeshlabError, Problem
from meshlab.base.parsing import JSON_LIMITS, cells, decode_text, read_bytes
from meshlab.base.parsing.table import TableRow, decode_table, parse_table, raise_problems
from meshlab.base.units import UNITS
from meshlab.model.data_files import read_bundled_csv
from meshlab.model.inputs import ParameterValues
from meshlab.model.topology import Topology
from meshlab.simulate.parameters.calibration_file import Calibration
from meshlab.simulate.parameters.parameter import Parameter, parse_distribution


@dataclass(frozen=True)
class Parameters:
    """An immutable table of model parameters, indexed by dotted name.

    Examples
    --------
    >>> Parameters.defaults()["kubespan.peer-down-interval"].value.mean
    275.0
    """

    rows: Mapping[str, Parameter] = field(default_factory=dict)

    def __post_init__(self) -> None:
        object.__setattr__(self, "rows", MappingProxyType(dict(self.rows)))

    @classmethod
    @cache
    def defaults(cls) -> Parameters:
        """Return the bundled defaults (``data/parameters.csv``)."""
        return cls(_load_bundled_table("parameters.csv"))

    @classmethod
    def embedded(cls) -> Parameters:
        """Return the defaults with the emulator's overrides (``data/parameters-embedded.csv``)."""
        return cls(
            {**_load_bundled_table("parameters.csv"), **_load_bundled_table("parameters-embedded.csv")}
        )

    @classmethod
    def for_topology(cls, topology: Topology) -> Parameters:
        """Return the defaults plus the per-component values in the topology's spec."""
        return cls.defaults().joined(topology)

    def joined(self, topology: Topology) -> Parameters:
        """Return a copy with rows for each machine (boot, fsync), link (latency) and Raft group (timers).

        Precedence: an existing row (``machine.master-1.boot``), a class-wide row (``machine.boot``), the spec.
        """
        rows = dict(self.rows)

        def add_row(kind: str, name: str, quantity: str, value: Distribution, unit: str, source: str) -> None:
            key = f"{kind}.{name}.{quantity}"
            class_wide_row = self.rows.get(f"{kind}.{quantity}")
            if class_wide_row is not None:
                rows.setdefault(key, replace(class_wide_row, name=key))
            else:
                rows.setdefault(
                    key, Parameter.from_distribution(key, value, unit, f"[T] {value.source or source}")
                )

        for machine in topology.machines:
            add_row("machine", machine.name, "boot", machine.boot, "s", machine.source)
            add_row("machine", machine.name, "fsync", machine.fsync, "s", machine.source)
        for link in topology.links:
            add_row("link", link.name, "latency", link.latency, "s", link.source)
        for group in topology.raft_groups:
            for quantity in ("heartbeat", "election", "lease"):
                value = Distribution.constant(getattr(group, quantity))
                add_row("raft", group.name, quantity, value, "s", group.source or "Raft defaults")
        return Parameters(rows)

    def with_value(
        self, name: str, value: Distribution | float, source: str, unit: str | None = None
    ) -> Parameters:
        """Return a copy with one value and its source replaced. Pass `unit` to add a new parameter."""
        previous_row = self.rows.get(name)
        if previous_row is None and unit is None and not self._is_component_parameter(name):
            self[name]  # Raises UnknownParameter with a suggestion.
        distribution = value if isinstance(value, Distribution) else Distribution.constant(float(value))
        row = Parameter.from_distribution(
            name,
            replace(distribution, source=source),
            unit or (previous_row.unit if previous_row else "s"),
            source,
            previous_row.meaning if previous_row else "",
        )
        return Parameters({**self.rows, name: row})

    def with_rows(self, rows: Iterable[Parameter]) -> Parameters:
        """Return a copy with these rows added, replacing any of the same name."""
        return Parameters({**self.rows, **{row.name: row for row in rows}})

    def with_file(self, path: str | Path, topology: Topology | None = None) -> Parameters:
        """Return the table updated from a calibration or CSV file.

        With a `topology`, rows for single machines, links and Raft groups must name its components.

        Raises
        ------
        InputError
            The file cannot be read, or has invalid rows or unknown names.
        """
        file = str(path)
        data = read_bytes(path, JSON_LIMITS)
        if Path(path).suffix.lower() not in (".csv", ".tsv", ".txt") or data.lstrip().startswith(b"{"):
            return self.with_rows(Calibration.parse(decode_text(data, file), file).rows())
        defaults = Parameters.for_topology(topology) if topology else Parameters.defaults()
        return self.with_rows(
            read_csv(decode_table(data, file), file, defaults.with_rows(self).rows).values()
        )

    @staticmethod
    def _is_component_parameter(name: str) -> bool:
        return name.split(".")[0] in ("machine", "link", "raft")

    def __getitem__(self, name: str) -> Parameter:
        try:
            return self.rows[name]
        except KeyError:
            raise UnknownParameter(name, self.rows) from None

    def __contains__(self, name: object) -> bool:
        return name in self.rows

    def __iter__(self) -> Iterator[Parameter]:
        return iter(self.rows.values())

    def __len__(self) -> int:
        return len(self.rows)

    def __hash__(self) -> int:
        return hash(self._items)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Parameters) and self._items == other._items

    @cached_property
    def _items(self) -> tuple[tuple[str, Parameter], ...]:
        return tuple(sorted(self.rows.items()))

    @cached_property
    def overrides(self) -> ParameterValues:
        """The values that replace bundled ones."""
        bundled = _load_bundled_table("parameters.csv")
        return tuple(
            (name, row.value) for name, row in self._items if row.value != bundled.get(name, row).value
        )

    def __getstate__(self) -> dict[str, dict[str, Parameter]]:
        return {"rows": dict(self.rows)}

    def __setstate__(self, state: dict[str, dict[str, Parameter]]) -> None:
        object.__setattr__(self, "rows", MappingProxyType(state["rows"]))

    def distribution(self, name: str) -> Distribution:
        """Return the distribution of a parameter."""
        return self[name].value

    def value(self, name: str) -> float:
        """Return the mean of a parameter, in its unit."""
        return self[name].value.mean


class UnknownParameter(MeshlabError):
    """A parameter name is not in the table. The message suggests the closest match."""

    def __init__(self, name: str, known: Mapping[str, Parameter]) -> None:
        suggestions = get_close_matches(name, list(known), n=1)
        super().__init__(
            f"unknown parameter {name!r}" + (f"; did you mean {suggestions[0]!r}?" if suggestions else "")
        )


def read_csv(text: str, file: str, known: Mapping[str, Parameter] | None = None) -> dict[str, Parameter]:
    """Parse a table of parameters.

    With `known`, the table is the user's: every name must be known, units are converted to those of the known
    rows, and only ``name`` and ``value`` are required.

    Raises
    ------
    InputError
        Rows are invalid; each problem has its line.
    """
    columns = {"name": ("parameter",), **dict.fromkeys(("unit", "low", "high", "source", "meaning"), ())}
    table = parse_table(text, file, columns, ("name", "value"))
    rows: dict[str, Parameter] = {}
    problems: list[Problem] = []
    for row in table.rows:
        try:
            source = row["source"]
            if not source.startswith("["):
                if known is None:
                    raise ValueError("missing source tag: start `source` with [S], [D], [R], [M], [E] or [T]")
                source = f"[T] {source or f'{file}:{row.line}'}"
            parameter = _parse_row(row, source, table.decimal, table.units.get("value", ""), known)
            if rows.setdefault(parameter.name, parameter) is not parameter:
                raise ValueError(f"{parameter.name!r} appears twice")
        except (ValueError, UnknownParameter) as error:
            problems.append(table.problem(row, f"invalid parameter row: {error}"))
    raise_problems(problems)
    return rows


def _parse_row(
    row: TableRow, source: str, decimal: str, unit: str, known_parameters: Mapping[str, Parameter] | None
) -> Parameter:
    name = row["name"].lower()
    unit = row["unit"] or unit
    if row["value"][:1].isalpha():
        kind, *words = row["value"].lower().split()
        numbers = [cells.parse_number_cell(word, decimal) for word in words]
    else:
        number, inline_unit = cells.parse_amount(row["value"], decimal)
        kind = "constant"
        numbers = [number]
        unit = inline_unit or unit
    value = parse_distribution(" ".join([kind, *map(repr, numbers)]), source)
    low, high = (
        cells.parse_number_cell(row[column], decimal) if row[column] else value.quantile(probability)
        for column, probability in (("low", 0.05), ("high", 0.95))
    )
    if known_parameters is None:
        return Parameter(name, value, unit, low, high, source, row["meaning"])
    expected_unit = _get_expected_unit(name, known_parameters)
    scales = {
        "s": {**UNITS["duration"], "seconds": 1.0, "minutes": 60.0, "hours": 3600.0},
        "share": {"%": 0.01},
    }
    scale = 1.0 if unit.lower() in ("", expected_unit) else scales.get(expected_unit, {}).get(unit.lower())
    if scale is None:
        raise ValueError(f"the unit of {name} is {expected_unit}, got {unit!r}")
    if min(numbers) < 0 or low > high:
        raise ValueError("values must not be negative, and `low` must not exceed `high`")
    value = value if scale == 1 else value.scaled(scale)
    return Parameter(name, value, expected_unit, low * scale, high * scale, source, row["meaning"])


def _get_expected_unit(name: str, known_parameters: Mapping[str, Parameter]) -> str:
    """Return a parameter's unit. Component names are checked only if the known parameters cover a topology."""
    if name in known_parameters:
        return known_parameters[name].unit
    kind = name.partition(".")[0]
    quantity = name.rpartition(".")[2]
    quantities = {
        "machine": ("boot", "fsync"),
        "link": ("latency",),
        "raft": ("heartbeat", "election", "lease"),
    }
    has_component_rows = any(
        other.startswith("machine.") and other.count(".") > 1 for other in known_parameters
    )
    if quantity in quantities.get(kind, ()) and (name.count(".") == 1 or not has_component_rows):
        return "s"
    raise UnknownParameter(name, known_parameters)


@lru_cache
def _load_bundled_table(name: str) -> dict[str, Parameter]:
    return read_csv(read_bundled_csv(name), name)
