"""Import machines from Markdown tables."""

import itertools
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from meshlab.importers.configs.normalize import without_empty
from meshlab.importers.diagrams.kinds import ETCD_HOST, describe_external_etcd
from meshlab.importers.diagrams.label_fields import parse_machine_fields
from meshlab.importers.diagrams.locations import parse_location
from meshlab.importers.diagrams.names import (
    Role,
    detect_role,
    expand_machines,
    parse_machine_names,
    parse_word_as_name,
    primary_role,
    slug,
)
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model.components import Disk, Machine, Site

_COLUMNS = {
    "name": r"(?:host ?|node ?|machine ?|server ?|vm ?)?names?|hosts?|nodes?|machines?|servers?|vms?",
    "role": r"(?:[a-z0-9]+ )?(?:roles?|functions?)|purpose",
    "count": r"counts?|(?:number|no)(?: of (?:nodes|machines|vms))?|quantity|qty|replicas",
    "address": r"(?:(?!mac|pod|service)[a-z]+ )?(?:ipv?4?|(?:ip ?)?(?<!mac )address(?:es)?)|network|lan",
    "cores": r"v?cpus?|(?:cpu )?v?cores?",
    "memory": r"ram|memory|mem",
    "disks": r"(?:[a-z0-9]+ ){0,2}(?:storage|disks?|drives?|ssds?|hdds?|nvme)(?: ?\d| size| capacity)?",
    "host": r"hypervisor|(?:proxmox|pve|physical|esxi) (?:host|node)|host node",
    "place": r"locations?|sites?|places?|regions?|zones?|data ?cent(?:re|er)s?|providers?|clouds?",
    "size": r"instance(?: ?type)?|flavou?r|(?:node )?types?|resources?|spec(?:s|ifications?)?|hardware|sizes?",
}
"""Header patterns by field."""
_HEADER_SEPARATOR_ROW = re.compile(r"\|?\s*:?-+:?\s*(?:\|\s*:?-+:?\s*)*\|?")
_MARKUP_PATTERN = re.compile(r"[`*_]{1,3}(?=\S)|(?<=\S)[`*]{1,3}|<[^>]{1,40}>")
_LINK = re.compile(r"\[([^\]]{1,80})\]\([^)]{0,200}\)")
_MAX_AMBIGUOUS_LENGTH = 3
"""A longer name also matches as a suffix without a hyphen: "worker1" in "k8sworker1"."""
_GENERIC_NODE_NAME = re.compile(
    r"(?:(?:k[38]s|kube|rke2?|talos)[-_]?)?(?:node|storage)[-_]?(?:\d{1,3}|[a-h])", re.IGNORECASE
)
"""Hostnames that default to the worker role if the table has a control-plane node."""
_REQUIREMENTS = re.compile(r"minimum|recommended|requirements?", re.IGNORECASE)
_MAX_NAME_LENGTH = 40
_SIZE = re.compile(r"\d+(?:[.,]\d+)?\s?[MGT]i?B?\b", re.IGNORECASE)


def parse_host_tables(prose: str, file: str) -> tuple[PartialComponent, ...]:
    """Return the machines and sites of every table with a name column and a role or address column.

    Tables of counts or hardware models are used only if no other table names the machines.
    """
    lines = prose.split("\n")
    tables: list[list[PartialComponent]] = []
    for i in range(1, len(lines) - 1):
        if _HEADER_SEPARATOR_ROW.fullmatch(lines[i].strip()) and "|" in lines[i - 1]:
            columns = _classify_columns(_split_cells(lines[i - 1]))
            if "name" in columns and "role" not in columns:
                columns |= _detect_role_column(lines[i + 1 :], columns["name"][0])
            heading = _find_heading(lines[: i - 1])
            role = detect_role(heading)
            if "name" not in columns and "role" in columns and not _REQUIREMENTS.search(heading):
                columns["name"] = columns["role"]
            if "name" in columns and (role or columns.keys() & {"role", "address"}):
                tables.append(assume_worker_roles(list(_parse_rows(lines, i + 1, columns, file, role))))
    if any(map(_names_machines, tables)):
        tables = [
            table for table in tables if _names_machines(table) or all(row.has_explicit_name for row in table)
        ]
    components = [component for table in tables for component in table]
    last_to_first = {(component.kind, component.name): component for component in reversed(components)}
    return tuple(reversed(last_to_first.values()))


def _names_machines(table: Sequence[PartialComponent]) -> bool:
    return any(row.has_explicit_name and row.get("role") for row in table)


def match_rows_to_diagram(
    rows: Sequence[PartialComponent], diagram_machines: Sequence[PartialComponent]
) -> PartialSpec:
    """Attach table rows to the machines in the diagrams, using the diagrams' names.

    An unmatched row becomes a machine if nothing is drawn, or if its role is drawn without names. Otherwise it
    is skipped, because tables often list machines outside the cluster.
    """
    components = []
    left_out = []
    rows = [row for row in rows if row.has_explicit_name or not diagram_machines]
    unnamed_roles = {
        component.get("role") for component in diagram_machines if not component.has_explicit_name
    }
    for row in rows:
        if row.kind is Site:
            components += [] if diagram_machines else [row]
            continue
        if drawn := next((machine for machine in diagram_machines if is_same_machine(machine, row)), None):
            components.append(
                PartialComponent(Machine, drawn.name, row.without_fields("site").fields, row.location)
            )
        elif row.get("role") and not diagram_machines:
            components.append(row)
        elif row.get("role") in unnamed_roles:
            components.append(row.without_fields("site"))
        elif row.get("role"):
            left_out.append(f"{row.location}: {row.name} is in a table but not in any diagram")
        elif not diagram_machines:
            left_out.append(f"{row.location}: {row.name} is in a table or list, but its role is unclear")
    gaps: tuple[str, ...] = ()
    etcd = [row for row in rows if not row.get("role") and ETCD_HOST.fullmatch(row.name)]
    if etcd and not diagram_machines:
        gaps = (describe_external_etcd([row.name for row in etcd], etcd[0].location),)
    return PartialSpec(tuple(components), left_out=tuple(left_out), gaps=gaps)


def is_same_machine(diagram_machine: PartialComponent, row: PartialComponent) -> bool:
    """Compare two machines by address, or else by name, allowing a prefix on either name."""
    if diagram_machine.get("address") and row.get("address"):
        return bool(diagram_machine.get("address") == row.get("address"))
    shorter, longer = sorted((diagram_machine.name.lower(), row.name.lower()), key=len)
    normalized = re.sub(r"[^a-z0-9]", "", shorter)
    return diagram_machine.has_explicit_name and (
        shorter == longer
        or longer.endswith(f"-{shorter}")
        or (re.sub(r"[^a-z0-9]", "", longer).endswith(normalized) and len(normalized) > _MAX_AMBIGUOUS_LENGTH)
    )


def _split_cells(line: str) -> list[str]:
    line = _LINK.sub(r"\1", line.strip().removeprefix("|").removesuffix("|"))
    return [_MARKUP_PATTERN.sub("", cell).strip() for cell in re.split(r"(?<!\\)\|", line)]


def _find_heading(lines: Sequence[str]) -> str:
    """Return the heading or caption that ends these lines, if any."""
    previous_line = next((line.strip() for line in reversed(lines) if line.strip()), "")
    is_heading = previous_line.startswith("#") or re.fullmatch(r"\*\*.+\*\*:?|.{1,60}:", previous_line)
    return previous_line if is_heading else ""


def _classify_columns(headers: Sequence[str]) -> dict[str, list[int]]:
    """Map each field to its column indexes. Only the first name and role columns count."""
    columns: dict[str, list[int]] = {}
    for i, header in enumerate(headers):
        normalized = re.sub(r"\([^)]*\)|[^a-z0-9 ]", "", header.lower()).strip()
        key = next((key for key, pattern in _COLUMNS.items() if re.fullmatch(pattern, normalized)), "")
        if key and (key not in columns or key not in ("name", "role")):
            columns.setdefault(key, []).append(i)
    return columns


def _detect_role_column(lines: Sequence[str], name: int) -> dict[str, list[int]]:
    """Find the role column by its contents, because headers may be in any language."""
    rows = [_split_cells(line) for line in itertools.takewhile(lambda line: "|" in line, lines)]
    role_counts = {
        i: sum(bool(primary_role(row[i])) for row in rows)
        for i in range(min(map(len, rows), default=0))
        if i != name
    }
    best = max(role_counts, key=lambda i: role_counts[i], default=-1)
    return {"role": [best]} if len(rows) > 1 and best >= 0 and role_counts[best] > len(rows) / 2 else {}


def assume_worker_roles(rows: list[PartialComponent]) -> list[PartialComponent]:
    """Make generic nodes without a role workers, if the rows include a control-plane node."""
    if not any(row.get("role") == "control-plane" for row in rows):
        return rows
    return [
        replace(row, fields={**row.fields, "role": "worker"}) if _is_generic_node(row) else row
        for row in rows
    ]


def _is_generic_node(row: PartialComponent) -> bool:
    return row.kind is Machine and not row.get("role") and bool(_GENERIC_NODE_NAME.fullmatch(row.name))


def _parse_rows(
    lines: Sequence[str], begin: int, columns: dict[str, list[int]], file: str, default_role: Role
) -> Iterator[PartialComponent]:
    used_names: list[str] = []
    headers = _split_cells(lines[begin - 2])  # The separator row lies in between.
    role_only = columns["name"] == columns.get("role")  # The table has no separate name column.
    for line_index in range(begin, len(lines)):
        if "|" not in lines[line_index]:
            return
        cells = [
            _with_unit(cell, header)
            for cell, header in zip(_split_cells(lines[line_index]), headers, strict=False)
        ]
        values = {
            key: "; ".join(cells[i] for i in indexes if i < len(cells)) for key, indexes in columns.items()
        }
        machine_names = parse_machine_names(values.get("name", ""))
        role = (
            primary_role(values.get("role", ""))
            or (machine_names.role if machine_names else "")
            or default_role
        )
        word = parse_word_as_name(values.get("name", ""))
        names = machine_names.names if machine_names else tuple(filter(None, [word]))
        if not role and not values.get("role"):  # The desktop "control" has a role: "kubectl client".
            role = detect_role(" ".join(names))
        needs_names = role_only or not names or bool(values.get("count", "").strip())
        generated = bool(role) and not machine_names and needs_names
        if generated:
            names = _generate_names(values, role, used_names, role_only=role_only)
        elif role_only and not machine_names:
            continue
        used_names += names
        machine_fields = _parse_row_fields(values)
        where = f"{file}:{line_index + 1}"
        if disks := _parse_disks(
            [(headers[i], cells[i]) for i in columns.get("disks", ()) if i < len(cells)]
        ):
            machine_fields["disks"] = disks
        if host := slug(values.get("host", "")):
            machine_fields["host"] = host
        if site := _parse_site(values.get("place", ""), where):
            machine_fields["site"] = site.name
            yield site
        is_named = not generated and not (machine_names and machine_names.from_count)
        yield from expand_machines(names, role, machine_fields, where, is_named=is_named)


def _generate_names(
    values: dict[str, str], role: Role, used_names: Sequence[str], *, role_only: bool
) -> tuple[str, ...]:
    """Generate names for a row with a count or hardware model. A row that only explains a role gets none."""
    count = re.match(r"\D?(\d{1,3})\b", values.get("count", ""))
    if role_only and not (count or used_names or values.get("address")):
        return ()
    stem = (
        {"control-plane": "master"}.get(role, role)
        if role_only or count
        else slug(values["name"])[:_MAX_NAME_LENGTH].strip("-")
    )
    unused_names = (name for i in itertools.count(1) if (name := f"{stem}-{i}") not in used_names)
    return tuple(itertools.islice(unused_names, int(count[1]) if count else 1)) if stem else ()


def _parse_site(text: str, where: str) -> PartialComponent | None:
    """Parse a cell as an AWS region, another cloud or a data centre."""
    place = parse_location(text)
    if not place.place or (place.place == "aws-region" and not place.region):
        return None
    if place.place == "datacentre":
        return PartialComponent(Site, place.name or "dc-1", {"place": place.place}, where)
    name = "-".join(filter(None, (slug(place.provider), place.region)))
    values = {"place": place.place, "region": place.region, "provider": place.provider}
    return PartialComponent(Site, name or "cloud", without_empty(values), where)


def _parse_row_fields(values: dict[str, str]) -> dict[str, Any]:
    """Return the machine fields in a row's address and size cells."""
    cores = re.match(r"(\d{1,3})(?:000m\b|(?![\d.\w-]))", values.get("cores", ""))
    memory = _SIZE.search(values.get("memory", ""))
    texts = (
        values.get("address", ""),
        values.get("size", ""),
        f"{cores[1]} cores" if cores else values.get("cores", ""),
        f"{memory[0]} RAM" if memory else "",
    )
    return parse_machine_fields("\n".join(texts))


def _with_unit(cell: str, header: str) -> str:
    """Append the unit of a header such as ``RAM (GB)`` to a bare number."""
    unit = re.search(r"\(([MGT]i?B)\)", header, re.IGNORECASE)
    return f"{cell} {unit[1]}" if unit and re.fullmatch(r"[\d.]+", cell) else cell


def _parse_disks(cells: Sequence[tuple[str, str]]) -> tuple[Disk, ...]:
    """Return the disks of all disk columns, given as (header, cell)."""
    all_disks: list[Disk] = []
    for header, cell in cells:
        medium = re.search(r"nvme|ssd|hdd", header, re.IGNORECASE)
        cell_names_medium = re.search(r"nvme|ssd|hdd|disk|\bsd\b|emmc", cell, re.IGNORECASE)
        labelled = _SIZE.sub(rf"\g<0> {medium[0] if medium else 'storage'} ", cell)
        disks = (cell_names_medium and parse_machine_fields(cell).get("disks")) or parse_machine_fields(
            labelled
        ).get("disks", ())
        is_boot_column = bool(re.match(r"os\b|boot|root|system|install", header, re.IGNORECASE))
        for i, disk in enumerate(disks):
            system = (
                i == 0 if is_boot_column else disk.system and len(cells) == 1 and "data" not in header.lower()
            )
            all_disks.append(replace(disk, name=f"disk{len(all_disks)}", system=system))
    return tuple(all_disks)
