"""The probe interface and its errors. A probe checks one component and enforces its own timeout."""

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

    The main fields of a response, by kind:

    - ``machine``: stage, ready, boot_id, unmet.
    - ``etcd``: member_id, leader, term, index, applied, learner, errors.
    - ``kubernetes-api``: the endpoint that accepted the write.
    - ``vault``: initialized, sealed, standby.
    - ``chain``: healthy, syncing, lag (in blocks), height.
    - ``mesh``: peers, the state of each by machine.
    - ``management``: reachable.
    - ``observer``: late_s (how late the observing machine woke), load, cores.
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
