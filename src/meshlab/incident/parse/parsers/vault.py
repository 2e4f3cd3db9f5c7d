"""Parse the text, JSON and audit logs of Vault and OpenBao, and the cluster status that their CLIs print.

Both log through hashicorp/go-hclog (intlogger.go). The messages are those of hashicorp/raft 1.1 to 1.7
(raft.go, replication.go), raft-autopilot 0.1 to 0.3, Vault 1.4 to 2.0 and OpenBao 2.0 to 2.6 (vault/core.go,
ha.go, raft.go, expiration.go, request_handling.go, audit_broker.go). Consul uses the same format and is
recognized by its modules.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from meshlab.base.parsing.coercion import as_mappings
from meshlab.importers.snapshot import Health, Record, system_record
from meshlab.incident.parse.parsers.classifier import (
    GENERIC_ERROR_CLASSIFIER,
    UNCLASSIFIED,
    MessageClassification,
    MessageClassifier,
    normalize_level,
    parse_integer_or_text,
)
from meshlab.incident.parse.parsers.interface import (
    IDENTITY_FIELDS,
    Item,
    LogParser,
    LogRecord,
    normalize_keys,
    omit_keys,
)
from meshlab.incident.parse.parsers.shapes import LineShape
from meshlab.incident.parse.parsers.state import with_state
from meshlab.incident.parse.timestamps import (
    ParsedTimestamp,
    parse_go_timestamp,
    parse_iso_timestamp,
    parse_log_duration,
    parse_slashed_timestamp,
)

_CLASSIFIER = MessageClassifier("vault.server")
_LOG_LINE_PATTERN = re.compile(
    r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?(?:Z|[+-]\d\d:?\d\d)) \[(TRACE|DEBUG|INFO|WARN|ERROR)\]\s+"
    r"(?!plugin/|CoreDNS-|linux/|\[\d\d-\d\d\|)(.*)",
    re.S,
)
"""Excludes CoreDNS, which uses the same format, and Erigon behind a wrapper's timestamp."""
_LEGACY_LINE = re.compile(
    r"(\d{4}/\d\d/\d\d \d\d:\d\d:\d\d(?:\.\d{1,9})?) \[(TRACE|DEBUG|INFO|WARN|ERROR) ?\]\s+([\w./]+: .*)",
    re.S,
)
"""Timestamps had no time zone before Vault 0.10."""
_LINE_WITHOUT_TIMESTAMP = re.compile(
    r"\[(TRACE|DEBUG|INFO|WARN|ERROR)\]\s+((?:(?:core|storage|seal|expiration|identity|rollback|secrets|auth)"
    r"(?:\.[\w.-]+)?: |failed to unseal core|proxy environment).*)",
    re.S,
)
_SIMPLE_LINE = re.compile(
    r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?Z) \[(TRACE|DEBUG|INFO|WARN|ERROR)\]\s+"
    r"([a-z][\w./()-]*): (?:raft: )?([^:=\"\n]+)(?:: ([^\s=\"]+=[^\"\n]*))?$"
)
"""A line with a single message and only unquoted pairs."""
_MODULE_PREFIX_PATTERN = re.compile(r"(?:[\w.-]+\.go:\d+: )?([\w./()-]+): ")
_FIELDS_START_PATTERN = re.compile(
    r":(?= (?:backoff time|vault version|upgrade time|commit date|[^\s=\"]+)=|\n\s*[^\s=]+=(?:\n|$))"
)
_KEY_VALUE_PATTERN = re.compile(
    r" (backoff time|vault version|upgrade time|commit date|[^\s=\"]+)="
    # Older releases do not escape quotes inside a value, so a quote ends it only before the next key.
    r"(\"(?:[^\"\\]++|\\.|\"(?! (?:\w+ )?[^\s=\"]+=|[ \t]*(?:\n|$)))*\"?|\[[^\]\n]*\]\S*|\S*)"
)
_MULTILINE_VALUE = re.compile(r"\n[ \t]*([^\s=]+)=\n((?:[ \t]*\|[^\n]*(?:\n|$))+)")
_BANNER = re.compile(r"==> (Vault|OpenBao) (\w+ configuration:|[^\n]*)|Administrative Namespace:")
_BANNER_KEYS = ("version", "api_address", "cluster_address", "storage", "recovery_mode")
_FATAL_ERROR = re.compile(
    r"[Ee]rror (?:initializing (?:storage|listener) of type|initializing core:|parsing Seal configuration:"
    r"|configuring seal \"|downloading plugins:|finalizing seals:|detecting api address:)"
    r"|Failed to initiate raft retry join,"
)
_INDENTED_LINE = re.compile(r"\s+\S")
_API_ERROR = re.compile(r"(?:Error [\w ]{1,60}: )?Error making API request\.")
"""Printed by ``vault`` and ``bao`` when the server rejects a request."""
_API_ERROR_CONTINUATION = re.compile(r"URL: |Code: \d|\* |[a-z][\w ]{8,80}: ")
"""The following lines, with the request and the reason."""
_AUTO_UNSEAL_ERROR = re.compile(
    r"fetching stored unseal keys failed|decrypt encrypted stored keys|error (?:decrypting|encrypting) data|KMS"
    r"|seal (?:health test|backend may be unreachable)|[Ee]rror (?:parsing Seal|finalizing seals|creating auto seal)"
    r"|unseal with stored key failed|seal wrapper|transit seal|Error configuring seal|download plugin \"kms-"
)
"""Errors from the external key service that auto-unseal depends on (vault/seal.go).

Matching records get the field ``keeper``, which is true for errors of the auto-unseal key service.
"""
_CONSUL_MODULE_PATTERN = re.compile(r"agent(?:$|\.(?:server|client|anti_entropy|fsm|http)\b)")
_AUDIT_DEVICE_ERROR = re.compile(r"(?:write|open|dial) (?:\w+ )?([^\s:]+(?::\d+)?): ([^;\n]+)")
"""Captures the failed audit device and the system error."""
_HMAC_PATTERN = re.compile(r"hmac-sha\d+:\w*")
_RAFT_PEER_PATTERN = re.compile(r"\{(Voter|Nonvoter|Staging) (\S+) (\S+)\}")
_RAFT_SERVER_PATTERN = re.compile(r"\{Suffrage:(\w+) ID:(\S+) Address:(\S+)\}")
_RAFT_NODE_PATTERN = re.compile(r"Node at (\S+) \[\w+\]")
_SUFFRAGE = ("Voter", "Nonvoter", "Staging")
_DURATION_KEYS = frozenset(("time", "elapsed", "backoff_time", "retry", "reconcile_interval", "delay"))
_SERVER_ID_KEYS = ("server_id", "follower_server_id", "id", "candidate_id", "from")
_ADDRESS_KEYS = ("server_addr", "address", "peer", "target", "candidate", "from")
_FULL_PARSE_KEYS = IDENTITY_FIELDS.union(
    _SERVER_ID_KEYS, _ADDRESS_KEYS, ("error", "err", "follower", "leader", "servers", "command")
)
"""Keys that rule out the fast path."""
_MEMBERSHIP_CHANGES = {
    "AddVoter": "added",
    "AddStaging": "added",
    "AddNonvoter": "added",
    "RemoveServer": "removed",
    "DemoteVoter": "demoted",
    "Promote": "promoted",
}
_ADMIN_PATH = re.compile(
    r"sys/(?:seal$|step-down|raw/|rekey|rotate|generate-root|mounts/|auth/|remount|audit/|polic(?:y|ies)/|plugins/"
    r"|leases/revoke|config/|namespaces/|quotas/|storage/raft/(?:remove-peer|join|snapshot|autopilot))"
)


class VaultParser(LogParser):
    """Parses the logs and CLI output of Vault and OpenBao."""

    name = "vault"

    def parse_line(self, text: str) -> LogRecord | None:
        first_character = text[:1]
        if first_character.isdigit():
            if match := _LOG_LINE_PATTERN.match(text):
                return _parse_text_log(match[3], parse_iso_timestamp(match[1]), match[2].lower())
            if text[4:5] == "/" and (match := _LEGACY_LINE.match(text)) and "plugin/" not in match[3]:
                return _parse_text_log(match[3], parse_slashed_timestamp(match[1]), match[2].lower())
        if first_character == "[":
            match = _LINE_WITHOUT_TIMESTAMP.match(text)
            return _parse_text_log(match[2], None, match[1].lower()) if match else None
        if first_character in ("=", "A"):
            match = _BANNER.match(text)
            return _parse_banner(text, match) if match else None
        if first_character in ("E", "e", "F") and _FATAL_ERROR.match(text):
            fields = {"error": text, **({"keeper": True} if _AUTO_UNSEAL_ERROR.search(text) else {})}
            return LogRecord(
                text, None, "critical", "vault", "", "crash", fields, continuation=_INDENTED_LINE
            )
        if first_character == "E" and _API_ERROR.match(text):
            details = " ".join(text.split())
            record = _CLASSIFIER.classify(details).to_record(details, None, "error", "vault")
            return record.continued_by(_API_ERROR_CONTINUATION)
        return None

    def detect_shape(self, text: str) -> LineShape | None:
        match = _SIMPLE_LINE.match(text)
        if match is None:
            return None
        timestamp, level, module, message, rest = match.groups()
        if rest and not _FULL_PARSE_KEYS.isdisjoint([pair.partition("=")[0] for pair in rest.split()]):
            return None
        if _CLASSIFIER.classify(message).kind or module.startswith("agent"):
            return None
        return LineShape(
            self.name, "vault", normalize_level(level), "", slice(0, len(timestamp)), parse_iso_timestamp
        )

    def parse_item(self, item: Item) -> Iterable[LogRecord] | None:
        if "@message" in item:
            rest = {_normalize_key(key): value for key, value in item.items() if key[:1] != "@"}
            timestamp = parse_iso_timestamp(str(item.get("@timestamp", "")))
            level = str(item.get("@level", ""))
            module = str(item.get("@module", ""))
            return (_make_record(module, str(item["@message"]), rest, timestamp, level),)
        if item.get("type") in ("request", "response") and "time" in item:
            return (_parse_audit_entry(item),)
        if "sealed" in item and "initialized" in item:
            return (_parse_status(item),)
        # The underline of a "Key  Value" table, which was parsed as a pair.
        if item.get("---") == "-----":
            return (_parse_key_value_table(item),)
        return _parse_raft_state(item)

    def parse_row(self, cells: Mapping[str, str]) -> LogRecord | None:
        if cells.keys() == {"node", "address", "state", "voter"}:
            return _make_member_record(
                cells["node"], cells["address"], cells["state"], cells["voter"] == "true"
            )
        if "active node" in cells and "cluster address" in cells:
            role = "the active node" if cells["active node"] == "true" else "a standby"
            text = (
                f"{cells['host name']} is {role}, {cells.get('version', '')}, at {cells['cluster address']}"
            )
            return LogRecord(text, None, "info", "vault", cells["host name"], "state", dict(cells))
        return None


def _parse_text_log(text: str, timestamp: ParsedTimestamp | None, level: str) -> LogRecord:
    """Parse the module, message, pairs and multi-line values of a text log entry."""
    module_match = _MODULE_PREFIX_PATTERN.match(text)
    module, text = (module_match[1], text[module_match.end() :]) if module_match else ("", text)
    fields_match = _FIELDS_START_PATTERN.search(text)
    message, rest = (text[: fields_match.start()], text[fields_match.end() :]) if fields_match else (text, "")
    fields: dict[str, Any] = {}
    lines = _MULTILINE_VALUE.findall(rest) if "\n" in rest else ()
    rest = _MULTILINE_VALUE.sub("", rest) if lines else rest
    for name, value in _KEY_VALUE_PATTERN.findall(rest):
        if value[:1] == '"':
            value = value[1:].removesuffix('"').replace('\\"', '"').replace("\\n", " ").replace("\\t", " ")
        fields[_normalize_key(name)] = parse_integer_or_text(value)
    if remainder := _KEY_VALUE_PATTERN.sub("", rest).strip():  # the rest of an unquoted value with spaces
        key = next((key for key in ("error", "err") if key in fields), "detail")
        fields[key] = f"{fields.get(key, '')} {remainder}".lstrip()
    for name, value in lines:
        joined = " ".join(filter(None, (part.strip(" \t|") for part in value.split("\n"))))
        fields[_normalize_key(name)] = joined.replace(": * ", ": ").replace(" * ", "; ")
    return _make_record(module, message.rstrip(": "), fields, timestamp, level)


def _make_record(
    module: str, message: str, raw_fields: dict[str, Any], timestamp: ParsedTimestamp | None, level: str
) -> LogRecord:
    error = str(raw_fields.get("error") or raw_fields.get("err") or "")
    classification = _CLASSIFIER.classify(f"{message}: {error}" if error else message)
    fields = _normalize_fields(raw_fields, module, message)
    failure = GENERIC_ERROR_CLASSIFIER.classify(error) if error else UNCLASSIFIED
    if not classification.kind:
        classification = failure
    elif failure.kind:
        fields |= failure.to_cause_fields()
    may_be_key_service = classification.kind and not _is_key_mismatch(classification)
    if may_be_key_service and _AUTO_UNSEAL_ERROR.search(f"{message}: {error}"):
        fields["keeper"] = True
    if classification.kind == "audit-blocked" and (device := _AUDIT_DEVICE_ERROR.search(error)):
        fields |= {"device": device[1], "reason": device[2]}
    kind = classification.kind
    duration_s = 0.0
    if message.startswith("failed to contact") and isinstance(fields.get("time"), float):
        duration_s = fields["time"]
    if kind == "campaign" and raw_fields.get("last_leader_addr", raw_fields.get("last_leader")):
        kind = "leader-lost"
    details = "".join(
        f", {key.replace('_', ' ')} {_format_value(fields[key])}"
        for key, value in raw_fields.items()
        if value not in ("", None)
    )
    program = "consul" if _CONSUL_MODULE_PATTERN.match(module) else "vault"
    severity = classification.severity or normalize_level(level)
    text = _drop_hmacs(("autopilot: " if module.endswith("autopilot") else "") + message + details)
    return LogRecord(
        text, timestamp, severity, program, "", kind, {**fields, **classification.fields}, duration_s
    )


def _is_key_mismatch(classification: MessageClassification) -> bool:
    """Return whether the unseal key was wrong for the data, rather than unavailable."""
    return any(name.startswith("foreign") for name in classification.fields)


def _normalize_fields(raw_fields: Mapping[str, Any], module: str, message: str) -> dict[str, Any]:
    """Redact secrets, convert durations to seconds, and extract `server`, `address` and `servers`."""
    fields = {
        key: _drop_hmacs(value) if isinstance(value, str) else value for key, value in raw_fields.items()
    }
    if module:
        fields["module"] = module
    for key in _DURATION_KEYS & fields.keys():
        value = fields[key]
        if isinstance(value, int):  # JSON holds Go's durations: nanoseconds
            fields[key] = value / 1e9
        elif isinstance(value, str) and (seconds := parse_log_duration(value)) is not None:
            fields[key] = seconds
    for key in ("node", "follower", "leader"):
        if isinstance(value := fields.get(key), str) and (node_match := _RAFT_NODE_PATTERN.match(value)):
            fields["self"] = node_match[1]
    if "raft" not in module and "server_id" not in fields and "follower_server_id" not in fields:
        return fields
    for key in (*_SERVER_ID_KEYS, *_ADDRESS_KEYS):
        if value := fields.get(key):
            fields = _parse_server_reference(value, key in _SERVER_ID_KEYS) | fields
    if "servers" in fields:
        servers = _RAFT_SERVER_PATTERN.findall(str(fields["servers"]))
        fields["servers"] = [
            {"suffrage": suffrage, "id": server_id, "address": address}
            for suffrage, server_id, address in servers
        ]
    if command := fields.get("command"):
        fields["change"] = _MEMBERSHIP_CHANGES.get(str(command), str(command))
    elif message.startswith(("removed ", "removing ", "Attempting removal")):
        fields["change"] = "removed"
    return fields


def _parse_server_reference(value: Any, is_id: bool) -> dict[str, Any]:
    """Parse a Raft server reference: an ID, an address, or both with the suffrage."""
    if isinstance(value, Mapping):
        number = value.get("Suffrage")
        suffrage = _SUFFRAGE[number] if number in (0, 1, 2) else str(number)
        return {"server": value.get("ID", ""), "address": value.get("Address", ""), "suffrage": suffrage}
    text = str(value)
    if peer := _RAFT_PEER_PATTERN.match(text):
        return {"server": peer[2], "address": peer[3], "suffrage": peer[1]}
    if ":" in text:
        return {"address": text}
    return {"server": text} if is_id or " " not in text else {}


def _normalize_key(name: str) -> str:
    return name.replace(" ", "_").replace("-", "_")


def _format_value(value: Any) -> str:
    if isinstance(value, float):
        return f"{value:.3g} s"
    if isinstance(value, Mapping):
        return " ".join(str(part) for part in value.values())
    if isinstance(value, list):
        return ", ".join(map(_format_value, value))
    text = str(value)
    return text if len(text) <= 400 else f"{text[:150]} … {text[-250:]}"


def _drop_hmacs(text: str) -> str:
    """Replace the HMACs of the audit log, which tell a reader nothing. Tokens were masked before parsing."""
    return _HMAC_PATTERN.sub("(hidden)", text) if "hmac" in text else text


def _parse_banner(text: str, match: re.Match[str]) -> LogRecord:
    """Parse a startup or shutdown banner. It has no timestamp, and its configuration is not an event."""
    pairs = (line.split(":", 1) for line in text.split("\n")[bool(match[1]) :] if ":" in line)
    fields = {_normalize_key(key.strip().lower()): value.strip() for key, value in pairs}
    headline = match[2] or ""
    if fields or "configuration" in headline:
        details = ", ".join(
            f"{key.replace('_', ' ')} {fields[key]}" for key in _BANNER_KEYS if fields.get(key)
        )
        return LogRecord(
            f"{match[1] or 'Vault'}'s configuration: {details}", None, "info", "vault", "", "", fields
        )
    kind = ""
    if "started" in headline:
        kind = "started"
    elif "shutdown" in headline or "shut down" in headline:
        kind = "stopped"
    return LogRecord(f"{match[1]} {headline}", None, "info", "vault", "", kind)


def _parse_audit_entry(item: Item) -> LogRecord:
    """Parse an audit entry. The pairs salvaged from a truncated line are flat rather than nested."""
    request, auth = (
        part if isinstance(part := item.get(name), Mapping) else item for name in ("request", "auth")
    )
    actor = str(auth.get("display_name") or "somebody")
    operation = str(request.get("operation", ""))
    path = _drop_hmacs(str(request.get("path", "")))
    error = _drop_hmacs(str(item.get("error") or ""))
    is_response = item["type"] == "response"
    fields = {
        "request": str(request.get("id", "")),
        "who": actor,
        "operation": operation,
        "path": path,
        "from": str(request.get("remote_address", "")),
        "answered": is_response,
        "error": error,
    }
    is_admin_write = (
        operation in ("create", "update", "delete", "patch") and _ADMIN_PATH.match(path) is not None
    )
    # Seal and step-down requests have no response entry. Other requests count once, at their response.
    is_final_entry = is_response != path.startswith(("sys/seal", "sys/step-down"))
    kind = "change" if is_admin_write and is_final_entry and not error else ""
    action = f"{operation} {path}".strip() or "unknown request (truncated line)"
    text = f"{actor} {'was answered' if is_response else 'asked'}: {action}" + (f": {error}" if error else "")
    timestamp = parse_go_timestamp(str(item["time"]))
    return LogRecord(text, timestamp, "warning" if error else "info", "vault-audit", "", kind, fields)


def _parse_status(item: Item) -> LogRecord:
    """Parse ``vault status`` or a ``sys/health`` response. Only the latter has a timestamp."""
    sealed = item.get("sealed") in (True, "true")
    fields = {
        key: value for key, value in item.items() if isinstance(value, (str, int, bool)) and key != "nonce"
    }
    mode = "active" if item.get("is_self") or item.get("standby") is False else ""
    seconds = item.get("server_time_utc")
    timestamp = ParsedTimestamp(float(seconds), 1.0) if isinstance(seconds, (int, float)) else None
    if not item["initialized"]:
        text = "Vault is not initialized"
    elif sealed:
        text = f"Vault is sealed, {item.get('progress', 0)} of {item.get('t', '?')} keys given"
    else:
        text = f"Vault is unsealed{', active' if mode else ''}"
    text += f", version {item['version']}" if item.get("version") else ""
    kind = "sealed" if sealed or not item["initialized"] else "state"
    status = "sealed" if sealed else "unsealed"
    if not item["initialized"]:
        status = "not initialized"
    message = LogRecord(text, timestamp, "error" if kind == "sealed" else "info", "vault", "", kind, fields)
    return with_state(message, _make_server_record(str(item.get("pod", "")), status))


def _make_server_record(name: str, status: str) -> Record:
    unsealed = status == "unsealed"
    return system_record(
        "VaultServer", name, Health("up" if unsealed else "down", status), "", sealed=not unsealed
    )


def _parse_key_value_table(item: Item) -> LogRecord:
    """Parse a status table. Any other table may be a secret, so only its keys are kept."""
    rows = omit_keys(item, "Key", "---")
    if "Sealed" not in rows:
        names = ", ".join(map(str, rows))
        return LogRecord(f"vault printed {names} (values are not shown)", None, "info", "vault")
    fields = {_normalize_key(str(key).lower()): value for key, value in rows.items()}
    fields.pop("unseal_nonce", None)
    sealed = fields["sealed"] == "true"
    text = (
        f"Vault is sealed, {fields.get('unseal_progress', '?')} keys given" if sealed else "Vault is unsealed"
    )
    if not sealed and "ha_mode" in fields:
        leader = fields.get("active_node_address", "")
        text += f", {fields['ha_mode']}" + (f" (active is {leader})" if leader else "")
    text += f", version {fields['version']}" if "version" in fields else ""
    message = LogRecord(
        text, None, "error" if sealed else "info", "vault", "", "sealed" if sealed else "state", fields
    )
    return with_state(message, _make_server_record("", "sealed" if sealed else "unsealed"))


def _make_member_record(server: str, address: str, state: str, voter: bool) -> LogRecord:
    text = f"Vault's raft lists {server} as a {'voter' if voter else 'non-voter'}, {state}, at {address}"
    fields = {"server": server, "address": address, "state": state, "voter": voter}
    return LogRecord(text, None, "info", "vault", server, "membership", fields)


def _parse_raft_state(item: Item) -> Iterable[LogRecord] | None:
    """Parse ``operator raft list-peers`` or the autopilot state. Return None for anything else."""
    enveloped = "request_id" in item or ("pod" in item and "data" in item)  # by Vault or the collector
    data = item.get("data") if enveloped else item
    if not isinstance(data, Mapping):
        return None
    config = data.get("config")
    if enveloped and isinstance(config, Mapping) and isinstance(config.get("servers"), list):
        return [
            _make_member_record(
                str(entry.get("node_id", "")),
                str(entry.get("address", "")),
                "leader" if entry.get("leader") else "follower",
                bool(entry.get("voter")),
            )
            for entry in as_mappings(config["servers"])
        ]
    state = normalize_keys(data)
    return list(_parse_autopilot_state(state)) if "failuretolerance" in state and "healthy" in state else None


def _parse_autopilot_state(state: Mapping[str, Any]) -> Iterator[LogRecord]:
    healthy = str(state["healthy"]).lower() == "true"
    tolerance = str(state["failuretolerance"])
    voters = state.get("voters")
    fields = {
        "tolerance": int(tolerance) if tolerance.isdecimal() else None,
        "voters": list(voters) if isinstance(voters, (list, dict)) else [],
        "leader": state.get("leader", ""),
    }
    text = f"autopilot finds the cluster {'healthy' if healthy else 'unhealthy'}, {tolerance} may fail"
    yield LogRecord(text, None, "", "vault", "", "healthy" if healthy else "unhealthy", fields)
    servers = state.get("servers")
    for name, server in servers.items() if isinstance(servers, Mapping) else ():
        if isinstance(server, Mapping):
            attributes = normalize_keys(server)
            server_healthy = str(attributes.get("healthy")).lower() == "true"
            server_fields = {
                "server": name,
                "address": attributes.get("address", ""),
                "status": attributes.get("status", ""),
                "last_contact": parse_log_duration(str(attributes.get("lastcontact", ""))),
                "index": attributes.get("lastindex"),
            }
            health = "healthy" if server_healthy else "unhealthy"
            details = f"{name} is {health}, {server_fields['status']}, at {server_fields['address']}"
            details += f", last contact {attributes.get('lastcontact') or 'never'}"
            level = "info" if server_healthy else "warning"
            yield LogRecord(details, None, level, "vault", str(name), kind=health, fields=server_fields)
