"""Parse reachability and path MTU results from ping, traceroute, tracepath, mtr and curl.

Formats follow iputils 20161105 to 2024, BusyBox, traceroute 2.1, mtr 0.9x, and curl 7 and 8. All lines of a
command form one record, because the result comes last.
"""

import re
from collections.abc import Sequence
from typing import Any

from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import ParsedTimestamp, parse_ctime, parse_iso_timestamp

_DEFAULT_PING_BYTES = 56
"""Pings of this size are no evidence about the MTU."""
_PING_HEADER_PATTERN = lazy_regex(
    r"PING (?P<name>[^\s(]{1,255}) ?(?:\((?P<address>[^)\s]{1,255})\))?(?: from \S{1,99}(?: \S{1,40})?)?:? "
    r"(?P<size>\d{1,6})(?:\((?P<packet>\d{1,6})\))?(?: data)? bytes"
)
_PING_CONTINUATION = lazy_regex(
    r"(?:\[\d+\.\d+\] )?(?:\d+ bytes from |From |no answer yet|\S*ping6?: (?:local error|send)|--- .* ping statistics"
    r"|\d+ packets transmitted|rtt |round-trip |Request timeout|Warning: time)"
)
_PING_REPLY_PATTERN = lazy_regex(r"(?:^|\n)(?:\[(\d{9,11}\.\d+)\] )?\d+ bytes from ")
_PACKET_COUNTS = lazy_regex(r"(?<!\d)(\d{1,9}) packets transmitted, (\d{1,9}) (?:packets )?received")
_AVERAGE_RTT = lazy_regex(r"(?:rtt|round-trip) min/avg/max\S* = [\d.]+/([\d.]+)/")
_REPLY_RTT_PATTERN = lazy_regex(r" time[=<]([\d.]+) ?ms")
_MTU_PATTERN = lazy_regex(r"\bmtu ?= ?(\d+)")
_UNREACHABLE = lazy_regex(
    r"(?:Destination|Network|No route)[^\n]*[Uu]nreachable|Network is unreachable|No route to host"
)

_TRACEROUTE_HEADER_PATTERN = lazy_regex(r"traceroute6? to (\S+) \(([^)]+)\), (\d+) hops max")
_TRACEROUTE_CONTINUATION = lazy_regex(r"\s*\d+\s+\S")
_TRACEROUTE_HOP_PATTERN = lazy_regex(r"\n\s*(\d+)\s+(.*)")
_TRACEPATH_HOP_PATTERN = lazy_regex(r" ?\d+\??: +(?:\[LOCALHOST\]|no reply|\S+ +.*\d ?ms\b)")
_TRACEPATH_CONTINUATION = lazy_regex(r" ?\d+\??: | +(?:Resume|Too many hops): ")
_PATH_MTU = lazy_regex(r"\bpmtu (\d+)")

_MTR_HEADER_PATTERN = lazy_regex(
    r"(?:Start: (?P<start>[^\n]+)(?:\n|$))?(?:HOST: (?P<host>\S+) +Loss%[^\n]*)?"
)
_MTR_CONTINUATION = lazy_regex(r"HOST: | +\d+\.")
_NUMBER = r"(\d+(?:\.\d+)?)"
_MTR_HOP = lazy_regex(rf"\n +(\d+)\.\|?-*\s*(\S+) +{_NUMBER}%? +(\d+)" + rf" +{_NUMBER}" * 4)

_CURL_ERROR_PATTERN = lazy_regex(r"curl: \((\d+)\) ([^\n]*)")
_CURL_CONTINUATION = lazy_regex(r"(?!.*curl: \(\d)(?:[*<>{}] |[<>]$| +% Total | +Dload |[ \d]+ .*--:--:--)")
"""Verbose and progress output. The final error is a separate record."""
_CURL_BEGIN = lazy_regex(
    r" +% Total +% Received"
    r"|\* +(?:Trying|Connected to|Host \S+ was resolved|Could not resolve|connect to \S+ port|Rebuilt URL)"
)
_CURL_KINDS = {
    6: ("dns", "error"),
    28: ("timeout", "error"),
    **dict.fromkeys((35, 51, 53, 54, 58, 59, 60, 77, 80, 82, 83, 90, 91), ("certificate", "error")),
    **dict.fromkeys((52, 55, 56), ("refused", "warning")),
}
"""The kind and level for each exit code. See EXIT CODES in the curl manual."""


def parse_ping(text: str) -> LogRecord | None:
    """Parse a ping run. A run with a non-default packet size counts as an MTU test."""
    match = _PING_HEADER_PATTERN.match(text)
    if match is None:
        return _parse_ping_fragment(text)
    target = match["address"] or match["name"]
    size = int(match["size"])
    counts = _PACKET_COUNTS.search(text)
    replies = len(_PING_REPLY_PATTERN.findall(text))
    sent, received = (int(counts[1]), int(counts[2])) if counts else (replies, replies)
    fields: dict[str, int | float | str | bool] = {"target": target, "size": size, "passed": received > 0}
    if match["packet"]:
        fields["packet"] = int(match["packet"])
    if counts:
        fields |= {"sent": sent, "received": received}
    if average := _AVERAGE_RTT.search(text):
        fields["rtt_ms"] = float(average[1])
    elif rtts := _REPLY_RTT_PATTERN.findall(text):
        fields["rtt_ms"] = round(sum(map(float, rtts)) / len(rtts), 3)
    mtu = _MTU_PATTERN.search(text)
    if mtu:
        fields["mtu"] = int(mtu[1])
    times = [line[1] for line in _PING_REPLY_PATTERN.finditer(text) if line[1]]
    timestamp = ParsedTimestamp(float(times[-1]), 1e-6) if times else None
    summary = f"{received} of {sent} pings of {size} bytes to {target} were answered"
    if not counts and not replies:
        kind, level = "", "info"
        summary = f"pings of {size} bytes to {target}"
    elif unreachable := _UNREACHABLE.search(text):
        fields["error"] = unreachable[0]
        kind, level = "timeout", "error"
        summary += f": {unreachable[0]}"
    elif size != _DEFAULT_PING_BYTES or mtu:
        kind = "mtu"
        level = "info" if received else "warning"
        summary += f"; the path has MTU {mtu[1]}" if mtu else ""
    else:
        kind, level = ("healthy", "info") if received == sent else ("timeout", "warning")
    return LogRecord(summary, timestamp, level, "ping", target, kind, fields, continuation=_PING_CONTINUATION)


def _parse_ping_fragment(text: str) -> LogRecord | None:
    """Parse ping output that lacks the header line."""
    statistics = re.match(r"--- (\S+) ping statistics ---", text)
    counts = _PACKET_COUNTS.search(text)
    if statistics or (counts and counts.start() == 0):
        target = statistics[1] if statistics else ""
        if counts is None:
            return LogRecord(
                f"pings to {target}", None, "info", "ping", target, continuation=_PING_CONTINUATION
            )
        sent = int(counts[1])
        received = int(counts[2])
        kind, level = ("healthy", "info") if received == sent else ("timeout", "warning")
        fields = {"target": target, "sent": sent, "received": received, "passed": received > 0}
        text = f"{received} of {sent} pings to {target or 'an unknown host'} were answered"
        return LogRecord(text, None, level, "ping", target, kind, fields, continuation=_PING_CONTINUATION)
    dns_error = re.match(
        r"\S*ping6?: (\S+): (Name or service not known|.*[Nn]ame resolution.*|bad address.*)", text
    )
    if dns_error:
        return LogRecord(text, None, "error", "ping", dns_error[1], "dns", {"target": dns_error[1]})
    reply = re.match(r"(?:\[\d+\.\d+\] )?(\d+) bytes from (\S+?):? .*(?:icmp_)?seq=\d+ .*time=([\d.]+)", text)
    if reply:
        fields = {"target": reply[2], "passed": True, "rtt_ms": float(reply[3])}
        return LogRecord(text, None, "info", "ping", reply[2], "healthy", fields)
    return None


def parse_traceroute(text: str) -> LogRecord | None:
    """Parse a traceroute into its last responding hop."""
    match = _TRACEROUTE_HEADER_PATTERN.match(text)
    if match is None:
        return None
    hops = [(int(line[1]), line[2]) for line in _TRACEROUTE_HOP_PATTERN.finditer(text)]
    responding_hops = [(number, hop) for number, hop in hops if re.search(r"\d ms", hop)]
    number, last_hop = responding_hops[-1] if responding_hops else (0, "nobody")
    reached = match[2] in re.split(r"[\s()]+", last_hop)
    fields = {"target": match[2], "hops": number, "passed": reached}
    if not hops:
        kind, level, summary = "", "info", text
    elif reached:
        kind, level, summary = "healthy", "info", f"{match[2]} is reached over {number} hops"
    else:
        kind, level = "timeout", "warning"
        summary = (
            f"{match[2]} is not reached: the last that answers is {last_hop.split('  ')[0]}, hop {number}"
        )
    record = LogRecord(summary, None, level, "traceroute", match[2], kind=kind, fields=fields)
    return record.continued_by(_TRACEROUTE_CONTINUATION)


def parse_tracepath(text: str) -> LogRecord | None:
    """Parse the path MTU from tracepath output."""
    if not _TRACEPATH_HOP_PATTERN.match(text):
        return None
    sizes = [int(size) for size in _PATH_MTU.findall(text)]
    reached = " reached" in text
    fields = {"passed": reached, **({"mtu": min(sizes)} if sizes else {})}
    summary = f"the path has MTU {min(sizes)}" if sizes else "a path"
    summary += ", destination reached" if reached else ""
    record = LogRecord(summary, None, "info", "tracepath", kind="mtu" if sizes else "", fields=fields)
    return record.continued_by(_TRACEPATH_CONTINUATION)


def parse_mtr_report(text: str) -> LogRecord | None:
    """Parse the last hop of an mtr text report."""
    match = _MTR_HEADER_PATTERN.match(text)
    if match is None or not match[0]:
        return None
    hops = _MTR_HOP.findall(text)
    start = match["start"] or ""
    timestamp = parse_iso_timestamp(start) or parse_ctime(start)
    if timestamp is None and not match["host"]:
        return None
    if not hops:
        return LogRecord(text, timestamp, "info", "mtr", continuation=_MTR_CONTINUATION)
    number, target, loss_percent, sent, _, average, _, worst = hops[-1]
    record = _make_hop_record(
        target, int(number), float(loss_percent), int(sent), float(average), float(worst)
    )
    return record._replace(timestamp=timestamp, continuation=_MTR_CONTINUATION)


def parse_mtr_hops(hops: Sequence[Any]) -> LogRecord | None:
    """Parse the last hop of an mtr JSON report."""
    last_hop = hops[-1] if hops else None
    if not isinstance(last_hop, dict):
        return None
    numbers = {name: value for name, value in last_hop.items() if isinstance(value, (int, float))}
    loss_percent, sent, average, worst = (
        float(numbers.get(name, 0)) for name in ("Loss%", "Snt", "Avg", "Wrst")
    )
    return _make_hop_record(str(last_hop.get("host", "")), len(hops), loss_percent, int(sent), average, worst)


def _make_hop_record(
    target: str, hops: int, loss_percent: float, sent: int, average_ms: float, worst_ms: float
) -> LogRecord:
    fields = {"target": target, "hops": hops, "loss_percent": loss_percent, "sent": sent}
    fields |= {"rtt_ms": average_ms, "worst_ms": worst_ms, "passed": loss_percent < 100}
    kind, level = ("timeout", "warning") if loss_percent else ("healthy", "info")
    summary = f"{loss_percent:g}% of {sent} packets to {target} are lost over {hops} hops, {average_ms:g} ms"
    return LogRecord(summary, None, level, "mtr", target, kind, fields)


def parse_curl(text: str) -> LogRecord | None:
    """Parse curl's verbose output or its final error."""
    failure = _CURL_ERROR_PATTERN.search(text)
    if failure is None:
        record = LogRecord(text.strip(), None, "info", "curl", continuation=_CURL_CONTINUATION)
        return record if _CURL_BEGIN.match(text) else None
    code = int(failure[1])
    message = failure[2]
    kind, level = _CURL_KINDS.get(code, ("unhealthy", "error"))
    # Exit code 7 is "failed to connect", which covers both cases.
    if code == 7:
        kind = "timeout" if re.search(r"timed out|No route|unreachable", text) else "refused"
    endpoint = re.search(r"(?:connect to|resolve host:?|Connection to) (\S+)(?: port (\d+))?", message)
    target = endpoint[1] if endpoint else ""
    fields = {"code": code, "target": target}
    if endpoint and endpoint[2]:
        fields["port"] = int(endpoint[2])
    return LogRecord(f"curl: {message}", None, level, "curl", target, kind, fields)
