"""Import machines from Markdown tables."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from meshlab.importers.diagrams.facts import machine_facts
from meshlab.importers.diagrams.kinds import ETCD_HOST, etcd_apart
from meshlab.importers.diagrams.names import Role, first_role, host_like, machines_named, role_of, slug
from meshlab.importers.diagrams.where import where
from meshlab.importers.partial_spec import Part, Stated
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
_RULE = re.compile(r"\|?\s*:?-+:?\s*(?:\|\s*:?-+:?\s*)*\|?")
_MARKS = re.compile(r"[`*_]{1,3}(?=\S)|(?<=\S)[`*]{1,3}|<[^>]{1,40}>")
_LINK = re.compile(r"\[([^\]]{1,80})\]\([^)]{0,200}\)")
_LONG = 3
"""A longer name also matches as a suffix without a hyphen: "worker1" in "k8sworker1"."""
_NODE = re.compile(
    r"(?:(?:k[38]s|kube|rke2?|talos)[-_]?)?(?:node|storage)[-_]?(?:\d{1,3}|[a-h])", re.IGNORECASE
)
"""Hostnames that default to the worker role if the table has a control-plane node."""
_NEEDS = re.compile(r"minimum|recommended|requirements?", re.IGNORECASE)
_LONGEST = 40
_SIZE = re.compile(r"\d+(?:[.,]\d+)?\s?[MGT]i?B?\b", re.IGNORECASE)


def listed(words: str, file: str) -> tuple[Part, ...]:
    """Return the machines and sites of every table with a name column and a role or address column.

    Tables of counts or hardware models are used only if no other table names the machines.
    """
    lines = words.split("\n")
    tables: list[list[Part]] = []
    for i in range(1, len(lines) - 1):
        if _RULE.fullmatch(lines[i].strip()) and "|" in lines[i - 1]:
            columns = _columns(_cells(lines[i - 1]))
            if "name" in columns and "role" not in columns:
                columns |= _role_by_cells(lines[i + 1 :], columns["name"][0])
            heading = _heading(lines[: i - 1])
            role = role_of(heading)
            if "name" not in columns and "role" in columns and not _NEEDS.search(heading):
                columns["name"] = columns["role"]
            if "name" in columns and (role or columns.keys() & {"role", "address"}):
                tables.append(with_nodes(list(_rows(lines, i + 1, columns, file, role))))
    named_tables = [table for table in tables if any(part.named and part.get("role") for part in table)]
    selected = [
        table
        for table in tables
        if table in named_tables or not named_tables or all(part.named for part in table)
    ]
    parts = [part for table in selected for part in table]
    return tuple({(part.kind, part.name): part for part in reversed(parts)}.values())[::-1]


def beside(rows: Sequence[Part], drawn: Sequence[Part]) -> Stated:
    """Attach table rows to the machines in the diagrams, using the diagrams' names.

    An unmatched row becomes a machine if nothing is drawn, or if its role is drawn without names. Otherwise it
    is skipped, because tables often list machines outside the cluster.
    """
    parts = []
    left_out = []
    rows = [row for row in rows if row.named or not drawn]
    nameless = {part.get("role") for part in drawn if not part.named}
    for row in rows:
        if row.kind is Site:
            parts += [] if drawn else [row]
            continue
        same = next((part for part in drawn if same_machine(part, row)), None)
        if same:
            values = {key: value for key, value in row.said.items() if key != "site"}
            parts.append(Part(Machine, same.name, values, row.where))
        elif row.get("role") and not drawn:
            parts.append(row)
        elif row.get("role") in nameless:
            values = {key: value for key, value in row.said.items() if key != "site"}
            parts.append(replace(row, said=values))
        elif row.get("role"):
            left_out.append(f"{row.where}: {row.name} is in a table but not in any diagram")
        elif not drawn:
            left_out.append(f"{row.where}: {row.name} is in a table or list, but its role is unclear")
    etcd = [row for row in rows if not row.get("role") and ETCD_HOST.fullmatch(row.name)]
    gaps = () if drawn or not etcd else (etcd_apart([row.name for row in etcd], etcd[0].where),)
    return Stated(tuple(parts), left_out=tuple(left_out), doubts=gaps)


def same_machine(drawn: Part, row: Part) -> bool:
    """Compare two machines by address, or else by name, allowing a prefix on either name."""
    if drawn.get("address") and row.get("address"):
        return bool(drawn.get("address") == row.get("address"))
    shorter, longer = sorted((drawn.name.lower(), row.name.lower()), key=len)
    plain = re.sub(r"[^a-z0-9]", "", shorter)
    return drawn.named and (
        shorter == longer
        or longer.endswith(f"-{shorter}")
        or (re.sub(r"[^a-z0-9]", "", longer).endswith(plain) and len(plain) > _LONG)
    )


def _cells(line: str) -> list[str]:
    line = _LINK.sub(r"\1", line.strip().removeprefix("|").removesuffix("|"))
    return [_MARKS.sub("", cell).strip() for cell in re.split(r"(?<!\\)\|", line)]


def _heading(lines: Sequence[str]) -> str:
    """Return the heading or caption that ends these lines, if any."""
    above = next((line.strip() for line in reversed(lines) if line.strip()), "")
    return above if above.startswith("#") or re.fullmatch(r"\*\*.+\*\*:?|.{1,60}:", above) else ""


def _columns(heads: Sequence[str]) -> dict[str, list[int]]:
    """Map each field to its column indexes. Only the first name and role columns count."""
    columns: dict[str, list[int]] = {}
    for i, header in enumerate(heads):
        plain = re.sub(r"\([^)]*\)|[^a-z0-9 ]", "", header.lower()).strip()
        key = next((key for key, pattern in _COLUMNS.items() if re.fullmatch(pattern, plain)), "")
        if key and (key not in columns or key not in ("name", "role")):
            columns.setdefault(key, []).append(i)
    return columns


def _role_by_cells(lines: Sequence[str], name: int) -> dict[str, list[int]]:
    """Find the role column by its contents, because headers may be in any language."""
    rows = [_cells(line) for line in itertools.takewhile(lambda line: "|" in line, lines)]
    role_counts = {
        i: sum(bool(first_role(row[i])) for row in rows)
        for i in range(min(map(len, rows), default=0))
        if i != name
    }
    best = max(role_counts, key=lambda i: role_counts[i], default=-1)
    return {"role": [best]} if len(rows) > 1 and best >= 0 and role_counts[best] > len(rows) / 2 else {}


def with_nodes(rows: list[Part]) -> list[Part]:
    """Make generic nodes without a role workers, if the rows include a control-plane node."""
    has_control_plane = any(row.get("role") == "control-plane" for row in rows)
    return [
        replace(row, said={**row.said, "role": "worker"})
        if has_control_plane and row.kind is Machine and not row.get("role") and _NODE.fullmatch(row.name)
        else row
        for row in rows
    ]


def _rows(
    lines: Sequence[str], begin: int, columns: dict[str, list[int]], file: str, of_all: Role
) -> Iterator[Part]:
    taken: list[str] = []
    headers = _cells(lines[begin - 2])
    role_only = columns["name"] == columns.get("role")
    for number in range(begin, len(lines)):
        if "|" not in lines[number]:
            return
        cells = [
            _with_unit(cell, header) for cell, header in zip(_cells(lines[number]), headers, strict=False)
        ]
        values = {key: "; ".join(cells[i] for i in at if i < len(cells)) for key, at in columns.items()}
        named = machines_named(values.get("name", ""))
        word = re.fullmatch(r"[A-Za-z][\w.-]*", values.get("name", ""))
        if named:
            names = named.names
        elif word:
            names = (host_like(word[0]) or word[0].lower(),)
        else:
            names = ()
        role = first_role(values.get("role", "")) or (named.role if named else "") or of_all
        if not role and not values.get("role"):
            role = role_of(" ".join(names))  # unlike the desktop "control", whose role is "kubectl client"
        generated = (
            bool(role) and not named and (role_only or not names or bool(values.get("count", "").strip()))
        )
        if generated:
            names = _made_up(values, role, taken, alone=role_only)
        elif role_only and not named:
            continue
        taken += names
        facts = _facts(values)
        site = _site(values.get("place", ""), f"{file}:{number + 1}")
        if disks := _disks([(headers[i], cells[i]) for i in columns.get("disks", ()) if i < len(cells)]):
            facts["disks"] = disks
        if host := slug(values.get("host", "")):
            facts["host"] = host
        if site:
            facts["site"] = site.name
            yield site
        if len(names) > 1:
            facts.pop("address", None)
        for name in names:
            fields = {**({"role": role} if role else {}), **facts}
            yield Part(
                Machine,
                name,
                fields,
                f"{file}:{number + 1}",
                named=not generated and not (named and named.counted),
            )


def _made_up(said: dict[str, str], role: Role, taken: Sequence[str], *, alone: bool) -> tuple[str, ...]:
    """Generate names for a row with a count or hardware model. A row that only explains a role gets none."""
    count = re.match(r"\D?(\d{1,3})\b", said.get("count", ""))
    if alone and not (count or taken or said.get("address")):
        return ()
    stem = (
        {"control-plane": "master"}.get(role, role)
        if alone or count
        else slug(said["name"])[:_LONGEST].strip("-")
    )
    free = (name for i in itertools.count(1) if (name := f"{stem}-{i}") not in taken)
    return tuple(itertools.islice(free, int(count[1]) if count else 1)) if stem else ()


def _site(text: str, at: str) -> Part | None:
    """Parse a cell as an AWS region, another cloud or a data centre."""
    place = where(text)
    if not place.place or (place.place == "aws-region" and not place.region):
        return None
    if place.place == "datacentre":
        return Part(Site, place.name or "dc-1", {"place": place.place}, at)
    name = "-".join(filter(None, (slug(place.provider), place.region)))
    values = {"place": place.place, "region": place.region, "provider": place.provider}
    return Part(Site, name or "cloud", {key: value for key, value in values.items() if value}, at)


def _facts(said: dict[str, str]) -> dict[str, Any]:
    """Return the machine fields in a row's address and size cells."""
    cores = re.match(r"(\d{1,3})(?:000m\b|(?![\d.\w-]))", said.get("cores", ""))
    memory = _SIZE.search(said.get("memory", ""))
    texts = (
        said.get("address", ""),
        said.get("size", ""),
        f"{cores[1]} cores" if cores else said.get("cores", ""),
        f"{memory[0]} RAM" if memory else "",
    )
    return machine_facts("\n".join(texts))


def _with_unit(cell: str, head: str) -> str:
    """Append the unit of a header such as ``RAM (GB)`` to a bare number."""
    unit = re.search(r"\(([MGT]i?B)\)", head, re.IGNORECASE)
    return f"{cell} {unit[1]}" if unit and re.fullmatch(r"[\d.]+", cell) else cell


def _disks(cells: Sequence[tuple[str, str]]) -> tuple[Disk, ...]:
    """Return the disks of all disk columns, given as (header, cell)."""
    all_disks: list[Disk] = []
    for header, cell in cells:
        medium = re.search(r"nvme|ssd|hdd", header, re.IGNORECASE)
        typed = re.search(r"nvme|ssd|hdd|disk|\bsd\b|emmc", cell, re.IGNORECASE)
        labelled = _SIZE.sub(rf"\g<0> {medium[0] if medium else 'storage'} ", cell)
        disks = (typed and machine_facts(cell).get("disks")) or machine_facts(labelled).get("disks", ())
        boots = bool(re.match(r"os\b|boot|root|system|install", header, re.IGNORECASE))
        for i, disk in enumerate(disks):
            system = i == 0 if boots else disk.system and len(cells) == 1 and "data" not in header.lower()
            all_disks.append(replace(disk, name=f"disk{len(all_disks)}", system=system))
    return tuple(all_disks)
