"""Journal record types and their checksums."""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any


class RecordKind(StrEnum):
    """The type of a journal record.

    `INTENT` precedes a side effect, and `RESULT` follows it. `ADOPTED` completes a step whose result already
    existed. `NEVER_HAPPENED` closes an intent whose call had no effect. `NEEDS_YOU` asks the operator to
    intervene, and `REFUSED` is a refusal by the quorum guard.
    """

    INTENT = "intent"
    RESULT = "result"
    ADOPTED = "adopted"
    NEVER_HAPPENED = "never-happened"
    FAILED = "failed"
    NEEDS_YOU = "needs-you"
    REFUSED = "refused"
    PROGRESS = "progress"
    RUN = "run"


class Outcome(StrEnum):
    """The state of a run. `HELD` means paused, and `NEEDS_YOU` means that the operator must intervene."""

    PENDING = "pending"
    RUNNING = "running"
    HELD = "held"
    DONE = "done"
    FAILED = "failed"
    NEEDS_YOU = "needs-you"
    REFUSED = "refused"
    CHECK_FAILED = "check-failed"
    SUPERSEDED = "superseded"

    @property
    def final(self) -> bool:
        """Whether the run has stopped and will not continue unless it is restarted."""
        return self not in (Outcome.PENDING, Outcome.RUNNING, Outcome.HELD)

    @property
    def closed(self) -> bool:
        """Whether the run is done or superseded, and so cannot be resumed."""
        return self in (Outcome.DONE, Outcome.SUPERSEDED)


COMPLETION_KINDS = frozenset({RecordKind.RESULT, RecordKind.ADOPTED})
"""The record kinds that complete a step."""


@dataclass(frozen=True)
class Record:
    """An immutable journal row, ordered by `seq`.

    `time` is Unix time. `life` is the cluster's generation: the number of complete destroys before this record.
    `token` is the call's idempotency token, and `fence` is the writer's fencing token. `natural_key` is the
    tag, name or address that identifies the resource.
    """

    seq: int
    run: str
    step: str
    kind: RecordKind
    attempt: int = 0
    life: int = 0
    token: str = ""
    natural_key: str = ""
    request_id: str = ""
    time: float = 0.0
    fence: int = 0
    text: str = ""
    data: Mapping[str, Any] = field(default_factory=dict)


def find_open_intent(history: list[Record]) -> Record | None:
    """Return the last intent if its outcome is unknown, else None.

    A failure closes an intent only if its reaction is ``retry``, which means that the call had no effect.
    """
    intent: Record | None = None
    for record in history:
        if record.kind is RecordKind.INTENT:
            intent = record
        elif record.kind in COMPLETION_KINDS or _had_no_effect(record):
            intent = None
    return intent


def _had_no_effect(record: Record) -> bool:
    is_retryable = record.kind is RecordKind.FAILED and record.data.get("reaction") == "retry"
    return is_retryable or record.kind is RecordKind.NEVER_HAPPENED


def dumps(data: Mapping[str, Any]) -> str:
    """Return canonical JSON, with sorted keys and no spaces. `json` itself rejects a `Secret`."""
    return json.dumps(data, sort_keys=True, separators=(",", ":"))


def checksum(*parts: object) -> str:
    """Return a short, order-dependent checksum."""
    return hashlib.sha256("\0".join(str(part) for part in parts).encode()).hexdigest()[:24]
