"""The emulated Omni's audit log of resource changes. Source: Omni v1.10.4, ``internal/backend/runtime/omni/audit``."""

import json
import time
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any

from meshlab.emulate.talos.api.errors import TalosRpcError
from meshlab.live._generated import omni_specs_pb2
from meshlab.live.omni import resources as types

pb: Any = omni_specs_pb2
ACCESS_EVENT = "audit_log_access"
_DETAIL_KEYS = {
    types.CLUSTER.name: "cluster",
    types.MACHINE_SET.name: "machine_set",
    types.MACHINE_SET_NODE.name: "machine_set_node",
    types.CONFIG_PATCH.name: "config_patch",
}
"""The ``event_data`` key for each resource type whose events include details."""


class AuditLog:
    """A chronological log of resource changes. Proxied Talos calls are not recorded.

    `clock` returns Unix time in seconds.
    """

    def __init__(self, clock: Callable[[], float] = time.time) -> None:
        self._clock = clock
        self._events: list[dict[str, Any]] = []

    def record(self, verb: str, identity: str, kind: str = "", id: str = "", **data: Any) -> None:
        """Record a ``create``, ``update``, ``teardown``, ``destroy`` or audit log access event."""
        session = {"user_agent": "grpc-go", "role": "Admin", "email": identity}
        event: dict[str, Any] = {"event_type": verb, "resource_type": kind, "resource_id": id}
        event |= {"event_ts": int(self._clock() * 1000), "event_data": {**data, "session": session}}
        self._events.append({key: value for key, value in event.items() if value})

    def record_write(self, verb: str, identity: str, resource: Any) -> None:
        """Record the creation or update of a resource, with its new contents."""
        metadata = resource.metadata
        fields: dict[str, Any] = {"id": metadata.id, "labels": dict(metadata.labels)}
        if (cluster := metadata.labels.get(types.LABEL_CLUSTER)) is not None:
            fields["cluster_id"] = cluster
        if metadata.type == types.CONFIG_PATCH.name:
            fields["data"] = pb.ConfigPatchSpec.FromString(resource.spec.proto_spec).data
        name = _DETAIL_KEYS.get(metadata.type)
        self.record(verb, identity, metadata.type, metadata.id, **({name: fields} if name else {}))

    def read(self, start_date: str, end_date: str, identity: str) -> Iterator[bytes]:
        """Yield the events from `start_date` up to but excluding `end_date` as JSON lines, and record the access.

        Raise `TalosRpcError` unless each date is empty or has the form ``2026-12-24``.
        """
        since = _parse_date(start_date)
        until = _parse_date(end_date)
        self.record(ACCESS_EVENT, identity, audit_log_access={"start": start_date, "end": end_date})
        for event in self._events:
            if since <= event["event_ts"] / 1000 < (until or float("inf")):
                yield json.dumps(event, separators=(",", ":")).encode() + b"\n"


def _parse_date(text: str) -> float:
    if not text:
        return 0.0
    try:
        return datetime.strptime(text, "%Y-%m-%d").replace(tzinfo=UTC).timestamp()
    except ValueError as error:
        raise TalosRpcError("INVALID_ARGUMENT", f"invalid start time: {error}") from None


def encode_kernel_line(number: int, line: str) -> bytes:
    """Encode a kernel log line in the format that Talos sends to Omni (v1.13.9 ``logging/sender_jsonlines.go``)."""
    facility, level, rest = (part.strip() for part in line.split(":", 2))
    timestamp, _, message = rest.removeprefix("[").partition("]: ")
    fields: Mapping[str, Any] = {
        "clock": number,
        "facility": facility,
        "msg": message,
        "priority": level,
        "seq": number,
        "talos-level": {"warning": "warn", "err": "error"}.get(level, level),
        "talos-time": timestamp,
    }
    return json.dumps(fields, separators=(",", ":")).encode()
