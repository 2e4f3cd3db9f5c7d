"""Dispatch the output of network, disk and memory commands to the matching parser."""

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
"""Many other formats also start with a number, so the first character is not enough."""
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
"""Lines that start with a user-chosen name: an interface, a fio job or an iptables chain."""


class Commands(Family):
    """Parses the output of ping, mtr, curl, ip, nft, df, iostat, smartctl and similar commands."""

    name = "commands"

    def line(self, text: str) -> LogRecord | None:
        first = text[:1]
        if record := _parse_line(text):
            return record
        match = (_NUMBERED if first.isdigit() or first == "[" else _NAMED).match(text)
        return _READ[match.lastgroup](text) if match and match.lastgroup else None

    def item(self, item: Item) -> Iterable[LogRecord] | None:
        report = item.get("report")
        if not isinstance(report, dict) or not isinstance(report.get("hubs"), list):
            return None
        record = reach.hubs(report["hubs"])
        return None if record is None else (record,)

    def row(self, cells: Mapping[str, str]) -> LogRecord | None:
        return disks.row(cells)
