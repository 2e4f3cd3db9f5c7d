"""Import pasted `kubectl get nodes` output: names, roles, versions and, with `-o wide`, addresses."""

import re
from collections.abc import Iterator

from meshlab.importers.configs.normalize import normalize_version, without_empty
from meshlab.importers.diagrams.label_fields import find_addresses
from meshlab.importers.diagrams.names import Role, detect_role
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model.components import Machine

_HEADER_PATTERN = re.compile(r"[\s#>|]*NAME\s+STATUS\s+ROLES\s+AGE\s+VERSION\b.*")
_ROW = re.compile(
    r"[\s#>|]*(?P<name>[a-z0-9][a-z0-9.-]{0,252})\s+(?P<status>(?:Not)?Ready\S*|Unknown\S*)\s+(?P<roles>\S+)\s+\S+\s+"
    r"(?P<version>v[\d.]+)\S*(?P<wide>.{0,400})"
)


def parse_pasted_nodes(prose: str, file: str) -> PartialSpec:
    """Return the nodes of every listing in the prose. Later rows replace earlier ones."""
    versions: dict[str, None] = {}
    machines: dict[str, PartialComponent] = {}
    for line_number, row in _rows(prose):
        role: Role = "control-plane" if detect_role(row["roles"]) == "control-plane" else "worker"
        address = {"address": find_addresses(row["wide"])[0]} if find_addresses(row["wide"]) else {}
        machines[row["name"]] = PartialComponent(
            Machine, row["name"], {"role": role, **address}, f"{file}:{line_number}"
        )
        versions[normalize_version(row["version"])] = None
    first_version = next(filter(None, versions), "")
    software = without_empty({"kubernetes": first_version})
    gap = f"kubernetes: the nodes run {', '.join(versions)}; using {first_version}"
    gaps = (gap,) if len(versions) > 1 else ()
    return PartialSpec(
        tuple(machines.values()), software, field_locations=dict.fromkeys(software, file), gaps=gaps
    )


def _rows(prose: str) -> Iterator[tuple[int, re.Match[str]]]:
    in_table = False
    for line_number, line in enumerate(prose.split("\n"), 1):
        if _HEADER_PATTERN.fullmatch(line):
            in_table = True
        elif in_table and (row := _ROW.fullmatch(line)):
            yield line_number, row
        else:
            in_table = False
