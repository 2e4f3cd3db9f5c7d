"""Parse the logs and API responses of Ethereum execution and consensus clients.

Formats and messages are those of go-ethereum 1.9 to 1.17 (log/format.go, core/blockchain.go,
eth/catalyst/api.go), Erigon 2 and 3 (eth/stagedsync), Reth 1 and 2 (crates/node/events), Nethermind 1.x
(NLog.config), Besu 22 to 26 (XmlExtensionConfiguration.java), Lighthouse 3 to 8 (common/logging,
client/src/notifier.rs), Prysm 5 (logrus-prefixed-formatter), Teku 22 to 26 (ConsolePatternSelector.java,
EventLogger.java) and Nimbus 24 (nimbus_beacon_node.nim). Lodestar's are in `lodestar`.

Field names are normalized across clients: ``block`` and ``slot`` (the node's position), ``head`` (the sync
target), ``behind`` (blocks or slots), ``behind_s``, ``peers``, ``error`` and ``version``. A rewind has
``from_block`` and ``to_block``.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from meshlab.incident.parse.parsers.chains import lodestar
from meshlab.incident.parse.parsers.chains.limits import SYSTEM_ERRORS, find_exceeded_limit
from meshlab.incident.parse.parsers.chains.pairs import (
    parse_api_integer,
    parse_colon_pairs,
    parse_equals_pairs,
    parse_field_value,
)
from meshlab.incident.parse.parsers.classifier import MessageClassifier, normalize_level
from meshlab.incident.parse.parsers.interface import (
    NO_FIELDS,
    Item,
    LogParser,
    LogRecord,
    dispatch_by_first_character,
    omit_keys,
)
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import (
    ParsedTimestamp,
    make_dateless_timestamp,
    make_yearless_timestamp,
    parse_iso_timestamp,
    parse_log_duration,
)

MESSAGE_CLASSIFIER = MessageClassifier("ethereum.clients", parse_field_value)
# The missing dependency of a stalled node (kind "chain-stands"), stored in the field "lacks".
_MISSING_DEPENDENCIES = (
    ("consensus client", re.compile(r"(?i:consensus (?:updates|client)|beacon client)")),
    (
        "execution client",
        re.compile(r"No execution client|[Ee]xecution (?:engine|endpoint|client \w+ offline)"),
    ),
    ("peers", re.compile(r"(?i:peers|peer_?count)")),
)


UNKNOWN_FORK_ERROR = lazy_regex(
    r"UnknownFork|nsupported fork|called post-[a-z]+\b|withdrawals before shanghai"
    r"|missing (?:withdrawalsHash|withdrawals root|excessBlobGas|blobGasUsed|(?:parent)?[bB]eaconRoot|requestsHash)"
    r"|does not appear to support the required engine api methods|received an undefined execution engine error"
)
"""Errors of a client that does not support the active fork.

From go-ethereum's consensus/beacon and eth/catalyst, and Lighthouse's types and execution_layer.
"""
_FIELD_NAMES = {
    "number": "block",
    "latest_block": "block",
    "head_slot": "slot",
    "current_slot": "head",
    "connected_peers": "peers",
    "peercount": "peers",
    "peer_count": "peers",
    "err": "error",
}
_EXITS_ON_CRITICAL = ("geth", "prysm", "nimbus")
"""Clients that exit after logging at the highest level (log.Crit, log.Fatal, quit after fatal)."""

_REQUEST_TARGET = lazy_regex(r"host: Some\(\w+\(\"?([\w.:-]{1,253}?)\"?\)\), port: Some\((\d+)\)")
"""The host and port in Lighthouse's reqwest errors."""
_PLACEHOLDER_TEXT = "what stands below"
"""Used when the message starts on the next line."""
_PADDING = lazy_regex("  +")
_GETH_LINE_PATTERN = lazy_regex(
    r"\[?(TRACE|DEBUG|INFO|WARN|ERROR|CRIT|EROR|DBUG|TRCE)\]? *"
    r"\[(\d\d)-(\d\d)\|(\d\d):(\d\d):(\d\d)(?:\.(\d{1,9}))?\] ?(.*)",
    re.S,
)
_GETH_CONTINUATION = lazy_regex(r"(?!\[?[A-Z]{4,5}\]? *\[\d\d-\d\d\||\$ |\{|\d)")
_GETH_LOGFMT = lazy_regex(r"t=(\S+) lvl=(\w+) msg=(\"(?:[^\"\\]|\\.)*\"|\S*) ?(.*)", re.S)
_LIGHTHOUSE_LINE_PATTERN = lazy_regex(
    r"([A-Z][a-z]{2}) ([ \d]\d) (\d\d):(\d\d):(\d\d)\.(\d{1,9}) "
    r"(TRCE|DEBG|INFO|WARN|ERRO|CRIT|TRACE|DEBUG|ERROR) +(.*)",
    re.S,
)
_RUST_TRACING_LINE_PATTERN = lazy_regex(
    r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z) ( INFO| WARN|ERROR|DEBUG|TRACE) (?:([a-z_]\w*(?:::\w+)*): )?(.*)",
    re.S,
)
_TRACING_SPANS_PATTERN = lazy_regex(r"(?:[^{}=]{1,80}\{[^}]{0,2000}\}:? ?){1,9}(?:([a-z_]\w*(?:::\w+)*): )?")
"""Tracing spans before a message: ``make_canonical{block_hash=0x31…}: blockchain_tree: …``."""
_RETH_TARGET_PATTERN = lazy_regex(
    r"(?:op_)?reth|(?:engine|sync|net|rpc|consensus|providers|storage|trie|blockchain_tree|pruner|payload_builder|txpool)(?:::|$)"
)
"""Prefixes of Reth's tracing targets. Other programs use the same format with other targets."""
_NETHERMIND_LINE_PATTERN = lazy_regex(
    r"(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{4})\|(?:(TRACE|DEBUG|INFO|WARN|ERROR|FATAL)\|\d*\|)?(.*)", re.S
)
_NETHERMIND_CONSOLE = lazy_regex(r"(\d\d) ([A-Z][a-z]{2}) (\d\d):(\d\d):(\d\d) \| (.*)", re.S)
_BESU_LINE_PATTERN = lazy_regex(
    r"(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}[+-]\d\d:?\d\d) \| ([^|]*) \| (TRACE|DEBUG|INFO|WARN|ERROR|FATAL) *\| "
    r"([\w$.-]+) *\| ?(.*)",
    re.S,
)
_BESU_CONTINUATION = lazy_regex("#")
_TEKU_LINE_PATTERN = lazy_regex(
    r"(?:(\d{4}-\d\d-\d\d) )?(\d\d):(\d\d):(\d\d)\.(\d{3}) (TRACE|DEBUG|INFO|WARN|ERROR|FATAL) *- (.*)", re.S
)
_PRYSM_LINE_PATTERN = lazy_regex(
    r"\[(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.\d+)?)\] +(TRACE|DEBUG|INFO|WARN|ERROR|FATAL|PANIC) (?:([\w./-]+): )?(.*)",
    re.S,
)
_PRYSM_LOGFMT = lazy_regex(
    r'time="(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.\d+)?)" level=(\w+) msg=("(?:[^"\\]|\\.)*"|\S*) ?(.*)', re.S
)
_NIMBUS_LINE_PATTERN = lazy_regex(
    r"(TRC|DBG|INF|NTC|NOT|WRN|ERR|FAT) (\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)) (.*)",
    re.S,
)


def _parse_geth(text: str) -> LogRecord | None:
    match = _GETH_LINE_PATTERN.match(text)
    if match is None:
        return None
    level, *time, message = match.groups()
    timestamp = make_yearless_timestamp(*time)
    record = _make_record("erigon" if text[0] == "[" else "geth", timestamp, normalize_level(level), message)
    return record if message else record._replace(text=_PLACEHOLDER_TEXT, continuation=_GETH_CONTINUATION)


def _parse_logfmt(text: str) -> LogRecord | None:
    match = _GETH_LOGFMT.match(text) or _PRYSM_LOGFMT.match(text)
    program = "geth" if text.startswith("t=") else "prysm"
    return match and _make_record(
        program,
        parse_iso_timestamp(match[1]),
        normalize_level(match[2], "info"),
        f"{parse_field_value(match[3])} {match[4]}",
    )


def _parse_lighthouse(text: str) -> LogRecord | None:
    match = _LIGHTHOUSE_LINE_PATTERN.match(text)
    if match is None:
        return None
    *time, level, message = match.groups()
    timestamp = make_yearless_timestamp(*time)
    colon = message.find(": ")
    fields_start = message.rfind(" ", 0, colon) if colon > 0 else 0
    # Log files use a comma where the terminal uses padding.
    if message[fields_start - 1 : fields_start] == ",":
        message = message[: fields_start - 1] + message[fields_start:]
    return _make_record("lighthouse", timestamp, normalize_level(level), message, _parse_lighthouse_fields)


def _parse_dated_line(text: str) -> LogRecord | None:
    """Parse a line that starts with a digit: Reth, Besu, Nethermind or Teku."""
    match = _RUST_TRACING_LINE_PATTERN.match(text)
    if match:
        target = match[3]
        message = match[4]
        if "{" in message and (spans := _TRACING_SPANS_PATTERN.match(message)):
            target = spans[1]
            message = message[spans.end() :]
        program = _identify_rust_program(target, message)
        return _make_record(
            program, parse_iso_timestamp(match[1]), normalize_level(match[2].strip()), message
        )
    match = _BESU_LINE_PATTERN.match(text)
    if match:
        # Teku's log file uses Besu's layout, but most of its logger names start with "teku".
        program = "teku" if match[4].startswith("teku") else "besu"
        record = _make_record(program, parse_iso_timestamp(match[1]), normalize_level(match[3]), match[5])
        return (
            record if match[5] else record._replace(text=_PLACEHOLDER_TEXT, continuation=_BESU_CONTINUATION)
        )
    match = _NETHERMIND_LINE_PATTERN.match(text)
    if match:
        return _make_record(
            "nethermind", parse_iso_timestamp(match[1]), normalize_level(match[2] or ""), match[3]
        )
    return _parse_teku_or_nethermind(text)


def _identify_rust_program(target: str | None, message: str) -> str:
    if not target:
        return _identify_by_message("reth", message)
    return "reth" if _RETH_TARGET_PATTERN.match(target) else target.split("::")[0]


def _identify_by_message(client: str, message: str) -> str:
    """Return a client whose format other programs share, if the message is known. Otherwise the file name decides."""
    return client if MESSAGE_CLASSIFIER.classify(_PADDING.sub(" ", message).strip()).kind else ""


def _parse_teku_or_nethermind(text: str) -> LogRecord | None:
    match = _TEKU_LINE_PATTERN.match(text)
    if match:
        day, *time, level, message = match.groups()
        timestamp = parse_iso_timestamp(text[:23]) if day else make_dateless_timestamp(*time)
        return _make_record(_identify_by_message("teku", message), timestamp, normalize_level(level), message)
    if match := _NETHERMIND_CONSOLE.match(text):
        day, month, *time, message = match.groups()
        return _make_record("nethermind", make_yearless_timestamp(month, day, *time), "", message)
    return None


def _parse_bracketed_line(text: str) -> LogRecord | None:
    match = _PRYSM_LINE_PATTERN.match(text)
    if match:
        return _make_record("prysm", parse_iso_timestamp(match[1]), normalize_level(match[2]), match[4])
    return _parse_geth(text)


def _parse_nimbus(text: str) -> LogRecord | None:
    match = _NIMBUS_LINE_PATTERN.match(text)
    return match and _make_record(
        "nimbus", parse_iso_timestamp(match[2]), normalize_level(match[1]), match[3]
    )


def _parse_lodestar(text: str) -> LogRecord | None:
    return _make_lodestar_record(lodestar.split_line(text))


def _make_lodestar_record(line: lodestar.LodestarLine | None) -> LogRecord | None:
    if line is None:
        return None
    record = _make_record("lodestar", line.timestamp, line.level, line.message, _parse_lodestar_fields)
    if line.level in ("warning", "error"):
        return record._replace(continuation=lodestar.STACK_PATTERN)
    status = lodestar.parse_status(record.text)
    return record._replace(fields={**record.fields, **status}) if status else record


def _parse_lodestar_exit(text: str) -> LogRecord | None:
    """Parse the error with which Lodestar's command exits. Other programs use the same mark, so none is named."""
    return LogRecord(text.strip(), level="critical") if text.startswith((" ✖ ", "✖ Error")) else None


def _parse_lodestar_item(item: Item) -> LogRecord | None:
    return _make_lodestar_record(lodestar.split_item(item))


def _parse_lodestar_fields(text: str) -> Mapping[str, Any]:
    """Its pairs are separated by commas."""
    return parse_equals_pairs(text.replace(", ", " "))


def _parse_geth_fatal(text: str) -> LogRecord | None:
    """Parse geth's exit message, which has no timestamp (cmd/utils/cmd.go: Fatalf)."""
    if not re.match(r"Fatal: [A-Z]", text):
        return None
    return _make_record("geth", None, "critical", text)


_parse_line = dispatch_by_first_character(
    ("JFMASOND", _parse_lighthouse),
    ("JFMASONDE", _parse_lodestar),
    (" ✖", _parse_lodestar_exit),
    ("TDIWEC", _parse_geth),
    ("TDINWEF", _parse_nimbus),
    ("F", _parse_geth_fatal),
    ("0123", _parse_dated_line),
    ("[", _parse_bracketed_line),
    ("t", _parse_logfmt),
)


class EthereumParser(LogParser):
    """Parses the output of Ethereum execution and consensus clients."""

    name = "ethereum"

    def parse_line(self, text: str) -> LogRecord | None:
        return _parse_line(text)

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        record = _parse_json_log(item) or _parse_lodestar_item(item)
        if record is None and ("result" in item or "error" in item) and "jsonrpc" in item:
            record = _parse_rpc_response(item)
        if record is None and isinstance(item.get("data"), dict):
            record = _parse_beacon_response(item["data"])
        return None if record is None else (record,)


def _make_record(
    program: str,
    timestamp: ParsedTimestamp | None,
    level: str,
    text: str,
    parse_fields: Callable[[str], Mapping[str, Any]] = parse_equals_pairs,
) -> LogRecord:
    if "  " in text:
        text = _PADDING.sub(" ", text)
    text = text.strip()
    kind, severity, fields = MESSAGE_CLASSIFIER.classify(text)
    # The error of a served call can be any text that its caller chose.
    if not kind and level in ("warning", "error", "critical", "") and not text.startswith("Served "):
        kind, severity, _ = SYSTEM_ERRORS.classify(text)
        if not kind and level == "critical" and program in _EXITS_ON_CRITICAL:
            kind = "crash"
    if not kind:
        return LogRecord(text, timestamp, level, program, fields=fields)
    values = {_FIELD_NAMES.get(key, key): value for key, value in parse_fields(text).items()}
    if "age" in values:
        values["behind_s" if kind == "chain-behind" else "age_s"] = (
            parse_log_duration(str(values.pop("age"))) or 0.0
        )
    if "head" in fields and values.get("block") == fields["head"]:
        del values["block"]  # this number is the sync target, not the node's position
    if kind in ("bad-block", "unhealthy", "crash") and UNKNOWN_FORK_ERROR.search(text):
        values["too_old"] = "fork"
    if kind == "overload" and (limit_name := find_exceeded_limit(text)):
        values["limit"] = limit_name
    if kind == "timeout" and (target := _REQUEST_TARGET.search(text)):
        values["peer"] = f"{target[1]}:{target[2]}"
    if kind == "chain-stands":
        missing = next((name for name, pattern in _MISSING_DEPENDENCIES if pattern.search(text)), "")
        if missing:
            values["lacks"] = missing
    duration_s = parse_log_duration(str(values.get("elapsed", ""))) or 0.0
    return LogRecord(text, timestamp, severity or level, program, "", kind, {**values, **fields}, duration_s)


def _parse_lighthouse_fields(text: str) -> Mapping[str, Any]:
    """Parse the fields after a Lighthouse message, starting at the first ``key: value``."""
    match = re.search(r"(?<![\w.])[\w.]++: ", text)
    return parse_colon_pairs(text[match.start() :]) if match else NO_FIELDS


def _parse_json_log(item: Item) -> LogRecord | None:
    fields = item.get("fields")
    if "timestamp" in item and isinstance(fields, dict) and "message" in fields:
        pairs = (str(value) if key == "message" else f"{key}={value}" for key, value in fields.items())
        program = _identify_rust_program(str(item.get("target") or ""), " ".join(pairs))
        timestamp, level, text = item["timestamp"], item.get("level"), fields["message"]
        extra_fields = omit_keys(fields, "message")
    elif "msg" not in item:
        return None
    elif "lvl" in item:
        program, timestamp = ("nimbus", item["ts"]) if "ts" in item else ("geth", item.get("t"))
        level, text = item["lvl"], item["msg"]
        extra_fields = omit_keys(item, "lvl", "t", "ts", "msg")
    elif "ts" in item and item.get("level") in ("TRCE", "DEBG", "INFO", "WARN", "ERRO", "CRIT"):
        program = "lighthouse"
        timestamp, level, text = item["ts"], item["level"], item["msg"]
        extra_fields = omit_keys(item, "level", "ts", "msg")
    elif "prefix" in item and "time" in item:
        program = "prysm"
        timestamp, level, text = item["time"], item.get("level"), item["msg"]
        extra_fields = omit_keys(item, "level", "time", "msg", "prefix")
    else:
        return None
    separator, equals = (", ", ": ") if program == "lighthouse" else (" ", "=")
    details = separator.join(f"{key}{equals}{value}" for key, value in extra_fields.items())
    values = {
        key: parse_field_value(value) if isinstance(value, str) else value
        for key, value in extra_fields.items()
    }
    return _make_record(
        program,
        parse_iso_timestamp(str(timestamp)),
        normalize_level(str(level), "info"),
        f"{text} {details}",
        lambda _: values,
    )


def _parse_rpc_response(item: Item) -> LogRecord | None:
    """Parse a JSON-RPC response. The method is unknown, so a bare number is not interpreted."""
    result = item.get("result")
    if isinstance(result, dict) and "currentBlock" in result and "highestBlock" in result:
        block = parse_api_integer(result["currentBlock"])
        head = parse_api_integer(result["highestBlock"])
        fields = {"block": block, "head": head, "behind": head - block}
        text = f"syncing: at block {block} of {head}"
        return LogRecord(text, None, "warning" if head > block else "info", "", "", "chain-behind", fields)
    if isinstance(result, str) and re.match(r"0x[0-9a-fA-F]{1,16}$", result):
        value = int(result, 16)
        return LogRecord(f"JSON-RPC response: {value} ({result})", None, "info", fields={"result": value})
    if isinstance(result, str) and re.match(r"\w+/v?\d", result):
        return LogRecord(f"the client is {result}", None, "info", "", "", "state", {"version": result})
    if result is False:
        return LogRecord("JSON-RPC response: false (not syncing, if the call was eth_syncing)", None, "info")
    return None


def _parse_beacon_response(data: Mapping[str, Any]) -> LogRecord | None:
    """Parse a response to /eth/v1/node/syncing or /eth/v1/node/peer_count."""
    if "sync_distance" in data and "head_slot" in data:
        slot = parse_api_integer(data["head_slot"])
        slots_behind = parse_api_integer(data["sync_distance"])
        offline = data.get("el_offline") is True
        fields = {
            "slot": slot,
            "behind": slots_behind,
            "syncing": bool(data.get("is_syncing")),
            "el_offline": offline,
        }
        text = f"the beacon node is at slot {slot}, {slots_behind} behind" + (
            "; its execution client is offline" if offline else ""
        )
        is_optimistic = data.get("is_optimistic") is True
        text += "; its head is optimistic" if is_optimistic else ""
        kind = "chain-behind" if data.get("is_syncing") or is_optimistic else "state"
        if offline:
            kind = "chain-stands"
        return LogRecord(text, None, "info" if kind == "state" else "warning", "", "", kind, fields)
    if "connected" in data and "disconnected" in data:
        peers = parse_api_integer(data["connected"])
        kind = "state" if peers else "chain-stands"
        return LogRecord(f"the beacon node has {peers} peers", None, "info", "", "", kind, {"peers": peers})
    return None


PARSER = EthereumParser()
