"""Import a CSV inventory with one row for each machine or pool of machines."""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from meshlab.base.distribution import Distribution
from meshlab.base.errors import InputError, Problem
from meshlab.base.messages.suggestions import suggest_names
from meshlab.base.parsing.cells import parse_amount, parse_size_unit
from meshlab.base.parsing.table import CsvTable, TableRow, parse_table, raise_problems
from meshlab.importers.configs.normalize import normalize_address, normalize_labels, normalize_name
from meshlab.importers.configs.places import PROVIDERS, resolve_placement
from meshlab.importers.configs.roles import parse_role, role_by_names
from meshlab.importers.partial_spec import PartialComponent, PartialSpec, check_machine_limit
from meshlab.model.components import Disk, Machine
from meshlab.model.constraints import parse_taint
from meshlab.model.hardware.instances import GIB, instance_type

HDD_FSYNC = Distribution.lognormal(0.006, 0.8, "etcd on a hard disk: p99 fsync of 39 ms, etcd-io/etcd#12027")
SUFFIXES = (".csv", ".tsv")
_HEADERS_BY_FIELD = {
    "name": (
        "hostname",
        "name",
        "nodename",
        "machinename",
        "vmname",
        "servername",
        "vm",
        "node",
        "machine",
        "server",
        "host",
        "pool",
    ),
    "role": ("role", "roles", "noderole", "k8srole", "function", "purpose"),
    "count": ("count", "quantity", "qty", "nodes"),
    "address": ("ip", "ipaddress", "address", "ipv4", "internalip", "privateip", "lanip"),
    "cores": ("vcpu", "vcpus", "threads", "cores", "cpucores", "cpucount", "cpus", "cpu"),
    "memory": ("memory", "ram", "mem", "memorysize", "ramsize"),
    "host": ("hypervisor", "proxmoxnode", "proxmoxhost", "hostnode", "physicalhost", "host", "node"),
    "site": ("site", "region", "location", "datacenter", "datacentre", "dc"),
    "zone": ("zone", "availabilityzone", "az", "rack"),
    "provider": ("provider", "cloud"),
    "instance_type": ("instancetype", "servertype", "machinetype", "nodetype", "instance", "flavor", "type"),
    "monthly_cost": (
        "monthlycost",
        "monthlyprice",
        "costpermonth",
        "pricepermonth",
        "costmonth",
        "pricemonth",
        "cost",
        "price",
    ),
    "max_pods": ("maxpods",),
    "labels": ("labels", "nodelabels"),
    "taints": ("taints",),
    "medium": ("disktype", "medium", "storagetype"),
}
"""The accepted headers of each field, best first."""
_HEADERS = {header: () for headers in _HEADERS_BY_FIELD.values() for header in headers}
_DISK_HEADER = re.compile(r"[a-z]*(?:disks?|drives?|storage|ssds?|nvme|hdds?)\d*(?:size|capacity)?")
_DISK_MEDIUM_PATTERN = re.compile(r"nvme|ssd|hdd|gp[23]|io[12]|st1|sc1", re.IGNORECASE)
_SIZE_PATTERN = re.compile(r"(?:(\d{1,2}) ?[x×*] ?)?([+-]?\d[\d.,'\s]*)([a-z]*)(?:\s.*)?", re.IGNORECASE)
_EMPTY_CELL_VALUES = {
    "",
    "-",
    "--",
    "–",
    "—",
    "?",
    "n/a",
    "#n/a",
    "na",
    "none",
    "<none>",
    "null",
    "nan",
    "unknown",
    "tbd",
}


class Inventory:
    """A list of machines saved from a spreadsheet."""

    name = "a machine inventory (CSV)"

    def recognises(self, file: str, text: str) -> bool:
        """Return whether the file is named like a table, or starts with a row of known headers."""
        cells = re.split(r"[,;\t]", text[:1000].partition("\n")[0].lower())
        return file.lower().endswith(SUFFIXES) or sum(re.sub(r"[\W_]", "", c) in _HEADERS for c in cells) > 1

    def read(self, text: str, file: str, element_kinds: Mapping[str, str]) -> PartialSpec:
        """Return the machines. An empty cell is unknown; unused rows and columns are listed.

        Raises
        ------
        InputError
            No column names the machines, or cells are invalid; each is reported with its line.
        """
        return _InventoryReader(parse_table(text, file, _HEADERS)).build_spec()


class _InventoryReader:
    def __init__(self, table: CsvTable) -> None:
        self.table = table
        self.file = Path(table.file).name
        self.units = {column: unit.replace(" ", "") for column, unit in table.units.items()}
        self.problems: list[Problem] = []
        self.lines: dict[str, int] = {}  # By machine name
        unassigned_columns = {}
        for column in table.columns:
            header = re.sub(r"[\W_]", "", column)
            if suffix := re.fullmatch(r"(.+?)(?:in)?([kmgt]i?b|bytes|usd|eur|gbp)", header):
                header = suffix[1]
                self.units[column] = suffix[2]
            unassigned_columns[header] = column
        self.columns: dict[str, str] = {}
        for field, headers in _HEADERS_BY_FIELD.items():
            if header := next((candidate for candidate in headers if candidate in unassigned_columns), ""):
                self.columns[field] = unassigned_columns.pop(header)
        if "role" not in self.columns and any(
            parse_role(self._cell(row, "instance_type")) for row in table.rows
        ):
            self.columns["role"] = self.columns.pop("instance_type")
        disk_columns = [
            column for header, column in unassigned_columns.items() if _DISK_HEADER.fullmatch(header)
        ]
        self.disks = sorted(
            disk_columns, key=lambda column: not re.match(r"os|boot|root|sys|install", column)
        )
        self.notes = [
            f"{self.file}:{table.header_line}: column {column!r}"
            + "".join(
                f"; did you mean {suggestion!r}?"
                for suggestion in suggest_names(column, _HEADERS)[:1]
                if suggestion != column
            )
            for column in table.columns
            if column not in (*self.columns.values(), *disk_columns)
        ]

    def build_spec(self) -> PartialSpec:
        if "name" not in self.columns and not {"role", "count"} <= self.columns.keys():
            hint = "use a header such as name,role,ip,cpu,ram,disk; measurements go to `meshlab capacity --usage`"
            raise InputError.single(
                self.table.file, "no column names the machines", hint, self.table.header_line
            )
        components = tuple(component for row in self.table.rows for component in self._read_machines(row))
        raise_problems(self.problems)
        return PartialSpec(components, left_out=tuple(self.notes))

    def _cell(self, row: TableRow, field: str) -> str:
        cell = " ".join(row[self.columns.get(field, field if field not in _HEADERS_BY_FIELD else "")].split())
        return "" if cell.lower() in _EMPTY_CELL_VALUES else cell

    def _reject(self, row: TableRow, message: str, hint: str) -> None:
        self.problems.append(self.table.problem(row, message, hint))

    def _parse_cell(self, row: TableRow, field: str, parse: Callable[[str, str], Any]) -> Any:
        column = self.columns.get(field, field)
        cell = self._cell(row, field)
        try:
            return parse(cell[:1000], self.units.get(column, "")) if cell else None
        except _NotImported as reason:
            self.notes.append(f"{self.file}:{row.line}: {column}: {reason}")
        except ValueError as error:
            self._reject(row, f"{column}: {error}", "correct the cell, or empty it if unknown")
        return None

    def _read_machines(self, row: TableRow) -> Iterator[PartialComponent]:
        where = f"{self.file}:{row.line}"
        role_text = self._cell(row, "role")
        label = self._cell(row, "name") if "name" in self.columns else role_text
        name = normalize_name(label)
        role = parse_role(role_text) or role_by_names(re.sub(r"\W", " ", role_text))[0].get("role")
        is_footer = re.fullmatch(r"(?:grand |sub)?totals?:?|sum", label, re.IGNORECASE) or (
            " " in label and len(row.cells) == 1
        )
        if not label or is_footer:
            self.notes.append(f"{where}: the row names no machine")
            return
        if role_text and not role:
            if matches := suggest_names(role_text.lower(), ("control-plane", "master", "worker")):
                self._reject(row, f"unknown role {role_text[:40]!r}", f"did you mean {matches[0]!r}?")
            self.notes.append(f"{where}: {name} has the role {role_text[:40]!r}, not control-plane or worker")
            return
        if not re.fullmatch(r"[A-Za-z0-9][\w .-]{0,62}", label, re.ASCII):
            hint = "use up to 63 ASCII letters, digits, dots and hyphens"
            self._reject(row, f"{label[:70]!r} is not a machine name", hint)
        fields, gaps = ({"role": role}, ()) if role else role_by_names(name)
        fields |= self._parse_machine_fields(row)
        catalogue_entry = instance_type(fields.get("instance_type", ""))
        provider = self._cell(row, "provider").lower() or (
            catalogue_entry.provider if catalogue_entry else ""
        )
        scheme = next(
            (scheme for scheme, provider_name in PROVIDERS.items() if provider in (scheme, provider_name)), ""
        )
        location, places = resolve_placement(self._cell(row, "site"), self._cell(row, "zone"), where, scheme)
        yield from places
        count = self._parse_cell(row, "count", self._parse_integer)
        check_machine_limit([len(self.lines), count or 1], self.table.file)
        is_single_machine = count in (None, 1) and "name" in self.columns
        if count not in (None, 1):
            fields.pop("address", None)
        unused_names = (
            candidate for n in range(1, 10**9) if (candidate := f"{name[:56]}-{n}") not in self.lines
        )
        for _ in range(1 if count is None else count):
            machine_name = name if is_single_machine else next(unused_names)
            if (first_line := self.lines.setdefault(machine_name, row.line)) != row.line:
                self._reject(row, f"{machine_name} is already listed on line {first_line}", "remove one row")
            yield PartialComponent(
                Machine, machine_name, fields | location, where, gaps, has_explicit_name=is_single_machine
            )

    def _parse_machine_fields(self, row: TableRow) -> dict[str, Any]:
        parsers: dict[str, Callable[[str, str], Any]] = {
            "address": _parse_address,
            "cores": self._parse_cores,
            "memory": self._parse_memory,
            "max_pods": self._parse_integer,
            "monthly_cost": self._parse_cost,
            "host": lambda cell, _: normalize_name(cell),
            "instance_type": lambda cell, _: cell,
            "labels": lambda cell, _: normalize_labels(
                dict(candidate.partition("=")[::2] for candidate in re.split(r"[,; ]+", cell))
            ),
            "taints": lambda cell, _: tuple(
                candidate for candidate in re.split(r"[,; ]+", cell) if parse_taint(candidate)
            ),
        }
        fields = {field: self._parse_cell(row, field, parse) for field, parse in parsers.items()}
        disks: list[Disk] = []
        for column in self.disks:
            for size, entry in self._parse_cell(row, column, self._parse_disks) or ():
                medium_match = _DISK_MEDIUM_PATTERN.search(f"{entry} {column} {self._cell(row, 'medium')}")
                medium: Any = medium_match[0].lower() if medium_match else "unknown"
                disk = Disk(f"disk{len(disks)}", size, medium, system=not disks and "data" not in column)
                disks.append(replace(disk, fsync=HDD_FSYNC) if medium == "hdd" else disk)
        fields["disks"] = tuple(disks) or None
        return {field: value for field, value in fields.items() if value is not None}

    def _parse_integer(self, cell: str, _: str) -> int:
        value, unit = parse_amount(cell, self.table.decimal)
        if unit == "m":
            value = value / 1000
            unit = ""
        if (
            value % 1
            or not 0 <= value < 1e9
            or not re.fullmatch(r"|x|c|v?cpus?|v?cores?|threads", unit.lower())
        ):
            raise ValueError(f"{cell[:40]!r} is not a non-negative whole number")
        return int(value)

    def _parse_cores(self, cell: str, unit: str) -> int:
        if threads := re.search(r"\d ?c(?:ores)? ?/ ?(\d{1,4}) ?t", cell, re.IGNORECASE):
            return int(threads[1])
        if re.match(r"[A-Za-z].*\d", cell):
            raise _NotImported(f"{cell[:40]!r} is a CPU model, not a number of cores")
        return self._parse_integer(cell, unit)

    def _parse_size(self, cell: str, header_unit: str) -> tuple[int, float, str]:
        """Split a size such as ``2x 16GB`` into count, value and unit."""
        match = _SIZE_PATTERN.fullmatch(cell.strip().lstrip("'"))
        if not match or (value := parse_amount(match[2], self.table.decimal)[0]) < 0:
            raise ValueError(f"{cell[:40]!r} is not a size such as 16GiB")
        unit = (match[3] or header_unit).lower()
        if value and not parse_size_unit(unit):
            raise ValueError(f"{cell[:40]!r} needs a unit such as GB or MiB, in the cell or in the header")
        return int(match[1] or 1), value, unit

    def _parse_memory(self, cell: str, header_unit: str) -> float:
        # A bare number below 512 cannot be MiB: no node runs on that little.
        implied_unit = "GiB" if re.fullmatch(r"\d{1,3}(?:\.0)?", cell) and float(cell) < 512 else ""
        modules, value, unit = self._parse_size(cell, header_unit or implied_unit)
        # RAM is sold in powers of two, even when labelled GB.
        binary_unit_bytes = parse_size_unit(f"{unit[:1]}iB")
        return modules * value * (binary_unit_bytes or parse_size_unit(unit) or GIB)

    def _parse_disks(self, cell: str, header_unit: str) -> list[tuple[float, str]]:
        if cell.startswith("/dev/"):
            raise _NotImported("a device name gives no size")
        disks = []
        for entry in filter(None, re.split(r"[+;|/&]| and |(?<=\D),|, ", cell)):
            count, value, unit = self._parse_size(_DISK_MEDIUM_PATTERN.sub("", entry), header_unit)
            disks += [(value * (parse_size_unit(unit) or 0.0), entry)] * (count if value else 0)
        return disks

    def _parse_cost(self, cell: str, header_unit: str) -> float:
        value, unit = parse_amount(cell, self.table.decimal)
        units = f"{unit} {header_unit}".lower()
        if value < 0:
            raise ValueError("a cost cannot be negative")
        if (
            re.sub(r"usd|\$|per|month(?:ly)?|mo|[/\s]", "", units)
            or "mo" not in units + self.columns["monthly_cost"]
        ):
            raise _NotImported(f"{cell[:40]!r} is not stated in USD per month")
        return value


class _NotImported(Exception):
    """A valid cell that does not give the field's value."""


def _parse_address(cell: str, _: str) -> str | None:
    address = normalize_address(cell)
    if not address and cell.lower() != "dhcp":
        raise ValueError(f"{cell[:60]!r} is not an IP address")
    return address or None
