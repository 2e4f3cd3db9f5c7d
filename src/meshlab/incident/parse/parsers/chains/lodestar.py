"""Split Lodestar's text and JSON lines into their parts, and read the status that it logs in every slot.

From Lodestar 1.x: packages/logger/src/utils/format.ts and packages/beacon-node/src/node/notifier.ts.
"""

from typing import Any, NamedTuple

from meshlab.incident.parse.parsers.classifier import normalize_level
from meshlab.incident.parse.parsers.interface import Item
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import ParsedTimestamp, make_yearless_timestamp, parse_iso_timestamp

_LEVELS = ("error", "warn", "info", "verbose", "debug", "trace")
_JSON_KEYS = {"context", "error", "level", "message", "module", "timestamp"}
_LINE_PATTERN = lazy_regex(
    r"(?:([A-Z][a-z]{2})-(\d\d) (\d\d):(\d\d):(\d\d)\.(\d{3}) ?|Eph -?\d+/\d+ -?[\d.]+ ?)"
    rf"\[[\w/ -]*\] +({'|'.join(_LEVELS)}): (?s:(.*))"
)
"""A line begins with the date, or with the epoch, the slot and the seconds into it."""
STACK_PATTERN = lazy_regex(r"\w*Error\b| +at ")
"""The lines that follow a message with an error."""
_STATUS_PATTERN = lazy_regex(
    r"(?:Synced|Syncing|Searching peers) - (?:.* - )?slot: (?P<clock>\d+)(?: \(skipped (?P<skipped>\d+)\))?"
    r" - head: (?:\(slot -(?P<behind>\d+)\) |(?P<head>\d+) )?"
)
_PEERS_PATTERN = lazy_regex(r" - peers: (\d+)")
_FINALIZED_PATTERN = lazy_regex(r" - finalized: \S+:(\d+)")


class LodestarLine(NamedTuple):
    timestamp: ParsedTimestamp | None
    level: str
    message: str


def split_line(text: str) -> LodestarLine | None:
    match = _LINE_PATTERN.match(text)
    if match is None:
        return None
    month, day, *time, level, message = match.groups()
    timestamp = make_yearless_timestamp(month, day, *time) if month else None
    return LodestarLine(timestamp, _normalize_level(level), message)


def split_item(item: Item) -> LodestarLine | None:
    """Return a JSON line with the message that the text format would have. Other users of winston lack ``module``."""
    if not {"level", "message", "module"} <= item.keys() <= _JSON_KEYS or item["level"] not in _LEVELS:
        return None
    message = " ".join(filter(None, (str(item["message"]), _format_context(item.get("context")))))
    if error := _format_context(item.get("error")):
        message += f" - {error}"
    timestamp = parse_iso_timestamp(str(item.get("timestamp")))
    return LodestarLine(timestamp, _normalize_level(item["level"]), message)


def parse_status(message: str) -> dict[str, Any] | None:
    """Return the fields of a status line. Its ``slot`` is the clock's, and the head is given relative to that."""
    match = _STATUS_PATTERN.match(message)
    if match is None:
        return None
    clock_slot = int(match["clock"])
    head_slot = int(match["head"] or clock_slot - int(match["behind"] or match["skipped"] or 0))
    fields: dict[str, Any] = {"slot": head_slot, "behind": clock_slot - head_slot, "at_head": True}
    if peers := _PEERS_PATTERN.search(message):
        fields["peers"] = int(peers[1])
    if finalized := _FINALIZED_PATTERN.search(message):
        fields["finalized_epoch"] = int(finalized[1])
    if "exec-block: syncing" in message or "exec-block: invalid" in message:
        fields["unverified"] = True
    return fields


def _normalize_level(level: str) -> str:
    return "debug" if level == "verbose" else normalize_level(level)


def _format_context(context: object) -> str:
    if not isinstance(context, dict):
        return str(context or "")
    return ", ".join(f"{key}={value}" for key, value in context.items() if key != "stack")
