"""Parse the logs and API responses of Solana validators (Agave, Jito and Solana Labs).

Formats and messages are those of Agave 4 (core/src/replay_stage.rs, validator.rs, system_monitor_service.rs;
rpc/src/rpc_health.rs; metrics/src/datapoint.rs) and, where they differ, of Agave 2 and Solana 1.10 to 1.18.
Field names match the Ethereum parser: ``slot``, ``head``, ``behind``, ``peers``, ``error`` and ``version``.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings
from meshlab.incident.parse.parsers.chains.limits import SYSTEM_ERRORS, find_exceeded_limit
from meshlab.incident.parse.parsers.chains.pairs import parse_equals_pairs, parse_field_value
from meshlab.incident.parse.parsers.classifier import MessageClassifier, normalize_level
from meshlab.incident.parse.parsers.interface import Item, LogParser, LogRecord
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import parse_iso_timestamp, parse_spelled_duration

_CLASSIFIER = MessageClassifier("solana.validator", parse_field_value)
_DATAPOINT_CLASSIFIER = MessageClassifier("solana.datapoints", parse_field_value)
"""Classifies metrics (``datapoint: name[,tag=…] key=value …``), which make up most of a validator's log."""
_LOG_LINE_PATTERN = lazy_regex(
    r"\[(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?Z) (INFO|WARN|ERROR|DEBUG|TRACE) +([\w:-]+)\] ?(.*)",
    re.S,
)
# The group "message" holds the panic's location and message.
_PANIC_PATTERN = lazy_regex(
    r"(?:\n?thread '(?P<thread>[^'\n]*)'(?: \(\d+\))? (?:panicked at |(?=has overflowed its stack)))"
    r"(?P<message>.*)",
    re.S,
)
_BACKTRACE_PATTERN = lazy_regex(r"stack backtrace:|note: .*RUST_BACKTRACE")
"""Parts of a panic that other threads' output can separate from it."""
_SOURCE_LOCATION = lazy_regex(r"(?P<place>[\w./-]+\.rs:\d+:\d+):?\n?")
_VALIDATOR_CRATE_PATTERN = lazy_regex(
    r"(?:accounts-db|core|gossip|ledger|local-cluster|poh|rpc|runtime|svm|turbine|validator)/src/"
)
"""Source directories that identify a validator panic if the thread name does not."""
_CONTINUATION = lazy_regex(r"(?!\[?\d{4}-\d\d-\d\d|\{|\$ |thread ')")
"""A panic or multi-line value continues up to the next timestamped line."""
_CATCHUP = lazy_regex(
    r"(?:\S+ )?(?P<behind>\d+) slot\(s\) (?P<where>behind|ahead) \(us:(?P<slot>\d+) them:(?P<head>\d+)\)(?P<rest>.*)"
)
_CAUGHT_UP = lazy_regex(r"\w{32,44} has caught up \(us:(?P<slot>\d+) them:(?P<head>\d+)\)")


class SolanaParser(LogParser):
    """Parses Solana validator output, and the panics of any Rust program."""

    name = "solana"

    def parse_line(self, text: str) -> LogRecord | None:
        first_character = text[:1]
        if first_character == "[":
            match = _LOG_LINE_PATTERN.match(text)
            return _parse_log_line(*match.groups()) if match else None
        if first_character == "t":
            match = _PANIC_PATTERN.match(text)
            return _parse_panic(match["thread"], match["message"]) if match else None
        if first_character in ("n", "s") and _BACKTRACE_PATTERN.match(text):
            return LogRecord(text, None, "info")
        if "(us:" in text:
            return _parse_catchup(text)
        return None

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        if "jsonrpc" not in item:
            return None
        record = _parse_rpc_response(item.get("result"), item.get("error"))
        return None if record is None else (record,)


def _parse_log_line(timestamp: str, level: str, module: str, text: str) -> LogRecord:
    program = "solana" if module.startswith(("solana", "agave", "jito")) else module.split("::")[0]
    is_datapoint = text.startswith("datapoint: ")
    # `text[11:]` is the text after that prefix.
    if is_datapoint:
        kind, severity, fields = _DATAPOINT_CLASSIFIER.classify(text[11:])
        if kind:
            fields = {"point": re.split("[ ,]", text[11:], maxsplit=1)[0], **parse_equals_pairs(text)}
            if "message" in fields:
                text = f"panic in {fields.get('thread', '?')}: {fields['message']}"
                fields["error"] = fields.pop("message")
                kind = _classify_panic(text)
    else:
        text = text.strip()
        kind, severity, fields = _CLASSIFIER.classify(text)
        if not kind and level in ("WARN", "ERROR"):
            kind, severity, _ = SYSTEM_ERRORS.classify(text)
    if kind in ("overload", "crash") and (limit_name := find_exceeded_limit(text)):
        fields = {**fields, "limit": limit_name}
    duration_s = parse_spelled_duration(str(fields.get("took", ""))) or 0.0
    continuation = _CONTINUATION if (is_datapoint and text.count('"') % 2) or not text else None
    # A placeholder for a message that starts on the next line.
    text = text or "what stands below"
    time, level = parse_iso_timestamp(timestamp), severity or normalize_level(level)
    return LogRecord(
        text, time, level, program, kind=kind, fields=fields, duration_s=duration_s, continuation=continuation
    )


def _parse_panic(thread: str, body: str) -> LogRecord:
    """Parse a panic. Its message is quoted (before Rust 1.73) or on the next line."""
    body = body.split("\nstack backtrace:")[0].split("\nnote: ")[0].strip()
    location = _SOURCE_LOCATION.search(body)
    message = _SOURCE_LOCATION.sub("", body).strip(" ,'\n") or "the process exited"
    fields = {"thread": thread, "error": message, **({"place": location["place"]} if location else {})}
    if limit_name := find_exceeded_limit(message):
        fields["limit"] = limit_name
    is_validator = thread.startswith("sol") or (
        location is not None and _VALIDATOR_CRATE_PATTERN.match(location["place"])
    )
    program = "solana" if is_validator else ""
    text = f"panic in {thread}: {message}"
    return LogRecord(
        text, None, "critical", program, "", _classify_panic(message), fields, continuation=_CONTINUATION
    )


def _classify_panic(panic: str) -> str:
    kind = SYSTEM_ERRORS.classify(panic).kind
    return kind if kind in ("corrupt", "nospace") else "crash"


def _parse_catchup(text: str) -> LogRecord | None:
    """Parse the output of ``solana catchup``."""
    match = _CATCHUP.match(text)
    if match:
        slots_behind = int(match["behind"]) if match["where"] == "behind" else -int(match["behind"])
        fields = {"behind": slots_behind, "slot": int(match["slot"]), "head": int(match["head"])}
        kind, level = ("chain-behind", "warning") if slots_behind > 0 else ("state", "info")
        return LogRecord(text, None, level, "solana", "", kind, fields)
    match = _CAUGHT_UP.match(text)
    if match:
        fields = {"behind": 0, "slot": int(match["slot"]), "head": int(match["head"])}
        return LogRecord(text, None, "info", "solana", "", "healthy", fields)
    return None


def _parse_rpc_response(result: object, error: object) -> LogRecord | None:
    """Parse a JSON-RPC response. The method is unknown, so a bare number is not interpreted."""
    if isinstance(error, dict):
        data = error.get("data")
        slots_behind = data.get("numSlotsBehind") if isinstance(data, dict) else None
        text = str(error.get("message", ""))
        # -32005 is Solana's JSON-RPC error for an unhealthy node.
        if error.get("code") == -32005 or slots_behind is not None:
            kind, fields = ("chain-behind", {"behind": slots_behind}) if slots_behind else ("unhealthy", {})
            return LogRecord(text, None, "warning", "solana", "", kind, fields)
        return LogRecord(f"JSON-RPC error: {text}", None, "error", fields={"error": text})
    if result == "ok":
        return LogRecord("the validator reports healthy", None, "info", "solana", "", "healthy")
    if isinstance(result, int) and not isinstance(result, bool):
        return LogRecord(f"JSON-RPC response: {result}", None, "info", fields={"result": result})
    return _parse_rpc_result(result) if isinstance(result, dict) else None


def _parse_rpc_result(result: Mapping[str, Any]) -> LogRecord | None:
    fields: dict[str, Any]
    if "absoluteSlot" in result:
        fields = {
            "slot": result["absoluteSlot"],
            "block": result.get("blockHeight"),
            "epoch": result.get("epoch"),
        }
        text = f"the validator is at slot {fields['slot']}, block {fields['block']}, epoch {fields['epoch']}"
    elif "solana-core" in result:
        fields = {"version": str(result["solana-core"])}
        text = f"the validator has version {fields['version']}"
    elif "current" in result and "delinquent" in result:
        lagging = [str(validator.get("nodePubkey")) for validator in as_mappings(result["delinquent"])]
        fields = {"delinquent": lagging[:100]}
        text = f"{len(lagging)} of {len(lagging) + len(as_mappings(result['current']))} validators are delinquent"
    elif "slot" in as_mapping(result.get("context")):
        fields = {"slot": result["context"]["slot"]}
        text = f"response at slot {fields['slot']}"
    else:
        return None
    return LogRecord(text, None, "info", "solana", kind="state", fields=fields)


PARSER = SolanaParser()
