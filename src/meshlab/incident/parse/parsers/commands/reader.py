"""Dispatch the output of network, disk and memory commands to the matching parser."""

import re
from collections.abc import Iterable, Mapping

from meshlab.incident.parse.parsers.commands import disks, interfaces, reachability, settings
from meshlab.incident.parse.parsers.interface import Item, LogParser, LogRecord, dispatch_by_first_character

# Each parser is listed with the characters that its lines can start with.
_parse_line = dispatch_by_first_character(
    (" ", disks.parse_free),
    (" ", reachability.parse_tracepath),
    ("*c", reachability.parse_curl),
    ("-Pp", reachability.parse_ping),
    ("t", reachability.parse_traceroute),
    ("lt", interfaces.parse_packet),
    (" \t#*-:Ct", interfaces.parse_firewall_rule),
    (" ", reachability.parse_curl),
    ("HS", reachability.parse_mtr_report),
    ("Ss", disks.parse_smart),
    ("DJRSf", disks.parse_fio),
    ("La", disks.parse_iostat_cpu),
    ("acdfkmnoprsuv", settings.parse_setting),
)
_STARTS_WITH_NUMBER = re.compile(
    r"(?P<link>\d+: [\w.@-]+: <)|(?P<packet>(?:\d{4}-\d\d-\d\d )?\d\d:\d\d:\d\d\.\d{6} "
    r"|\d{9,11}\.\d{6} |\d+ packets? [crd])"
    r"|(?P<ping>\d+ (?:bytes from|packets transm)|\[\d{9,11}\.\d+\] )|(?P<path>\d+\??:  )|(?P<rule>\[\d+:\d+\] -)"
)
"""Many other formats also start with a number, so the first character is not enough."""
_PARSERS_BY_GROUP = {
    "link": interfaces.parse_link,
    "packet": interfaces.parse_packet,
    "ping": reachability.parse_ping,
    "path": reachability.parse_tracepath,
    "rule": interfaces.parse_firewall_rule,
    "job": disks.parse_fio,
}
_STARTS_WITH_NAME = re.compile(
    r"[\w.@-]+(?:(?P<link>: mtu \d| +(?:UP|DOWN|UNKNOWN|LOWERLAYERDOWN) )|(?P<job>: \(g)|(?P<rule> +\w+ +-- ))"
)
"""Lines that start with a user-chosen name: an interface, a fio job or an iptables chain."""


class CommandOutputParser(LogParser):
    """Parses the output of ping, mtr, curl, ip, nft, df, iostat, smartctl and similar commands."""

    name = "commands"

    def parse_line(self, text: str) -> LogRecord | None:
        first_character = text[:1]
        if record := _parse_line(text):
            return record
        match = (
            _STARTS_WITH_NUMBER if first_character.isdigit() or first_character == "[" else _STARTS_WITH_NAME
        ).match(text)
        return _PARSERS_BY_GROUP[match.lastgroup](text) if match and match.lastgroup else None

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        report = item.get("report")
        if not isinstance(report, dict) or not isinstance(report.get("hubs"), list):
            return None
        record = reachability.parse_mtr_hops(report["hubs"])
        return None if record is None else (record,)

    def parse_row(self, cells: Mapping[str, str]) -> LogRecord | None:
        return disks.parse_disk_row(cells)
