"""Parse the output of ``sysctl`` and ``ulimit -a``.

Formats follow procps 3 and 4, BusyBox, bash and dash. Names are those of the kernel's admin-guide/sysctl. Only
limits that can stop a database or blockchain node get an event kind.
"""

import re

from meshlab.incident.parse.parsers.interface import LogRecord

_SYSCTL_LINE_PATTERN = re.compile(r"((?:abi|debug|dev|fs|kernel|net|user|vm)(?:\.[\w/-]+){1,8}) ?= ?(.*)")
_ULIMIT_LINE_PATTERN = re.compile(r"([a-z][a-z ]{3,24}?) +\((?:[a-z0-9-]+, )?-[a-zA-Z]\) +(\d+|unlimited)$")
_RELEVANT_SYSCTLS = frozenset(
    (
        "vm.max_map_count",
        "vm.overcommit_memory",
        "fs.file-max",
        "fs.nr_open",
        "net.core.rmem_max",
        "net.core.wmem_max",
    )
)


def parse_setting(text: str) -> LogRecord | None:
    """Parse a kernel parameter or a shell resource limit."""
    match = _SYSCTL_LINE_PATTERN.match(text)
    if match:
        name = match[1].replace("/", ".")
        value = match[2].strip()
        fields = {"limit": name, "current": int(value) if re.fullmatch(r"\d{1,18}", value) else value}
        kind = "state" if name in _RELEVANT_SYSCTLS else ""
        return LogRecord(f"{name} is {value}", None, "info", "sysctl", kind=kind, fields=fields)
    match = _ULIMIT_LINE_PATTERN.match(text)
    if match:
        fields = {"limit": match[1], "current": int(match[2]) if match[2].isdigit() else match[2]}
        kind = "state" if match[1] == "open files" else ""
        return LogRecord(f"{match[1]}: {match[2]} at most", None, "info", "ulimit", "", kind, fields)
    return None
