"""Parse the log and API responses of java-tron.

Format and messages are those of java-tron 3 to 4.8 (framework/src/main/resources/logback.xml, Manager.java,
SyncService.java, TronNetDelegate.java, PeerManager.java). Timestamps have no date. Lines without a timestamp,
such as stack traces and the peer list logged every ten seconds, continue the previous entry. Field names match
the Ethereum parser: ``block``, ``behind``, ``peers``, ``error`` and ``version``.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any

from meshlab.base.parsing.coercion import as_mappings
from meshlab.incident.parse.parsers.chains.limits import SYSTEM_ERRORS, find_exceeded_limit
from meshlab.incident.parse.parsers.chains.pairs import parse_api_integer, parse_field_value
from meshlab.incident.parse.parsers.classifier import MessageClassifier, normalize_level
from meshlab.incident.parse.parsers.interface import Item, LogParser, LogRecord
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import ParsedTimestamp, make_dateless_timestamp, parse_time_of_day

_CLASSIFIER = MessageClassifier("tron.node", parse_field_value)
_UNKNOWN_RULE_ERROR = lazy_regex(r"Bad chain parameter id|[Nn]ot support code|not yet hard forked")
"""Errors of a release that predates an approved network proposal (ProposalUtil.java)."""
_LOG_LINE_PATTERN = lazy_regex(
    r"(\d\d):(\d\d):(\d\d)\.(\d{3}) (TRACE|DEBUG|INFO|WARN|ERROR) +\[([^\]]*)\] \[([\w.$]+)\]"
    r"\((\w+\.java:\d+|\?:\?)\) ?(.*)",
    re.S,
)
_JVM_CRASH = "\n# A fatal error has been detected by the Java Runtime Environment"
_CONTINUATION = lazy_regex(r"(?!\d\d:\d\d:\d\d\.\d{3} |\{|\$ |```)")
_STACK_FRAME_PATTERN = lazy_regex(r"\n[ \t]+(?:at |\.\.\. \d+ (?:common frames|more))[^\n]*")
_CAUSED_BY_PATTERN = lazy_regex(r"\nCaused by: ([^\n]+)")
_PEER_STATS_PATTERN = lazy_regex(r"=+ Peer stats: all (\d+), active (\d+), passive (\d+)")
_REMAINING_BLOCKS_PATTERN = lazy_regex(r"(?:\nsyncToFetchSize:(\d+)(?:\nsync\w+:-?\d+)*)?\nremainNum:(\d+)")
"""The blocks that are queued for fetching from a peer, and those that it has beyond them."""


class TronParser(LogParser):
    """Parses java-tron output."""

    name = "tron"

    def parse_line(self, text: str) -> LogRecord | None:
        match = _LOG_LINE_PATTERN.match(text) if text[2:3] == ":" else None
        if match is None:
            return None
        *time, level, _, _, location, message = match.groups()
        timestamp = make_dateless_timestamp(*time)
        if _JVM_CRASH in message:  # The JVM prints this after any line.
            text = message[message.index(_JVM_CRASH) :].strip()
            record = LogRecord(text, timestamp, "critical", "tron", "", "crash", continuation=_CONTINUATION)
        elif location.startswith(("PeerManager", "SyncPool")) and (
            peers := _PEER_STATS_PATTERN.search(message)
        ):
            record = _parse_peer_stats(timestamp, peers, message)
        else:
            record = _make_record(timestamp, normalize_level(level), message.strip())
        if record.kind:  # An onset and a trend need no date.
            return record._replace(fields={**record.fields, "time_of_day_s": parse_time_of_day(*time)})
        return record

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        if "solidityBlock" in item and "block" in item:
            return (_parse_node_info(item),)
        header = item.get("block_header")
        if isinstance(header, dict) and isinstance(header.get("raw_data"), dict):
            return (_parse_head_block(header["raw_data"]),)
        return None


def _make_record(timestamp: ParsedTimestamp | None, level: str, text: str) -> LogRecord:
    kind, severity, fields = _CLASSIFIER.classify(text)
    causes = _CAUSED_BY_PATTERN.findall(text) if "\n" in text else []
    if level in ("warning", "error") and kind in ("", "bad-block"):
        error = SYSTEM_ERRORS.classify(text)
        kind, severity = error.kind or kind, error.severity or severity
    if causes:
        fields = {**fields, "cause": causes[-1]}
    if kind == "bad-block" and _UNKNOWN_RULE_ERROR.search(text):
        fields = {**fields, "too_old": "rule"}
    if kind == "overload" and (limit_name := find_exceeded_limit(text)):
        fields = {**fields, "limit": limit_name}
    # The fallback is a placeholder for a message that starts on the next line.
    text = _STACK_FRAME_PATTERN.sub("", text) or "what stands below"
    return LogRecord(
        text, timestamp, severity or level, "tron", kind=kind, fields=fields, continuation=_CONTINUATION
    )


def _parse_peer_stats(timestamp: ParsedTimestamp | None, stats: re.Match[str], message: str) -> LogRecord:
    """Summarize a peer list as the peer count and the largest block lag."""
    peers = int(stats[1])
    counts = _REMAINING_BLOCKS_PATTERN.findall(message)
    behind = max((int(queued or 0) + int(remaining) for queued, remaining in counts), default=0)
    kind = "chain-behind" if behind else "state"
    if not peers:
        kind = "chain-stands"
    text = f"{peers} peers ({stats[2]} active)" + (f", {behind} blocks behind them" if behind else "")
    level = "info" if kind == "state" else "warning"
    fields: dict[str, Any] = {"peers": peers, "behind": behind, **({} if peers else {"lacks": "peers"})}
    return LogRecord(text, timestamp, level, "tron", "", kind, fields, continuation=_CONTINUATION)


def _parse_node_info(item: Item) -> LogRecord:
    """Parse a ``/wallet/getnodeinfo`` response, which includes the time of the request."""
    time_ms = item.get("currentTimeMillis")
    timestamp = ParsedTimestamp(time_ms / 1000, 1e-3) if isinstance(time_ms, int) else None
    peers = as_mappings(item.get("peerList"))
    config = item.get("configNodeInfo")
    fields = {
        "block": _parse_block_number(item["block"]),
        "solid_block": _parse_block_number(item["solidityBlock"]),
        "behind": max((parse_api_integer(peer.get("remainNum")) for peer in peers), default=0),
        "peers": item.get("currentConnectCount", len(peers)),
        "version": config.get("codeVersion", "") if isinstance(config, dict) else "",
    }
    behind = f", {fields['behind']} behind its peers" if fields["behind"] else ""
    text = (
        f"the node has version {fields['version']}, block {fields['block']}{behind}, {fields['peers']} peers"
    )
    kind = "chain-stands" if fields["peers"] == 0 else "state"
    if fields["behind"]:
        kind = "chain-behind"
    return LogRecord(text, timestamp, "info" if kind == "state" else "warning", "tron", "", kind, fields)


def _parse_head_block(block: Mapping[str, Any]) -> LogRecord:
    """Parse a ``/wallet/getnowblock`` response. Its timestamp is the block's, not the request's."""
    fields = {
        "block": block.get("number", 0),
        "block_time_s": parse_api_integer(block.get("timestamp")) / 1000,
    }
    return LogRecord(
        f"the node's newest block is {fields['block']}", None, "info", "tron", "", "state", fields
    )


def _parse_block_number(block: object) -> int:
    match = re.match(r"Num:(\d+)", str(block))
    return int(match[1]) if match else 0


PARSER = TronParser()
