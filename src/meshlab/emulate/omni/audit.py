"""Omni's audit log: who changed what, and when (v1.10.4 ``internal/backend/runtime/omni/audit``)."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any

from meshlab.emulate.talos.api.errors import Fault
from meshlab.live._generated import omni_specs_pb2
from meshlab.live.omni import resources as types

pb: Any = omni_specs_pb2
ACCESS = "audit_log_access"
_SHOWN = {
    types.CLUSTER.name: "cluster",
    types.MACHINE_SET.name: "machine_set",
    types.MACHINE_SET_NODE.name: "machine_set_node",
    types.CONFIG_PATCH.name: "config_patch",
}
"""Of which resources an event says more than that they were changed."""


class AuditLog:
    """What callers of Omni changed, in the order of time. What they asked of machines is not in it.

    Parameters
    ----------
    clock
        Seconds since 1970.
    """

    def __init__(self, clock: Callable[[], float] = time.time) -> None:
        self._clock = clock
        self._events: list[dict[str, Any]] = []

    def note(self, verb: str, who: str, kind: str = "", id: str = "", **data: Any) -> None:
        """Write an event down: ``create``, ``update``, ``teardown``, ``destroy`` or a reading of the log itself."""
        session = {"user_agent": "grpc-go", "role": "Admin", "email": who}
        event: dict[str, Any] = {"event_type": verb, "resource_type": kind, "resource_id": id}
        event |= {"event_ts": int(self._clock() * 1000), "event_data": {**data, "session": session}}
        self._events.append({key: value for key, value in event.items() if value})

    def changed(self, verb: str, who: str, resource: Any) -> None:
        """Write down that a resource was made or changed, and what it holds now."""
        metadata = resource.metadata
        said: dict[str, Any] = {"id": metadata.id, "labels": dict(metadata.labels)}
        if (cluster := metadata.labels.get(types.LABEL_CLUSTER)) is not None:
            said["cluster_id"] = cluster
        if metadata.type == types.CONFIG_PATCH.name:
            said["data"] = pb.ConfigPatchSpec.FromString(resource.spec.proto_spec).data
        name = _SHOWN.get(metadata.type)
        self.note(verb, who, metadata.type, metadata.id, **({name: said} if name else {}))

    def read(self, first: str, last: str, who: str) -> Iterator[bytes]:
        """Give the events from the beginning of a day to that of another one, each as a line; that is an event too.

        Raises
        ------
        Fault
            One of them is no day (``2026-12-24``).
        """
        since = _day(first)
        until = _day(last)
        self.note(ACCESS, who, audit_log_access={"start": first, "end": last})
        for event in self._events:
            if since <= event["event_ts"] / 1000 < (until or float("inf")):
                yield json.dumps(event, separators=(",", ":")).encode() + b"\n"


def _day(text: str) -> float:
    if not text:
        return 0.0
    try:
        return datetime.strptime(text, "%Y-%m-%d").replace(tzinfo=UTC).timestamp()
    except ValueError as error:
        raise Fault("INVALID_ARGUMENT", f"invalid start time: {error}") from None


def kernel_line(number: int, line: str) -> bytes:
    """Give a line of a machine's kernel log as Talos sends it to Omni (v1.13.9 ``logging/sender_jsonlines.go``)."""
    facility, level, rest = (part.strip() for part in line.split(":", 2))
    stamp, _, message = rest.removeprefix("[").partition("]: ")
    said: Mapping[str, Any] = {
        "clock": number,
        "facility": facility,
        "msg": message,
        "priority": level,
        "seq": number,
        "talos-level": {"warning": "warn", "err": "error"}.get(level, level),
        "talos-time": stamp,
    }
    return json.dumps(said, separators=(",", ":")).encode()
