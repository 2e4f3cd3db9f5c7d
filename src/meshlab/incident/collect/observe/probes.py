"""The probe interface and its errors. A probe checks one component and enforces its own timeout."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Protocol


class NoResponseError(Exception):
    """The request timed out or the connection failed."""


class ProbeRefusedError(Exception):
    """The target returned an error. `answer` holds the details."""

    def __init__(self, message: str, answer: Mapping[str, Any] | None = None) -> None:
        super().__init__(message)
        self.answer = dict(answer or {})


class ProbePathError(Exception):
    """The path to the target is unavailable, so the target's state is unknown."""


class Probe(Protocol):
    """A repeatable check of one component.

    `kind` is the type of check, such as ``machine``, ``etcd`` or ``vault``, and `component` is its target.
    `ask` must finish within seconds. It returns a small JSON-compatible mapping or raises one of this module's
    errors. Any other exception is recorded as refused, with its message.
    """

    @property
    def kind(self) -> str: ...

    @property
    def component(self) -> str: ...

    def ask(self) -> Mapping[str, Any]: ...


@dataclass(frozen=True)
class CallProbe:
    """A probe that keeps no state between calls."""

    kind: str
    component: str
    ask: Callable[[], Mapping[str, Any]]


# The main response fields of each probe kind.
RESPONSE_FIELDS = {
    "machine": "stage: str, ready: bool, boot_id: str, unmet: [str]",
    "etcd": "member_id: str, leader: str, term: int, index: int, applied: int, learner: bool, errors: [str]",
    "kubernetes-api": "endpoint: str (who took the write)",
    "vault": "initialized: bool, sealed: bool, standby: bool",
    "chain": "healthy: bool, syncing: bool, lag: float | None (blocks), height: int | None, peers: int | None",
    "mesh": "peers: {machine: 'up' | 'down' | 'unknown'}",
    "management": "reachable: bool",
    "observer": "late_s: float (the observing machine woke so late), load: float (of one minute), cores: int",
}
