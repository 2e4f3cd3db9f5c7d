"""What a system allows its processes, as ``sysctl`` and ``ulimit -a`` print it.

As procps 3 and 4, BusyBox, and the shells bash and dash print it. The names are those of the kernel's documentation
(admin-guide/sysctl); of note are those that stop databases and chain nodes.
"""

from __future__ import annotations

import re

from meshlab.incident.parse.parsers.interface import LogRecord

_SYSCTL = re.compile(r"((?:abi|debug|dev|fs|kernel|net|user|vm)(?:\.[\w/-]+){1,8}) ?= ?(.*)")
_ULIMIT = re.compile(r"([a-z][a-z ]{3,24}?) +\((?:[a-z0-9-]+, )?-[a-zA-Z]\) +(\d+|unlimited)$")
_DECIDE = frozenset(
    (
        "vm.max_map_count",
        "vm.overcommit_memory",
        "fs.file-max",
        "fs.nr_open",
        "net.core.rmem_max",
        "net.core.wmem_max",
    )
)


def setting(text: str) -> LogRecord | None:
    """Gives a setting of the kernel, or a limit of a shell and what it starts."""
    match = _SYSCTL.match(text)
    if match:
        name = match[1].replace("/", ".")
        value = match[2].strip()
        fields = {"limit": name, "current": int(value) if re.fullmatch(r"\d{1,18}", value) else value}
        return LogRecord(
            f"{name} is {value}", None, "info", "sysctl", "", "state" if name in _DECIDE else "", fields
        )
    match = _ULIMIT.match(text)
    if match:
        fields = {"limit": match[1], "current": int(match[2]) if match[2].isdigit() else match[2]}
        kind = "state" if match[1] == "open files" else ""
        return LogRecord(f"{match[1]}: {match[2]} at most", None, "info", "ulimit", "", kind, fields)
    return None
