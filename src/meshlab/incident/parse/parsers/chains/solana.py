"""Solana: the log of a validator (Agave, Jito's fork of it, the older Solana Labs one), and what its API answers.

Formats and messages are those of Agave 4 (core/src/replay_stage.rs, validator.rs, system_monitor_service.rs;
rpc/src/rpc_health.rs; metrics/src/datapoint.rs) and, where they were others, of Agave 2 and Solana 1.10 to 1.18.
The names of fields are those of the Ethereum reader: ``slot``, ``head``, ``behind``, ``peers``, ``error``, ``version``.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

from meshlab.incident.parse.parsers.chains.limits import limit
from meshlab.incident.parse.parsers.chains.openings import Openings
from meshlab.incident.parse.parsers.chains.pairs import pairs
from meshlab.incident.parse.parsers.interface import Family, Item, LogRecord, objects
from meshlab.incident.parse.timestamps import full

_WORDS = Openings(
    (
        (
            "chain-behind",
            "warning",
            (
                r"health check: behind by (?P<behind>\d+) slots: me=(?P<slot>\d+),.*cluster=(?P<head>\d+)",
                r"Starting up from local state at slot (?P<slot>\d+), which is \*older\*.* slot (?P<head>\d+)",
                r"Local snapshot from slot (?P<slot>\d+) is too old.* slot (?P<head>\d+)",
            ),
        ),
        (
            "chain-stands",
            "warning",
            (
                r"Waiting for (?P<stake>\d+)% of activated stake at slot (?P<slot>\d+) to be in gossip",
                r"PARTITION DETECTED waiting to join heaviest fork: (?P<head>\d+)",
                r"Replay is stuck",
                r"Vote account .*Unable to vote",
                r"The authorized keypair .*Unable to vote",
                r"No authorized voter .*Unable to vote",
                r"health check: blockstore does not contain any",
            ),
        ),
        (
            "healthy",
            "notice",
            (
                r"Supermajority reached, (?P<stake>\d+)%",
                r"PARTITION resolved",
                r"Validator initialized",
                r"All RPC nodes ok",
            ),
        ),
        (
            "bad-block",
            "error",
            (
                r"Cluster duplicate confirmed slot (?P<slot>\d+) with hash (?P<theirs>\w+), but our version has hash",
                r"repair duplicate slot: (?P<slot>\d+) more than .{1,60} freeze a block with bankhash (?P<theirs>\w+)",
                r"slot (?P<slot>\d+) failed to (?:verify|freeze): (?P<error>.*)",
                r"slot (?P<slot>\d+) failed to freeze, (?P<error>bank hash mismatch)",
                r"[Bb]ank hash mismatch",
                r"verify failed: slot: (?P<slot>\d+)",
                r"For slot (?P<slot>\d+),? the (?:gossip duplicate confirmed|leader said)",
                r"Ledger .* (?:failed|verification failed) at slot:? (?P<slot>\d+)",
                r"Notifying repair service to repair duplicate slot: (?P<slot>\d+)",
                r"purging duplicate slot: (?P<slot>\d+)",
                r"PoH bank for slot (?P<slot>\d+) is building on duplicate slot",
                r"Trying to dump slot (?P<slot>\d+) with correct_hash",
                r"\S+ dropped vote .* failed to match hash",
            ),
        ),
        (
            "corrupt",
            "critical",
            (r"Verifying accounts failed", r"Snapshot bank for slot (?P<slot>\d+) failed to verify"),
        ),
        (
            "overload",
            "error",
            (r"Failed to map the data file \(size: (?P<size>\d+)\): (?P<error>[^.]*)",),
        ),
        (
            "snapshot",
            "",
            (
                r"Downloading a (?:newer )?snapshot for slot (?P<slot>\d+)",
                r"Loading bank from (?:full )?snapshot",
                r"Loading snapshot package",
                r"Generating snapshot archive for slot (?P<slot>\d+)",
                r"snapshot untar took (?P<took>\S+)",
                r"The snapshot download is too slow, throughput: (?P<speed>[\d.]+) < min speed (?P<needed>[\d.]+)",
                r"No snapshot package found",
            ),
        ),
        (
            "unhealthy",
            "error",
            (
                r"(?P<twice>duplicate) running instances of the same validator node",
                r"(?P<limit>[a-z]+(?:\.\w+)+): recommended=(?P<recommended>\d+),? current=(?P<current>\d+),? too small",
            ),
        ),
        (
            "state",
            "info",
            (r"(?P<limit>[a-z]+(?:\.\w+)+): recommended=(?P<recommended>\d+) current=(?P<current>\d+)",),
        ),
        ("started", "notice", (r"Starting validator with",)),
        ("stopped", "notice", (r"Validator exiting", r"Received exit request")),
        ("crash", "critical", (r"Failed to start validator", r"Stopping \S+ Fatal error")),
        (
            "",
            "",
            (
                r"(?:agave|solana|jito)-validator (?P<version>\d.*)",
                r"new fork:(?P<slot>\d+) parent:",
                r"bank frozen: (?P<slot>\d+)",
                r"ledger processed in (?P<took>.*?)\. root slot is (?P<slot>\d+)",
            ),
        ),
    )
)
_POINTS = Openings(
    (
        ("crash", "critical", (r"panic\b",)),
        ("bad-block", "", (r"replay-stage-mark_dead_slot\b", r"bank_hash_mismatch\b")),
        ("unhealthy", "error", (r"blockstore_error\b", r"tower_error\b", r"optimistic_slot_not_rooted\b")),
        ("sample", "", (r"memory-stats\b", r"clean_accounts\b")),
        ("started", "notice", (r"validator-new\b",)),
        (
            "",
            "",
            (
                r"tower-vote latest=(?P<slot>\d+)i",
                r"optimistic_slot slot=(?P<slot>\d+)i",
                r"bank_frozen slot=(?P<slot>\d+)i",
            ),
        ),
    )
)
"""Points of measurement (``datapoint: name[,tag=…] key=value …``) that decide; most of a validator's log is points."""
_LINE = re.compile(
    r"\[(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?Z) (INFO|WARN|ERROR|DEBUG|TRACE) +([\w:-]+)\] ?(.*)",
    re.S,
)
_LEVELS = {"INFO": "info", "WARN": "warning", "ERROR": "error", "DEBUG": "debug", "TRACE": "debug"}
_PANIC = re.compile(
    r"(?:\n?thread '(?P<thread>[^'\n]*)'(?: \(\d+\))? (?:panicked at |(?=has overflowed its stack)))"
    r"(?P<said>.*)",
    re.S,
)
_TRACE = re.compile(r"stack backtrace:|note: .*RUST_BACKTRACE")
"""What belongs to a panic, where lines of other threads came between."""
_PLACE = re.compile(r"(?P<place>[\w./-]+\.rs:\d+:\d+):?\n?")
_CRATES = re.compile(
    r"(?:accounts-db|core|gossip|ledger|local-cluster|poh|rpc|runtime|svm|turbine|validator)/src/"
)
"""Folders of the validator's source, by which a panic without a thread's name is known."""
_ANYWHERE = (
    ("oo many open files", "crash"),
    ("annot allocate memory", "crash"),
    ("orrupt", "corrupt"),
    ("o space left on device", "nospace"),
    ("Load from snapshot failed", "corrupt"),
    ("failed to load bank: ", "corrupt"),
    ("Snapshot bank ", "corrupt"),
)
"""What decides in the words of a panic; the first that is found counts."""
_UNSTAMPED = re.compile(r"(?!\[?\d{4}-\d\d-\d\d|\{|\$ |thread ')")
"""What follows a panic, and a value that goes on, until the next line with a time."""
_CATCHUP = re.compile(
    r"(?:\S+ )?(?P<behind>\d+) slot\(s\) (?P<where>behind|ahead) \(us:(?P<slot>\d+) them:(?P<head>\d+)\)(?P<rest>.*)"
)
_CAUGHT_UP = re.compile(r"\w{32,44} has caught up \(us:(?P<slot>\d+) them:(?P<head>\d+)\)")
_LENGTH = re.compile(r"(\d+(?:\.\d+)?) ?(days?|hours?|minutes?|seconds?|ms|s|m|h)\b")
_SECONDS = {"d": 86400.0, "h": 3600.0, "m": 60.0, "s": 1.0, "ms": 1e-3}


class Solana(Family):
    """A validator of Solana; and panics of programs written in Rust, which look alike whoever made them."""

    name = "solana"

    def line(self, text: str) -> LogRecord | None:
        first = text[:1]
        if first == "[":
            match = _LINE.match(text)
            return _logged(*match.groups()) if match else None
        if first == "t":
            match = _PANIC.match(text)
            return _panic(match["thread"], match["said"]) if match else None
        if first in ("n", "s") and _TRACE.match(text):
            return LogRecord(text, None, "info")
        if "(us:" in text:
            return _catchup(text)
        return None

    def item(self, item: Item) -> Iterable[LogRecord] | None:
        if "jsonrpc" not in item:
            return None
        said = _answered(item.get("result"), item.get("error"))
        return None if said is None else (said,)


def _logged(stamp: str, level: str, module: str, text: str) -> LogRecord:
    program = "solana" if module.startswith(("solana", "agave", "jito")) else module.split("::")[0]
    point = text.startswith("datapoint: ")
    if point:
        kind, severity, fields = _POINTS.of(text[11:])
        if kind:
            fields = {"point": re.split("[ ,]", text[11:], maxsplit=1)[0], **pairs(text)}
            if "message" in fields:
                text = f"panic in {fields.get('thread', '?')}: {fields['message']}"
                fields["error"] = fields.pop("message")
                kind = _decided(text)
    else:
        text = text.strip()
        kind, severity, fields = _WORDS.of(text)
        if not kind and level in ("WARN", "ERROR") and "o space left on device" in text:
            kind, severity = "nospace", "critical"
    if kind in ("overload", "crash") and (reached := limit(text)):
        fields = {**fields, "limit": reached}
    took = _seconds(str(fields.get("took", "")))
    more = _UNSTAMPED if (point and text.count('"') % 2) or not text else None
    text = text or "what stands below"
    return LogRecord(
        text, full(stamp), severity or _LEVELS[level], program, "", kind, fields, took, more=more
    )


def _panic(thread: str, said: str) -> LogRecord:
    """Gives what a panic says: its words stand in quotes (before Rust 1.73) or on the next line."""
    said = said.split("\nstack backtrace:")[0].split("\nnote: ")[0].strip()
    place = _PLACE.search(said)
    words = _PLACE.sub("", said).strip(" ,'\n") or "the process exited"
    fields = {"thread": thread, "error": words, **({"place": place["place"]} if place else {})}
    if reached := limit(words):
        fields["limit"] = reached
    own = thread.startswith("sol") or (place is not None and _CRATES.match(place["place"]))
    program = "solana" if own else ""
    text = f"panic in {thread}: {words}"
    return LogRecord(text, None, "critical", program, "", _decided(words), fields, more=_UNSTAMPED)


def _decided(panic: str) -> str:
    return next((kind for word, kind in _ANYWHERE if word in panic), "crash")


def _catchup(text: str) -> LogRecord | None:
    """Gives what ``solana catchup`` says."""
    match = _CATCHUP.match(text)
    if match:
        behind = int(match["behind"]) if match["where"] == "behind" else -int(match["behind"])
        fields = {"behind": behind, "slot": int(match["slot"]), "head": int(match["head"])}
        kind, level = ("chain-behind", "warning") if behind > 0 else ("state", "info")
        return LogRecord(text, None, level, "solana", "", kind, fields)
    match = _CAUGHT_UP.match(text)
    if match:
        fields = {"behind": 0, "slot": int(match["slot"]), "head": int(match["head"])}
        return LogRecord(text, None, "info", "solana", "", "healthy", fields)
    return None


def _seconds(text: str) -> float:
    """Gives the seconds of ``35 minutes, 35 seconds, 487 ms`` or ``59.3s``."""
    return sum(
        float(count) * _SECONDS["ms" if unit == "ms" else unit[0]] for count, unit in _LENGTH.findall(text)
    )


def _answered(result: object, error: object) -> LogRecord | None:
    """Gives what an answer of the JSON-RPC says; it does not say what was asked, so a bare number is only that."""
    if isinstance(error, dict):
        data = error.get("data")
        behind = data.get("numSlotsBehind") if isinstance(data, dict) else None
        text = str(error.get("message", ""))
        if error.get("code") == -32005 or behind is not None:
            kind, fields = ("chain-behind", {"behind": behind}) if behind else ("unhealthy", {})
            return LogRecord(text, None, "warning", "solana", "", kind, fields)
        return LogRecord(f"JSON-RPC error: {text}", None, "error", fields={"error": text})
    if result == "ok":
        return LogRecord("the validator reports healthy", None, "info", "solana", "", "healthy")
    if isinstance(result, int) and not isinstance(result, bool):
        return LogRecord(f"JSON-RPC response: {result}", None, "info", fields={"result": result})
    return _object(result) if isinstance(result, dict) else None


def _object(result: Mapping[str, Any]) -> LogRecord | None:
    if "absoluteSlot" in result:
        fields = {
            "slot": result["absoluteSlot"],
            "block": result.get("blockHeight"),
            "epoch": result.get("epoch"),
        }
        text = f"the validator is at slot {fields['slot']}, block {fields['block']}, epoch {fields['epoch']}"
        return LogRecord(text, None, "info", "solana", "", "state", fields)
    if "solana-core" in result:
        version = str(result["solana-core"])
        return LogRecord(
            f"the validator has version {version}", None, "info", "solana", "", "state", {"version": version}
        )
    if "current" in result and "delinquent" in result:
        lagging = [str(one.get("nodePubkey")) for one in objects(result["delinquent"])]
        text = f"{len(lagging)} of {len(lagging) + len(objects(result['current']))} validators are delinquent"
        return LogRecord(text, None, "info", "solana", "", "state", {"delinquent": lagging[:100]})
    context = result.get("context")
    if isinstance(context, dict) and "slot" in context:
        text = f"response at slot {context['slot']}"
        return LogRecord(text, None, "info", "solana", "", "state", {"slot": context["slot"]})
    return None
