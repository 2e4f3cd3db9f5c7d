"""What commands print about the network, disks and memory of a machine."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping

from meshlab.incident.parse.parsers.commands import disks, interfaces, reach, settings
from meshlab.incident.parse.parsers.interface import Family, Item, LogRecord

_Read = Callable[[str], LogRecord | None]
_BY_FIRST: dict[str, tuple[_Read, ...]] = {
    " ": (disks.memory, reach.path, interfaces.rule, reach.curl),
    "\t": (interfaces.rule,),
    "#": (interfaces.rule,),
    "*": (reach.curl, interfaces.rule),
    "-": (reach.ping, interfaces.rule),
    ":": (interfaces.rule,),
    "C": (interfaces.rule,),
    "D": (disks.written,),
    "H": (reach.report,),
    "J": (disks.written,),
    "L": (disks.processors,),
    "P": (reach.ping,),
    "R": (disks.written,),
    "S": (reach.report, disks.health, disks.written),
    "a": (disks.processors, settings.setting),
    "c": (reach.curl, settings.setting),
    "d": (settings.setting,),
    "f": (disks.written, settings.setting),
    "k": (settings.setting,),
    "l": (interfaces.packet,),
    "m": (settings.setting,),
    "n": (settings.setting,),
    "o": (settings.setting,),
    "p": (reach.ping, settings.setting),
    "r": (settings.setting,),
    "s": (disks.health, settings.setting),
    "t": (reach.route, interfaces.packet, interfaces.rule),
    "u": (settings.setting,),
    "v": (settings.setting,),
}
"""What reads a line, by its first character: a line of others is refused at once."""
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
        for read in _BY_FIRST.get(first, ()):
            said = read(text)
            if said is not None:
                return said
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
