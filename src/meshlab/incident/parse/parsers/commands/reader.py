"""What commands print about the network, disks and memory of a machine."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping

from meshlab.incident.parse.parsers.commands import disks, interfaces, reach, settings
from meshlab.incident.parse.parsers.interface import Family, Item, LogRecord, by_first_character

_parse_line = by_first_character(
    (" ", disks.memory),
    (" ", reach.path),
    ("*c", reach.curl),
    ("-Pp", reach.ping),
    ("t", reach.route),
    ("lt", interfaces.packet),
    (" \t#*-:Ct", interfaces.rule),
    (" ", reach.curl),
    ("HS", reach.report),
    ("Ss", disks.health),
    ("DJRSf", disks.written),
    ("La", disks.processors),
    ("acdfkmnoprsuv", settings.setting),
)
_NUMBERED = re.compile(
    r"(?P<link>\d+: [\w.@-]+: <)|(?P<packet>(?:\d{4}-\d\d-\d\d )?\d\d:\d\d:\d\d\.\d{6} "
    r"|\d{9,11}\.\d{6} |\d+ packets? [crd])"
    r"|(?P<ping>\d+ (?:bytes from|packets transm)|\[\d{9,11}\.\d+\] )|(?P<path>\d+\??:  )|(?P<rule>\[\d+:\d+\] -)"
)
"""What begins with a number, as the lines of many others do."""
_READ = {
    "link": interfaces.link,
    "packet": interfaces.packet,
    "ping": reach.ping,
    "path": reach.path,
    "rule": interfaces.rule,
    "job": disks.written,
}
_NAMED = re.compile(
    r"[\w.@-]+(?:(?P<link>: mtu \d| +(?:UP|DOWN|UNKNOWN|LOWERLAYERDOWN) )|(?P<job>: \(g)|(?P<rule> +\w+ +-- ))"
)
"""What begins with a name that anybody may have given: an interface, a job of fio, a chain of iptables."""


class Commands(Family):
    """Outputs of commands: ping, mtr, curl, ip, nft, df, iostat, smartctl and their like."""

    name = "commands"

    def line(self, text: str) -> LogRecord | None:
        first = text[:1]
        if record := _parse_line(text):
            return record
        known = (_NUMBERED if first.isdigit() or first == "[" else _NAMED).match(text)
        return _READ[known.lastgroup](text) if known and known.lastgroup else None

    def item(self, item: Item) -> Iterable[LogRecord] | None:
        report = item.get("report")
        if not isinstance(report, dict) or not isinstance(report.get("hubs"), list):
            return None
        said = reach.hubs(report["hubs"])
        return None if said is None else (said,)

    def row(self, cells: Mapping[str, str]) -> LogRecord | None:
        return disks.row(cells)
