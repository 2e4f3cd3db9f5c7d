"""Parse etcd's text (before 3.5) and JSON logs, and the member listings of etcdctl and talosctl.

The JSON logs are written by zap, a Go logging library that other programs use too. The messages are those of
etcd 3.3 to 3.6 and etcd-io/raft (raft.go, node.go); see ``data/messages/etcd.yaml``.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any

from meshlab.base.parsing.coercion import as_list, as_mappings
from meshlab.importers.snapshot import Health, system_record
from meshlab.incident.parse.parsers.classifier import (
    GENERIC_ERROR_CLASSIFIER,
    UNCLASSIFIED,
    MessageClassification,
    MessageClassifier,
    normalize_level,
)
from meshlab.incident.parse.parsers.interface import (
    IDENTITY_FIELDS,
    Item,
    LogParser,
    LogRecord,
    omit_keys,
    parse_json_object,
)
from meshlab.incident.parse.parsers.shapes import LineShape
from meshlab.incident.parse.parsers.state import with_state
from meshlab.incident.parse.timestamps import (
    ParsedTimestamp,
    parse_iso_timestamp,
    parse_log_duration,
    parse_slashed_timestamp,
    parse_zap_timestamp,
    split_duration_unit,
)

_CLASSIFIER = MessageClassifier("etcd.server")
_CRASH = MessageClassification("crash", "critical")
"""etcd exits after logging at ``panic`` or ``fatal`` level."""
_TEXT_LOG_PATTERN = re.compile(
    r"(?P<timestamp>\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{1,9}) (?P<level>[CEWNID]) \| (?P<text>.*)", re.S
)
_RAFT_LOG_PATTERN = re.compile(
    r"raft(?P<timestamp>\d{4}/\d\d/\d\d \d\d:\d\d:\d\d) (?P<level>DEBUG|INFO|WARN|ERROR|FATAL|PANIC): (?P<text>.*)",
    re.S,
)
"""etcd 3.4 has a separate text logger for Raft."""
_JOURNAL_MESSAGE = re.compile(
    r"(?:etcdserver: |rafthttp: )?(?:(?:raft\.node: )?[0-9a-f]{8,16} (?:\[(?:log)?term: |became "
    r"|(?:lost|elected|changed) leader |is starting "
    r"|received Msg|switched to conf|no leader at |stepped down to |cast Msg|has received )"
    r"|(?:wal: )?sync duration of \S+, expected|(?:lost the|established a) TCP streaming connection with peer "
    r"|peer [0-9a-f]{8,16} became |failed to send out heartbeat on time|server is likely overloaded"
    r"|the clock difference against peer |failed to read [0-9a-f]{8,16} on stream|health check for peer [0-9a-f]{8,16} "
    r"|alarm [A-Z]+ raised by peer |(?:added|removed) member [0-9a-f]{8,16} "
    r"|(?:read-only range )?request \".{0,2000} took too long \(|rejected connection from \""
    r"|(?:request|streaming request) (?:sent was ignored|ignored|cluster ID mismatch) ?\("
    r"|failed to dial [0-9a-f]{8,16} on stream |(?:panic: )?(?:tocommit\(|[0-9a-f]{8,16} state\.commit )"
    r"|member [0-9a-f]{8,16} has already been bootstrapped|member count is unequal|could(?:n't| not) find local name "
    r"|panic: (?:recovering backend |mvcc: |wal: ))"
)
"""etcd 3.3 logs to the journal without timestamp, level or package. Other programs share bbolt's panics."""
_MEMBER_LINE = re.compile(
    r"(?P<id>[0-9a-f]{1,16}), (?P<status>started|unstarted), (?P<name>[^,]*), (?P<peers>[^,]*(?:,http[^,]*)*), "
    r"(?P<clients>[^,]*(?:,http[^,]*)*), (?P<learner>true|false)$"
)
_ALARM_PATTERN = re.compile(r"memberID:(?P<id>\d+) alarm:(?P<alarm>\w+)")
_MEMBER_STRUCT_PATTERN = re.compile(
    r"\{ID:(?P<whom>[0-9a-f]+) RaftAttributes:\{PeerURLs:\[(?P<urls>[^\]]*)\] IsLearner:(?P<learner>\w+)\} "
    r"Attributes:\{Name:(?P<name>\S*) "
)
_LOCAL_NAME = re.compile(r"\{Name:(\S+) ClientURLs:|^(?:embed|etcdmain|etcdserver): name = (\S+)$")
"""The name that a member publishes to the cluster."""
_MEMBERSHIP_CHANGES = {
    "added": "added",
    "removed": "removed",
    "promote": "promoted",
    "updated": "updated",
    "recovered/added": "found",
    "Detected": "returned",
    "Removing": "removed",
    "rejected": "refused",
}
"""Keyed by the first word of the message. ``refused`` is a removed member that still contacts its peers."""
_MEMBER_ID_KEYS = (
    *("added-peer-id", "removed-remote-peer-id", "promoted-member-id", "updated-remote-peer-id"),
    *("recovered-remote-peer-id", "removed-member-id", "remote-peer-id-from"),
)
_PEER_URL_KEYS = ("added-peer-peer-urls", "removed-remote-peer-urls", "recovered-remote-peer-urls")
_PEER_ID_KEYS = ("remote-peer-id", "peer-id", "to")
_TLS_SERVER_NAME = re.compile(r'ServerName "([^"]*)"')
_DURATION_KEYS = ("took", "duration", "apply-duration", "time spent")
_FULL_PARSE_KEYS = IDENTITY_FIELDS.union(
    *(_PEER_ID_KEYS, ("component", "error", "alarm", "from", "whom", "local-member-attributes")),
    ("lvl", "time", "timestamp"),
)
"""Keys that rule out the fast path. The last three indicate a different program."""
_STRING_OR_NUMBER_PATTERN = re.compile(r'"(?>[^"\\]++|\\.)*+"|(?P<number>-?\d[-+.\w]+)')
_PLAIN_NUMBER = re.compile(r"-?\d{1,15}(?:\.\d{1,15})?")
_ZAP_KEYS = ("level", "ts", "caller", "logger", "msg", "stacktrace")
_PACKAGES = frozenset(
    """etcdserver etcdmain embed rafthttp raft membership mvcc backend schema lease wal snap v3rpc v3 v3compactor
    etcdhttp apply txn auth clientv3 grpcproxy verify version transport fileutil flags netutil osutil pbutil
    traceutil tlsutil zapgrpc cindex api v2store discovery v2discovery v3discovery config httpproxy storage
    snapshot command""".split()  # noqa: SIM905  # a list would take a line for each name
)
"""The Go packages of etcd 3.4 to 3.6, which distinguish its lines from those of other zap users."""
_AMBIGUOUS_CALLER = re.compile(
    r"(?:api|auth|config|storage)/(?!(?:capability|store|simple_token|range_perm_cache|quota|backend)\.go)"
)
"""Package names that many programs have, except for the files from which etcd routinely logs."""
_OWN_WORDING = re.compile(r"^(?:rejected connection|prober detected)|\b(?:Raft|WAL)\b")


class EtcdParser(LogParser):
    """Parses etcd logs, member lists, alarms and endpoint status."""

    name = "etcd"

    def parse_line(self, text: str) -> LogRecord | None:
        match = _TEXT_LOG_PATTERN.match(text)
        if match:
            timestamp = parse_iso_timestamp(match["timestamp"])
            return _make_record(match["text"], timestamp, normalize_level(match["level"]), "", {})
        raft = _RAFT_LOG_PATTERN.match(text) if text[:5] == "raft2" else None
        if raft:
            level = normalize_level(raft["level"].lower())
            return _make_record(raft["text"], parse_slashed_timestamp(raft["timestamp"]), level, "", {})
        if _JOURNAL_MESSAGE.match(text):
            return _make_record(text, None, "", "", {})
        member = _MEMBER_LINE.match(text)
        if member:
            return _make_member_record(
                member["id"], member["name"], member["peers"], member["learner"] == "true", member["status"]
            )
        alarm = _ALARM_PATTERN.match(text)
        if alarm:
            return _make_alarm_record(alarm["id"], alarm["alarm"])
        return None

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        if "msg" in item and "ts" in item and "level" in item:
            if "component" in item:
                return None
            return (_parse_etcd_zap(item) if _is_from_etcd(item) else _parse_other_zap(item),)
        if "members" in item and "header" in item:
            return [
                _make_member_record(
                    normalize_member_id(entry.get("ID")),
                    str(entry.get("name", "")),
                    ",".join(map(str, as_list(entry.get("peerURLs")))),
                    bool(entry.get("isLearner")),
                    "started" if entry.get("name") else "unstarted",
                )
                for entry in as_mappings(item["members"])
            ]
        if "alarms" in item and "header" in item:
            return [
                _make_alarm_record(str(entry.get("memberID", "")), str(entry.get("alarm")))
                for entry in as_mappings(item["alarms"])
            ]
        return None

    def detect_shape(self, text: str) -> LineShape | None:
        # masking the digits of an escape would change the text
        item = parse_json_object(text) if "\\u" not in text else None
        if (
            not item
            or not _FULL_PARSE_KEYS.isdisjoint(item)
            or item.get("level") not in ("debug", "info", "warn", "error")
        ):
            return None
        message = item.get("msg")
        timestamp = _locate_value(text, item, "ts")
        number_starts = _find_number_starts(text)
        if (
            not (message and isinstance(message, str) and timestamp and _is_from_etcd(item))
            or number_starts is None
        ):
            return None
        kind, level, fields = _CLASSIFIER.classify(message)
        if kind not in ("", "slow") or fields or "{Name:" in message:
            return None
        level = level or normalize_level(item["level"])
        shape = LineShape(self.name, "etcd", level, kind, timestamp, parse_timestamp=parse_iso_timestamp)
        shape.number_starts = number_starts
        duration_key = next(filter(item.get, _DURATION_KEYS), None) if kind else None
        if duration_key:
            position = _locate_value(text, item, duration_key)
            duration = split_duration_unit(text[position]) if position else None
            if not position or not duration:
                return None
            number_length, shape.unit_s = duration
            shape.duration = slice(position.start, position.start + number_length)
        return shape

    def parse_row(self, cells: Mapping[str, str]) -> LogRecord | None:
        if "peer urls" in cells or "peer addrs" in cells:
            peers = cells.get("peer urls") or cells.get("peer addrs", "")
            name = cells.get("hostname") or cells.get("name", "")
            learner = (cells.get("learner") or cells.get("is learner", "")) == "true"
            return _make_member_record(
                cells.get("id", ""), name, peers, learner, cells.get("status", "started")
            )
        if "raft term" in cells:
            return _parse_status_row(cells)
        return None


def _is_from_etcd(item: Item) -> bool:
    """Return whether the caller of a zap line identifies etcd, or else its fields or its message do."""
    caller = str(item.get("caller", ""))
    if caller and not _AMBIGUOUS_CALLER.match(caller):
        return re.split("[/@.]", caller, maxsplit=1)[0] in _PACKAGES
    if any(key.startswith(("local-member-", "remote-peer-", "etcd-")) for key in item):
        return True
    message = str(item["msg"])
    record = _make_record(message, None, "", str(item.get("error", "")), item)
    if record.kind == "certificate" or "device" in record.fields:  # errors of any program
        return bool(_OWN_WORDING.search(message))
    return bool(record.kind or _JOURNAL_MESSAGE.match(message))


def _parse_other_zap(item: Item) -> LogRecord:
    """Parse a zap line of another program. The file name or a wrapper identifies the program."""
    timestamp, level, fields = _split_zap(item)
    text = str(item["msg"]) + _format_fields(fields)
    is_failure = level in ("warning", "error", "critical")
    classification = GENERIC_ERROR_CLASSIFIER.classify(text) if is_failure else UNCLASSIFIED
    return classification.with_fields(fields).to_record(text, timestamp, level)


def _locate_value(text: str, item: Item, key: str) -> slice | None:
    """Return the position of a string value in JSON text, or None if it is ambiguous."""
    prefix = f'"{key}":"'
    value = str(item.get(key))
    start = text.find(prefix) + len(prefix)
    is_unique = text.count(prefix) == 1 and text.startswith(value, start)
    return slice(start, start + len(value)) if is_unique else None


def _find_number_starts(text: str) -> tuple[int, ...] | None:
    """Return the positions of multi-digit numbers in JSON text, or None if any is not a plain decimal."""
    starts = []
    for match in _STRING_OR_NUMBER_PATTERN.finditer(text):
        if number := match["number"]:
            if not _PLAIN_NUMBER.fullmatch(number):
                return None
            begin = match.end() - len(number.lstrip("-"))
            if text[begin + 1].isdigit():
                starts.append(begin)
    return tuple(starts)


def normalize_member_id(member: object) -> str:
    """Format an etcd member ID as Raft logs it: hexadecimal without leading zeros."""
    text = str(member).lower()
    # A hexadecimal ID has at most 16 digits, so a longer number is decimal.
    if type(member) is int or (text.isascii() and text.isdigit() and len(text) > 16):
        return f"{int(text):x}"
    return text.lstrip("0") or "0"


def _split_zap(item: Item) -> tuple[ParsedTimestamp | None, str, Item]:
    """Return the timestamp, the level and the program's own fields of a zap line."""
    return parse_zap_timestamp(item["ts"]), normalize_level(str(item["level"])), omit_keys(item, *_ZAP_KEYS)


def _parse_etcd_zap(item: Item) -> LogRecord:
    """Parse a line of etcd's JSON log. The relevant text is often in `error` rather than `msg`."""
    timestamp, level, fields = _split_zap(item)
    return _make_record(str(item["msg"]), timestamp, level, str(item.get("error", "")), fields)


def _make_record(
    text: str, timestamp: ParsedTimestamp | None, level: str, error: str, extra_fields: Mapping[str, Any]
) -> LogRecord:
    alarm = str(extra_fields.get("alarm", ""))
    with_alarm = (
        text.replace("alarm ", f"alarm {alarm} ", 1) if text.startswith("alarm ") else f"{text} {alarm}"
    )
    if error:
        classification = _CLASSIFIER.classify(f"{with_alarm}: {error}")
    else:
        classification = _CLASSIFIER.classify(with_alarm if alarm else text)
    if not classification.kind and level == "critical":
        classification = _CRASH
    full_text = text + _format_fields(extra_fields)
    if not classification.kind:
        if name_match := _LOCAL_NAME.search(str(extra_fields.get("local-member-attributes", text))):
            extra_fields = {**extra_fields, "self": name_match[1] or name_match[2]}
        return LogRecord(full_text, timestamp, level, "etcd", fields=extra_fields)
    # Group names must be unique in a pattern, so alternatives append underscores to the same field name.
    fields = {**extra_fields, **{name.rstrip("_"): value for name, value in classification.fields.items()}}
    if classification.kind == "membership":
        fields |= _parse_membership_change(text, fields)
    elif member_id := fields.get("whom", fields.get("from") if alarm else None):
        fields["member"] = member_id
    if "peer" not in fields and (peer := next(filter(None, map(fields.get, _PEER_ID_KEYS)), None)):
        fields["peer"] = peer
    if classification.kind == "certificate" and (server_name := _TLS_SERVER_NAME.search(text)):
        fields["server-name"] = server_name[1]
    for name in ("member", "leader", "old", "peer"):
        if name in fields:
            fields[name] = normalize_member_id(str(fields[name]))
    for name in ("voters", "learners"):
        if name in fields:
            fields[name] = [normalize_member_id(int(entry)) for entry in str(fields[name]).split()]
    if delay := fields.get("late", fields.get("exceeded-duration")):
        fields["late"] = parse_log_duration(str(delay))
    duration = next(filter(None, map(fields.get, _DURATION_KEYS)), "")
    duration_s = parse_log_duration(str(duration)) or 0.0
    level = classification.severity or level
    return LogRecord(
        full_text, timestamp, level, "etcd", kind=classification.kind, fields=fields, duration_s=duration_s
    )


def _parse_membership_change(text: str, fields: Mapping[str, Any]) -> dict[str, Any]:
    """Return the version-independent fields `change`, `member`, `peers` and `learner`.

    The pattern group ``whom`` is the ID of the affected member.
    """
    message = text.removeprefix("etcdserver/membership: ").removeprefix("rafthttp: ")
    change = _MEMBERSHIP_CHANGES.get(message.partition(" ")[0], "")
    if message.endswith("from store"):
        change = "found"
    member = _MEMBER_STRUCT_PATTERN.search(str(fields.get("member", "")))
    attributes: Mapping[str, Any] = member.groupdict() if member else fields
    member_id = next((attributes[key] for key in ("whom", *_MEMBER_ID_KEYS) if attributes.get(key)), None)
    if not change or member_id is None:
        return {}
    urls = attributes.get("urls") or next((fields[key] for key in _PEER_URL_KEYS if fields.get(key)), "")
    learner = attributes.get("learner", fields.get("added-peer-is-learner", False))
    return {
        "change": change,
        "member": member_id,
        "peers": ",".join(map(str, urls)) if isinstance(urls, list) else str(urls).replace(" ", ","),
        "learner": learner in (True, "true"),
        **({"name": member["name"]} if member else {}),
    }


def _format_fields(extra_fields: Mapping[str, Any]) -> str:
    """Format the non-empty fields as a suffix for the message."""
    return "".join(
        f", {key} {value}" for key, value in extra_fields.items() if value not in ("", None, [], {})
    )


def _make_member_record(member: str, name: str, peers: str, learner: bool, status: str) -> LogRecord:
    role = "learner" if learner else "voter"
    member = normalize_member_id(member)
    fields = {"member": member, "name": name, "peers": peers, "learner": learner, "status": status}
    text = f"etcd lists {name or 'a member without a name'} ({member}) as a {role}, {status}, at {peers}"
    subject = peers if name in ("", "default") else name
    return LogRecord(text, None, "info", "etcd", subject, "membership", fields)


def _make_alarm_record(member: str, alarm: str) -> LogRecord:
    alarm = {"1": "NOSPACE", "2": "CORRUPT"}.get(alarm, alarm)  # JSON has the number
    kind = "nospace" if alarm == "NOSPACE" else "corrupt"
    fields = {"member": normalize_member_id(int(member) if member.isdigit() else member), "alarm": alarm}
    return LogRecord(
        f"alarm {alarm} of member {fields['member']}", None, "critical", "etcd", "", kind, fields
    )


def _parse_status_row(cells: Mapping[str, str]) -> LogRecord:
    """Parse a row of ``etcdctl endpoint status`` or ``talosctl etcd status``."""
    member = normalize_member_id(cells.get("member") or cells.get("id", ""))
    errors = cells.get("errors", "")
    alarm = _ALARM_PATTERN.search(errors)
    fields = {**cells, "member": member, **({"alarm": alarm["alarm"]} if alarm else {})}
    learner = "true" in (cells.get("learner"), cells.get("is learner"))
    cell_texts = [
        f"{key} {value}" for key, value in cells.items() if value and key not in ("node", "member", "id")
    ]
    if alarm:
        kind = {"NOSPACE": "nospace", "CORRUPT": "corrupt"}.get(alarm["alarm"], "state")
        level = "critical"
    else:
        kind = "state"
        level = "warning" if learner else "info"
    subject = cells.get("node") or cells.get("endpoint", "")
    leaderless = "leader" in cells and normalize_member_id(cells["leader"]) == "0"
    problem = alarm["alarm"] if alarm else errors or ("no leader" if leaderless else "")
    health = Health("down", problem) if problem else Health("up", "learner" if learner else "voter")
    message = LogRecord(
        f"etcd member {member}: {', '.join(cell_texts)}", None, level, "etcd", subject, kind, fields
    )
    return with_state(
        message, system_record("EtcdMember", subject, health, "", node=subject, id=member, learner=learner)
    )
