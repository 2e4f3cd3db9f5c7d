"""Whether something is reached, and by packets of what size: ping, traceroute, tracepath, mtr, curl.

As iputils 20161105 to 2024, BusyBox, traceroute 2.1, mtr 0.9x and curl 7 and 8 print it. A command's lines are one
record: what it found out stands at its end.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import Stamp, ctime, full

_USUAL = 56
"""Bytes that ping sends where nobody asks for a size: they say nothing of large packets."""
_PING = re.compile(
    r"PING (?P<name>[^\s(]{1,255}) ?(?:\((?P<address>[^)\s]{1,255})\))?(?: from \S{1,99}(?: \S{1,40})?)?:? "
    r"(?P<size>\d{1,6})(?:\((?P<packet>\d{1,6})\))?(?: data)? bytes"
)
_PING_MORE = re.compile(
    r"(?:\[\d+\.\d+\] )?(?:\d+ bytes from |From |no answer yet|\S*ping6?: (?:local error|send)|--- .* ping statistics"
    r"|\d+ packets transmitted|rtt |round-trip |Request timeout|Warning: time)"
)
_REPLY = re.compile(r"(?:^|\n)(?:\[(\d{9,11}\.\d+)\] )?\d+ bytes from ")
_COUNTED = re.compile(r"(?<!\d)(\d{1,9}) packets transmitted, (\d{1,9}) (?:packets )?received")
_ROUND = re.compile(r"(?:rtt|round-trip) min/avg/max\S* = [\d.]+/([\d.]+)/")
_TIME = re.compile(r" time[=<]([\d.]+) ?ms")
_MTU = re.compile(r"\bmtu ?= ?(\d+)")
_UNREACHABLE = re.compile(
    r"(?:Destination|Network|No route)[^\n]*[Uu]nreachable|Network is unreachable|No route to host"
)

_ROUTE = re.compile(r"traceroute6? to (\S+) \(([^)]+)\), (\d+) hops max")
_ROUTE_MORE = re.compile(r"\s*\d+\s+\S")
_HOP = re.compile(r"\n\s*(\d+)\s+(.*)")
_PATH = re.compile(r" ?\d+\??: +(?:\[LOCALHOST\]|no reply|\S+ +.*\d ?ms\b)")
_PATH_MORE = re.compile(r" ?\d+\??: | +(?:Resume|Too many hops): ")
_PATH_MTU = re.compile(r"\bpmtu (\d+)")

_MTR = re.compile(r"(?:Start: (?P<start>[^\n]+)(?:\n|$))?(?:HOST: (?P<host>\S+) +Loss%[^\n]*)?")
_MTR_MORE = re.compile(r"HOST: | +\d+\.")
_NUMBER = r"(\d+(?:\.\d+)?)"
_MTR_HOP = re.compile(rf"\n +(\d+)\.\|?-*\s*(\S+) +{_NUMBER}%? +(\d+)" + rf" +{_NUMBER}" * 4)

_CURL = re.compile(r"curl: \((\d+)\) ([^\n]*)")
_CURL_MORE = re.compile(r"(?!.*curl: \(\d)(?:[*<>{}] |[<>]$| +% Total | +Dload |[ \d]+ .*--:--:--)")
"""What belongs to a request; how it ended is a record of its own."""
_CURL_BEGIN = re.compile(
    r" +% Total +% Received"
    r"|\* +(?:Trying|Connected to|Host \S+ was resolved|Could not resolve|connect to \S+ port|Rebuilt URL)"
)
_CURL_KINDS = {
    6: ("dns", "error"),
    28: ("timeout", "error"),
    **dict.fromkeys((35, 51, 53, 54, 58, 59, 60, 77, 80, 82, 83, 90, 91), ("certificate", "error")),
    **dict.fromkeys((52, 55, 56), ("refused", "warning")),
}
"""What curl's exit codes mean, where the words do not say it better; see EXIT CODES in its manual."""


def ping(text: str) -> LogRecord | None:
    """Gives what a ping found out; one of an unusual size says whether packets of that size pass."""
    match = _PING.match(text)
    if match is None:
        return _ping_alone(text)
    target = match["address"] or match["name"]
    size = int(match["size"])
    counted = _COUNTED.search(text)
    replies = len(_REPLY.findall(text))
    sent, received = (int(counted[1]), int(counted[2])) if counted else (replies, replies)
    fields: dict[str, int | float | str | bool] = {"target": target, "size": size, "passed": received > 0}
    if match["packet"]:
        fields["packet"] = int(match["packet"])
    if counted:
        fields |= {"sent": sent, "received": received}
    if average := _ROUND.search(text):
        fields["rtt_ms"] = float(average[1])
    elif each := _TIME.findall(text):
        fields["rtt_ms"] = round(sum(map(float, each)) / len(each), 3)
    most = _MTU.search(text)
    if most:
        fields["mtu"] = int(most[1])
    times = [found[1] for found in _REPLY.finditer(text) if found[1]]
    stamp = Stamp(float(times[-1]), 1e-6) if times else None
    passed = f"{received} of {sent} pings of {size} bytes to {target} were answered"
    if not counted and not replies:
        return LogRecord(
            f"pings of {size} bytes to {target}", stamp, "info", "ping", target, "", fields, more=_PING_MORE
        )
    if unreachable := _UNREACHABLE.search(text):
        fields["error"] = unreachable[0]
        kind = "timeout"
        level = "error"
        passed += f": {unreachable[0]}"
    elif size != _USUAL or most:
        kind = "mtu"
        level = "info" if received else "warning"
        passed += f"; the path has MTU {most[1]}" if most else ""
    else:
        kind, level = ("healthy", "info") if received == sent else ("timeout", "warning")
    return LogRecord(passed, stamp, level, "ping", target, kind, fields, more=_PING_MORE)


def _ping_alone(text: str) -> LogRecord | None:
    """Gives what a line of ping says whose beginning was not saved."""
    statistics = re.match(r"--- (\S+) ping statistics ---", text)
    counted = _COUNTED.search(text)
    if statistics or (counted and counted.start() == 0):
        target = statistics[1] if statistics else ""
        if counted is None:
            return LogRecord(f"pings to {target}", None, "info", "ping", target, more=_PING_MORE)
        sent = int(counted[1])
        received = int(counted[2])
        kind, level = ("healthy", "info") if received == sent else ("timeout", "warning")
        fields = {"target": target, "sent": sent, "received": received, "passed": received > 0}
        text = f"{received} of {sent} pings to {target or 'an unknown host'} were answered"
        return LogRecord(text, None, level, "ping", target, kind, fields, more=_PING_MORE)
    unknown = re.match(
        r"\S*ping6?: (\S+): (Name or service not known|.*[Nn]ame resolution.*|bad address.*)", text
    )
    if unknown:
        return LogRecord(text, None, "error", "ping", unknown[1], "dns", {"target": unknown[1]})
    reply = re.match(r"(?:\[\d+\.\d+\] )?(\d+) bytes from (\S+?):? .*(?:icmp_)?seq=\d+ .*time=([\d.]+)", text)
    if reply:
        fields = {"target": reply[2], "passed": True, "rtt_ms": float(reply[3])}
        return LogRecord(text, None, "info", "ping", reply[2], "healthy", fields)
    return None


def route(text: str) -> LogRecord | None:
    """Gives how far a traceroute came."""
    match = _ROUTE.match(text)
    if match is None:
        return None
    hops = [(int(found[1]), found[2]) for found in _HOP.finditer(text)]
    answered = [(number, hop) for number, hop in hops if re.search(r"\d ms", hop)]
    number, last = answered[-1] if answered else (0, "nobody")
    reached = match[2] in last
    fields = {"target": match[2], "hops": number, "passed": reached}
    if not hops:
        return LogRecord(text, None, "info", "traceroute", match[2], "", fields, more=_ROUTE_MORE)
    told = f"{match[2]} is reached over {number} hops"
    if not reached:
        told = f"{match[2]} is not reached: the last that answers is {last.split('  ')[0]}, hop {number}"
    kind, level = ("healthy", "info") if reached else ("timeout", "warning")
    return LogRecord(told, None, level, "traceroute", match[2], kind, fields, more=_ROUTE_MORE)


def path(text: str) -> LogRecord | None:
    """Gives what tracepath found out of the path's packet size."""
    if not _PATH.match(text):
        return None
    sizes = [int(size) for size in _PATH_MTU.findall(text)]
    reached = " reached" in text
    fields = {"passed": reached, **({"mtu": min(sizes)} if sizes else {})}
    told = f"the path has MTU {min(sizes)}" if sizes else "a path"
    told += ", destination reached" if reached else ""
    return LogRecord(told, None, "info", "tracepath", "", "mtu" if sizes else "", fields, more=_PATH_MORE)


def report(text: str) -> LogRecord | None:
    """Gives what a report of mtr says of the last hop."""
    match = _MTR.match(text)
    if match is None or not match[0]:
        return None
    hops = _MTR_HOP.findall(text)
    start = match["start"] or ""
    stamp = full(start) or ctime(start)
    if stamp is None and not match["host"]:
        return None
    if not hops:
        return LogRecord(text, stamp, "info", "mtr", more=_MTR_MORE)
    number, target, lost, sent, _, average, _, worst = hops[-1]
    said = _last_hop(target, int(number), float(lost), int(sent), float(average), float(worst))
    return said._replace(stamp=stamp, more=_MTR_MORE)


def hubs(hops: Sequence[Any]) -> LogRecord | None:
    """Gives what mtr's report as JSON says of the last hop."""
    last = hops[-1] if hops else None
    if not isinstance(last, dict):
        return None
    known = {name: value for name, value in last.items() if isinstance(value, (int, float))}
    lost, sent, average, worst = (float(known.get(name, 0)) for name in ("Loss%", "Snt", "Avg", "Wrst"))
    return _last_hop(str(last.get("host", "")), len(hops), lost, int(sent), average, worst)


def _last_hop(target: str, hops: int, lost: float, sent: int, average: float, worst: float) -> LogRecord:
    fields = {"target": target, "hops": hops, "loss_percent": lost, "sent": sent}
    fields |= {"rtt_ms": average, "worst_ms": worst, "passed": lost < 100}
    kind, level = ("timeout", "warning") if lost else ("healthy", "info")
    told = f"{lost:g}% of {sent} packets to {target} are lost over {hops} hops, {average:g} ms"
    return LogRecord(told, None, level, "mtr", target, kind, fields)


def curl(text: str) -> LogRecord | None:
    """Gives how a request ended that curl made."""
    ended = _CURL.search(text)
    if ended is None:
        return (
            LogRecord(text.strip(), None, "info", "curl", more=_CURL_MORE)
            if _CURL_BEGIN.match(text)
            else None
        )
    code = int(ended[1])
    words = ended[2]
    kind, level = _CURL_KINDS.get(code, ("unhealthy", "error"))
    if code == 7:
        kind = "timeout" if re.search(r"timed out|No route|unreachable", text) else "refused"
    to = re.search(r"(?:connect to|resolve host:?|Connection to) (\S+)(?: port (\d+))?", words)
    of = to[1] if to else ""
    fields = {"code": code, "target": of, **({"port": int(to[2])} if to and to[2] else {})}
    return LogRecord(f"curl: {words}", None, level, "curl", of, kind, fields)
