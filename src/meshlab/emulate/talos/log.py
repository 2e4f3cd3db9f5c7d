"""The event log, service table and kernel log of an emulated Talos machine.

They back ``talosctl events``, ``talosctl services`` and ``talosctl dmesg``.
"""

import asyncio
import json
import secrets
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from meshlab.emulate.cosi.xid import XidGenerator
from meshlab.live._generated import machine_pb2

pb: Any = machine_pb2

MAX_EVENTS = 1000

SERVICE_ACTIONS = {
    "Initialized": 0,
    "Preparing": 1,
    "Waiting": 2,
    "Running": 3,
    "Stopping": 4,
    "Finished": 5,
    "Failed": 6,
    "Skipped": 7,
    "Starting": 8,
}


class EventLog:
    """A machine's events since boot. Retains the most recent ones and delivers new ones to subscribers."""

    def __init__(self) -> None:
        self._history: deque[tuple[float, Any]] = deque(maxlen=MAX_EVENTS)
        self._subscribers: dict[int, asyncio.Queue[Any | None]] = {}
        self._next_subscriber_id = 0
        self._ids = XidGenerator()

    def publish(self, payload: Any, actor_id: str = "") -> None:
        """Publish an event, with Talos's type URL prefix instead of the protobuf default."""
        event = pb.Event(id=self._ids.generate(), actor_id=actor_id)
        event.data.type_url = f"talos/runtime/{payload.DESCRIPTOR.full_name}"
        event.data.value = payload.SerializeToString()
        self._history.append((time.time(), event))
        for queue in self._subscribers.values():
            queue.put_nowait(event)

    def get_backlog(self, request: Any) -> list[Any]:
        """Return the retained events that an ``EventsRequest`` selects."""
        events = list(self._history)
        if request.tail_seconds > 0:
            events = [
                (time_s, event) for time_s, event in events if time_s >= time.time() - request.tail_seconds
            ]
        elif request.tail_id:
            events = [(time_s, event) for time_s, event in events if event.id > request.tail_id]
        elif request.tail_events >= 0:
            events = events[-request.tail_events :] if request.tail_events else []
        return [event for _, event in events]

    @contextmanager
    def subscribe(self) -> Iterator[asyncio.Queue[Any | None]]:
        """Yield a queue of future events. None marks the end of the stream."""
        subscriber_id = self._next_subscriber_id
        self._next_subscriber_id += 1
        queue: asyncio.Queue[Any | None] = asyncio.Queue()
        self._subscribers[subscriber_id] = queue
        try:
            yield queue
        finally:
            self._subscribers.pop(subscriber_id, None)

    def close(self) -> None:
        """Close every subscription when the machine shuts down."""
        for queue in self._subscribers.values():
            queue.put_nowait(None)


@dataclass
class TalosService:
    """The state, health and recent history of a Talos service."""

    id: str
    state: str = "Initialized"
    healthy: bool | None = None
    """None if the health is unknown."""
    message: str = ""
    history: list[tuple[str, str, float]] = field(default_factory=list)
    """The latest state changes, as (message, state, Unix time)."""
    health_changed_at: float = 0.0

    def to_proto(self) -> Any:
        """Return the service as a ``machine.ServiceInfo`` message."""
        info = pb.ServiceInfo(id=self.id, state=self.state)
        for message, state, time_s in self.history:
            event = info.events.events.add(msg=message, state=state)
            event.ts.FromNanoseconds(round(time_s * 1e9))
        info.health.unknown = self.healthy is None
        info.health.healthy = bool(self.healthy)
        info.health.last_message = self.message
        info.health.last_change.FromNanoseconds(round(self.health_changed_at * 1e9))
        return info


class ServiceTable:
    """A machine's services. Every state change emits an event and a line in the service's log."""

    def __init__(self, events: EventLog, on_change: Callable[[], None]) -> None:
        self._events = events
        self._on_change = on_change
        self._services: dict[str, TalosService] = {}
        self.logs: dict[str, deque[str]] = {}

    def __iter__(self) -> Iterator[TalosService]:
        return iter([self._services[name] for name in sorted(self._services)])

    def get(self, name: str) -> TalosService | None:
        return self._services.get(name)

    def set(self, name: str, state: str, message: str, *, healthy: bool | None = None) -> None:
        """Set a service's state and health, registering the service if needed."""
        service = self._services.setdefault(name, TalosService(name))
        if (service.state, service.healthy) == (state, healthy) and service.history:
            return
        now = time.time()
        if service.healthy != healthy or not service.health_changed_at:
            service.health_changed_at = now
        if service.state != state or not service.history:
            service.history.append((message, state, now))
            del service.history[:-20]
        service.state = state
        service.healthy = healthy
        service.message = message if healthy is False else ""
        health = service.to_proto().health
        event = pb.ServiceStateEvent(
            service=name, action=SERVICE_ACTIONS[state], message=message, health=health
        )
        self._events.publish(event)
        timestamp = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        line = f"{timestamp} INFO service[{name}]({state}): {message}"
        self.logs.setdefault(name, deque(maxlen=1000)).append(line)
        self._on_change()


class KernelLog:
    """The kernel's log since boot, in the form ``talosctl dmesg`` shows."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.controllers: list[str] = []
        """The ``controller-runtime`` log."""

    def log_controller(self, name: str, message: str) -> None:
        """Log a controller's message, which Talos also copies to the kernel log."""
        fields = {"component": "controller-runtime", "controller": name}
        timestamp = datetime.now(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
        self.controllers.append(f"{timestamp} INFO {message} {json.dumps(fields)}")
        self.write(f"{message} {json.dumps(fields)}", level="warning")

    def write(self, message: str, facility: str = "user", level: str = "info") -> None:
        """Append a message with the ``[talos]`` prefix."""
        self.write_raw(f"[talos] {message}", facility, level)

    def write_raw(self, message: str, facility: str, level: str) -> None:
        """Append a message without a prefix."""
        timestamp = datetime.now(UTC).isoformat(timespec="microseconds").replace("+00:00", "Z")
        self.lines.append(f"{facility}: {level:>7}: [{timestamp}]: {message}\n")


def generate_actor_id() -> str:
    """Generate the ID that correlates the events of one request."""
    return secrets.token_hex(16)
