"""Parse the logs and API responses of Ethereum execution and consensus clients.

Formats and messages are those of go-ethereum 1.9 to 1.17 (log/format.go, core/blockchain.go,
eth/catalyst/api.go), Erigon 2 and 3 (eth/stagedsync), Reth 1 and 2 (crates/node/events), Nethermind 1.x
(NLog.config), Besu 22 to 26 (XmlExtensionConfiguration.java), Lighthouse 3 to 8 (common/logging,
client/src/notifier.rs), Prysm 5 (logrus-prefixed-formatter), Teku 22 to 26 (ConsolePatternSelector.java,
EventLogger.java) and Nimbus 24 (nimbus_beacon_node.nim).

Field names are normalized across clients: ``block`` and ``slot`` (the node's position), ``head`` (the sync
target), ``behind`` (blocks or slots), ``behind_s``, ``peers``, ``error`` and ``version``. A rewind has
``from_block`` and ``to_block``.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from meshlab.incident.parse.parsers.chains.limits import limit
from meshlab.incident.parse.parsers.chains.pairs import entries, number, pairs, plain
from meshlab.incident.parse.parsers.classifier import Words, level_of
from meshlab.incident.parse.parsers.interface import NOTHING, Family, Item, LogRecord, by_first_character
from meshlab.incident.parse.timestamps import Stamp, dateless, full, span, time_of_day, yearless

MESSAGES = Words("ethereum.clients", plain)
ANYWHERE = (
    ("o space left on device", "nospace", "critical"),
    ("orrupt", "corrupt", "critical"),
    ("CORRUPT", "corrupt", "critical"),
    ("issing trie node", "corrupt", "error"),
    ("ould not find block in DB", "corrupt", "error"),
    ("in the chain between ancients and", "corrupt", "critical"),
    ("retrieve genesis from ancient", "corrupt", "critical"),
    ("nsupported fork", "bad-block", "error"),
    ("oo many open files", "overload", "error"),
    ("annot allocate memory", "overload", "error"),
)
"""Substrings that classify any warning or error. Most omit their first letter to match either case."""
_LACKS = (
    ("consensus client", re.compile(r"(?i:consensus (?:updates|client)|beacon client)")),
    ("execution client", re.compile(r"No execution client|[Ee]xecution (?:engine|endpoint)")),
    ("peers", re.compile(r"(?i:peers|peer_?count)")),
)


TOO_OLD = re.compile(
    r"UnknownFork|nsupported fork|called post-[a-z]+\b|withdrawals before shanghai"
    r"|missing (?:withdrawalsHash|withdrawals root|excessBlobGas|blobGasUsed|(?:parent)?[bB]eaconRoot|requestsHash)"
    r"|does not appear to support the required engine api methods|received an undefined execution engine error"
)
"""Errors of a client that does not support the active fork.

From go-ethereum's consensus/beacon and eth/catalyst, and Lighthouse's types and execution_layer.
"""
_NAMES = {
    "number": "block",
    "latest_block": "block",
    "head_slot": "slot",
    "current_slot": "head",
    "connected_peers": "peers",
    "peercount": "peers",
    "peer_count": "peers",
    "err": "error",
}
_ENDS_BY_IT = ("geth", "prysm", "nimbus")
"""Clients that exit after logging at the highest level (log.Crit, log.Fatal, quit after fatal)."""

_ASKED = re.compile(r"host: Some\(\w+\(\"?([\w.:-]{1,253}?)\"?\)\), port: Some\((\d+)\)")
"""The host and port in Lighthouse's reqwest errors."""
_BELOW = "what stands below"
"""Used when the message starts on the next line."""
_WIDE = re.compile("  +")
_GETH = re.compile(
    r"\[?(TRACE|DEBUG|INFO|WARN|ERROR|CRIT|EROR|DBUG|TRCE)\]? *"
    r"\[(\d\d)-(\d\d)\|(\d\d):(\d\d):(\d\d)(?:\.(\d{1,9}))?\] ?(.*)",
    re.S,
)
_GETH_MORE = re.compile(r"(?!\[?[A-Z]{4,5}\]? *\[\d\d-\d\d\||\$ |\{|\d)")
_GETH_LOGFMT = re.compile(r"t=(\S+) lvl=(\w+) msg=(\"(?:[^\"\\]|\\.)*\"|\S*) ?(.*)", re.S)
_LIGHTHOUSE = re.compile(
    r"([A-Z][a-z]{2}) ([ \d]\d) (\d\d):(\d\d):(\d\d)\.(\d{1,9}) "
    r"(TRCE|DEBG|INFO|WARN|ERRO|CRIT|TRACE|DEBUG|ERROR) +(.*)",
    re.S,
)
_TRACING = re.compile(
    r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}Z) ( INFO| WARN|ERROR|DEBUG|TRACE) (?:([a-z_]\w*(?:::\w+)*): )?(.*)",
    re.S,
)
_SPANS = re.compile(r"(?:[^{}=]{1,80}\{[^}]{0,2000}\}:? ?){1,9}(?:([a-z_]\w*(?:::\w+)*): )?")
"""Tracing spans before a message: ``make_canonical{block_hash=0x31…}: blockchain_tree: …``."""
_RETH = re.compile(
    r"(?:op_)?reth|(?:engine|sync|net|rpc|consensus|providers|storage|trie|blockchain_tree|pruner|payload_builder|txpool)(?:::|$)"
)
"""Prefixes of Reth's tracing targets. Other programs use the same format with other targets."""
_NETHERMIND = re.compile(
    r"(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{4})\|(?:(TRACE|DEBUG|INFO|WARN|ERROR|FATAL)\|\d*\|)?(.*)", re.S
)
_NETHERMIND_CONSOLE = re.compile(r"(\d\d) ([A-Z][a-z]{2}) (\d\d):(\d\d):(\d\d) \| (.*)", re.S)
_BESU = re.compile(
    r"(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3}[+-]\d\d:?\d\d) \| ([^|]*) \| (TRACE|DEBUG|INFO|WARN|ERROR|FATAL) *\| "
    r"([\w$.-]+) *\| ?(.*)",
    re.S,
)
_BESU_MORE = re.compile("#")
_TEKU = re.compile(
    r"(?:(\d{4}-\d\d-\d\d) )?(\d\d):(\d\d):(\d\d)\.(\d{3}) (TRACE|DEBUG|INFO|WARN|ERROR|FATAL) *- (.*)", re.S
)
_PRYSM = re.compile(
    r"\[(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.\d+)?)\] +(TRACE|DEBUG|INFO|WARN|ERROR|FATAL|PANIC) (?:([\w./-]+): )?(.*)",
    re.S,
)
_PRYSM_LOGFMT = re.compile(
    r'time="(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.\d+)?)" level=(\w+) msg=("(?:[^"\\]|\\.)*"|\S*) ?(.*)', re.S
)
_NIMBUS = re.compile(
    r"(TRC|DBG|INF|NTC|NOT|WRN|ERR|FAT) (\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)) (.*)",
    re.S,
)


def _geth(text: str) -> LogRecord | None:
    match = _GETH.match(text)
    if match is None:
        return None
    level, month, day, hours, minutes, seconds, fraction, message = match.groups()
    stamp = yearless(month, day, time_of_day(hours, minutes, seconds, fraction), fraction)
    record = _said("erigon" if text[0] == "[" else "geth", stamp, level_of(level), message)
    return record if message else record._replace(text=_BELOW, more=_GETH_MORE)


def _logfmt(text: str) -> LogRecord | None:
    match = _GETH_LOGFMT.match(text) or _PRYSM_LOGFMT.match(text)
    program = "geth" if text.startswith("t=") else "prysm"
    return match and _said(
        program, full(match[1]), level_of(match[2], "info"), f"{plain(match[3])} {match[4]}"
    )


def _lighthouse(text: str) -> LogRecord | None:
    match = _LIGHTHOUSE.match(text)
    if match is None:
        return None
    month, day, hours, minutes, seconds, fraction, level, message = match.groups()
    stamp = yearless(month, day, time_of_day(hours, minutes, seconds, fraction), fraction)
    colon = message.find(": ")
    fields_start = message.rfind(" ", 0, colon) if colon > 0 else 0
    if (
        message[fields_start - 1 : fields_start] == ","
    ):  # log files use a comma where the terminal uses padding
        message = message[: fields_start - 1] + message[fields_start:]
    return _said("lighthouse", stamp, level_of(level), message, _of_lighthouse)


def _dated(text: str) -> LogRecord | None:
    """Parse a line that starts with a digit: Reth, Besu, Nethermind or Teku."""
    match = _TRACING.match(text)
    if match:
        target = match[3]
        message = match[4]
        if "{" in message and (spans := _SPANS.match(message)):
            target = spans[1]
            message = message[spans.end() :]
        program = "reth" if target is None or _RETH.match(target) else target.split("::")[0]
        return _said(program, full(match[1]), level_of(match[2].strip()), message)
    match = _BESU.match(text)
    if match:
        # Teku's log file uses Besu's layout, but most of its logger names start with "teku".
        program = "teku" if match[4].startswith("teku") else "besu"
        record = _said(program, full(match[1]), level_of(match[3]), match[5])
        return record if match[5] else record._replace(text=_BELOW, more=_BESU_MORE)
    match = _NETHERMIND.match(text)
    if match:
        return _said("nethermind", full(match[1]), level_of(match[2] or ""), match[3])
    return _teku(text)


def _teku(text: str) -> LogRecord | None:
    match = _TEKU.match(text)
    if match:
        day, hours, minutes, seconds, fraction, level, message = match.groups()
        clock = time_of_day(hours, minutes, seconds, fraction)
        stamp = full(text[:23]) if day else dateless(clock, fraction)
        return _said("teku", stamp, level_of(level), message)
    match = _NETHERMIND_CONSOLE.match(text)
    if match:
        stamp = yearless(match[2], match[1], time_of_day(match[3], match[4], match[5]))
        return _said("nethermind", stamp, "", match[6])
    return None


def _bracketed(text: str) -> LogRecord | None:
    match = _PRYSM.match(text)
    if match:
        return _said("prysm", full(match[1]), level_of(match[2]), match[4])
    return _geth(text)


def _nimbus(text: str) -> LogRecord | None:
    match = _NIMBUS.match(text)
    return _said("nimbus", full(match[2]), level_of(match[1]), match[3]) if match else None


def _fatal(text: str) -> LogRecord | None:
    """Parse geth's exit message, which has no timestamp (cmd/utils/cmd.go: Fatalf)."""
    if not re.match(r"Fatal: [A-Z]", text):
        return None
    return _said("geth", None, "critical", text)


_parse_line = by_first_character(
    ("JFMASOND", _lighthouse),
    ("TDIWEC", _geth),
    ("TDINWEF", _nimbus),
    ("F", _fatal),
    ("0123", _dated),
    ("[", _bracketed),
    ("t", _logfmt),
)


class Ethereum(Family):
    """Parses the output of Ethereum execution and consensus clients."""

    name = "ethereum"

    def line(self, text: str) -> LogRecord | None:
        return _parse_line(text)

    def item(self, item: Item) -> Iterable[LogRecord] | None:
        record = _logged(item)
        if record is None and ("result" in item or "error" in item) and "jsonrpc" in item:
            record = _answered(item)
        if record is None and isinstance(item.get("data"), dict):
            record = _beacon(item["data"])
        return None if record is None else (record,)


def _said(
    program: str,
    stamp: Stamp | None,
    level: str,
    text: str,
    read: Callable[[str], Mapping[str, Any]] = pairs,
) -> LogRecord:
    if "  " in text:
        text = _WIDE.sub(" ", text)
    text = text.strip()
    kind, severity, fields = MESSAGES.of(text)
    if not kind and level in ("warning", "error", "critical", ""):
        kind, severity = next(
            ((kind, part_level) for part, kind, part_level in ANYWHERE if part in text), ("", "")
        )
        if not kind and level == "critical" and program in _ENDS_BY_IT:
            kind = "crash"
    if not kind:
        return LogRecord(text, stamp, level, program, fields=fields)
    values = {_NAMES.get(key, key): value for key, value in read(text).items()}
    if "age" in values:
        values["behind_s" if kind == "chain-behind" else "age_s"] = span(str(values.pop("age"))) or 0.0
    if "head" in fields and values.get("block") == fields["head"]:
        del values["block"]  # this number is the sync target, not the node's position
    if kind in ("bad-block", "unhealthy", "crash") and TOO_OLD.search(text):
        values["too_old"] = "fork"
    if kind == "overload" and (limit_name := limit(text)):
        values["limit"] = limit_name
    if kind == "timeout" and (target := _ASKED.search(text)):
        values["peer"] = f"{target[1]}:{target[2]}"
    if kind == "chain-stands":
        missing = next((name for name, pattern in _LACKS if pattern.search(text)), "")
        if missing:
            values["lacks"] = missing
    duration_s = span(str(values.get("elapsed", ""))) or 0.0
    return LogRecord(text, stamp, severity or level, program, "", kind, {**values, **fields}, duration_s)


def _of_lighthouse(text: str) -> Mapping[str, Any]:
    """Parse the fields after a Lighthouse message, starting at the first ``key: value``."""
    match = re.search(r"(?<![\w.])[\w.]++: ", text)
    return entries(text[match.start() :]) if match else NOTHING


def _logged(item: Item) -> LogRecord | None:
    fields = item.get("fields")
    if "timestamp" in item and isinstance(fields, dict) and "message" in fields:
        program = "reth"
        stamp = item["timestamp"]
        level = item.get("level")
        text = fields["message"]
        extra_fields = {key: value for key, value in fields.items() if key != "message"}
    elif "msg" not in item:
        return None
    elif "lvl" in item:
        program, stamp = ("nimbus", item["ts"]) if "ts" in item else ("geth", item.get("t"))
        level = item["lvl"]
        text = item["msg"]
        extra_fields = {key: value for key, value in item.items() if key not in ("lvl", "t", "ts", "msg")}
    elif "ts" in item and item.get("level") in ("TRCE", "DEBG", "INFO", "WARN", "ERRO", "CRIT"):
        program = "lighthouse"
        stamp = item["ts"]
        level = item["level"]
        text = item["msg"]
        extra_fields = {key: value for key, value in item.items() if key not in ("level", "ts", "msg")}
    elif "prefix" in item and "time" in item:
        program = "prysm"
        stamp = item["time"]
        level = item.get("level")
        text = item["msg"]
        extra_fields = {
            key: value for key, value in item.items() if key not in ("level", "time", "msg", "prefix")
        }
    else:
        return None
    separator, equals = (", ", ": ") if program == "lighthouse" else (" ", "=")
    details = separator.join(f"{key}{equals}{value}" for key, value in extra_fields.items())
    values = {key: plain(value) if isinstance(value, str) else value for key, value in extra_fields.items()}
    return _said(
        program, full(str(stamp)), level_of(str(level), "info"), f"{text} {details}", lambda _: values
    )


def _answered(item: Item) -> LogRecord | None:
    """Parse a JSON-RPC response. The method is unknown, so a bare number is not interpreted."""
    result = item.get("result")
    if isinstance(result, dict) and "currentBlock" in result and "highestBlock" in result:
        block = number(result["currentBlock"])
        head = number(result["highestBlock"])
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


def _beacon(data: Mapping[str, Any]) -> LogRecord | None:
    """Parse a response to /eth/v1/node/syncing or /eth/v1/node/peer_count."""
    if "sync_distance" in data and "head_slot" in data:
        slot = number(data["head_slot"])
        behind = number(data["sync_distance"])
        offline = data.get("el_offline") is True
        fields = {
            "slot": slot,
            "behind": behind,
            "syncing": bool(data.get("is_syncing")),
            "el_offline": offline,
        }
        text = f"the beacon node is at slot {slot}, {behind} behind" + (
            "; its execution client is offline" if offline else ""
        )
        kind = "chain-behind" if data.get("is_syncing") else "state"
        if offline:
            kind = "chain-stands"
        return LogRecord(text, None, "info" if kind == "state" else "warning", "", "", kind, fields)
    if "connected" in data and "disconnected" in data:
        peers = number(data["connected"])
        kind = "state" if peers else "chain-stands"
        return LogRecord(f"the beacon node has {peers} peers", None, "info", "", "", kind, {"peers": peers})
    return None
