"""The containers that were killed for memory, for a status report.

A pod's status keeps only each container's last termination, and a new pod starts without one.
"""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime

from meshlab.base.parsing.coercion import as_mappings, as_string, dig
from meshlab.importers.snapshot import Record, Snapshot
from meshlab.importers.snapshot.health import unix_time
from meshlab.live.chains import get_chain_role
from meshlab.model.profiles.deployment import CONSENSUS

RECENT_S = 86_400.0
_MAX_LINES = 5


@dataclass(frozen=True)
class MemoryKill:
    """A container whose last termination has the reason OOMKilled.

    Attributes
    ----------
    at
        The Unix time of the kill; None if it is unknown.
    limit
        The container's memory limit; empty if it has none.
    is_recent
        Whether it may have been within `RECENT_S` of the snapshot, or the container has not run since.
    """

    namespace: str
    pod: str
    container: str
    at: float | None
    limit: str
    is_recent: bool
    fix: str

    def describe(self) -> str:
        when = f" at {datetime.fromtimestamp(self.at, UTC):%Y-%m-%d %H:%M} UTC" if self.at else ""
        limit = f"with a limit of {self.limit}" if self.limit else "without a limit"
        return f"{self.pod}: container {self.container} was killed for memory{when}, {limit}: {self.fix}"

    def to_dict(self) -> dict[str, object]:
        """Return an entry of ``memory_kills`` in ``meshlab status --json``."""
        return {
            "namespace": self.namespace,
            "pod": self.pod,
            "container": self.container,
            "time": datetime.fromtimestamp(self.at, UTC).isoformat() if self.at else None,
            "limit": self.limit or None,
        }


def list_memory_kills(snapshot: Snapshot) -> list[MemoryKill]:
    """Return the kills in all pods, the latest first."""
    now = snapshot.at or time.time()
    kills = (kill for pod in snapshot.get_records("Pod") for kill in _list_pod_kills(pod, now))
    return sorted(kills, key=lambda kill: -(kill.at or now))


def _list_pod_kills(pod: Record, now: float) -> Iterator[MemoryKill]:
    for spec_key, status_key in (
        ("initContainers", "initContainerStatuses"),
        ("containers", "containerStatuses"),
    ):
        containers = {item.get("name"): item for item in as_mappings(dig(pod.data, "spec", spec_key))}
        for status in as_mappings(pod.status.get(status_key)):
            exits = (dig(status, state, "terminated") for state in ("state", "lastState"))
            if not (kill := next((item for item in exits if dig(item, "reason") == "OOMKilled"), None)):
                continue
            name, at = as_string(status.get("name")), unix_time(kill.get("finishedAt"))
            limit = str(dig(containers.get(name), "resources", "limits", "memory") or "")
            is_recent = at is None or now - at < RECENT_S or dig(status, "state", "waiting") is not None
            yield MemoryKill(
                pod.namespace,
                pod.name,
                name,
                at=at,
                limit=limit,
                is_recent=is_recent,
                fix=_advise(pod, name, limit),
            )


def _advise(pod: Record, container: str, limit: str) -> str:
    """The runtime gives the same reason when the whole node runs out of memory."""
    if not limit:
        return "check the memory of its node"
    if not get_chain_role(pod.data):
        return "raise that limit, unless its node ran out of memory"
    keys = "`memory` or `consensus-memory-share`" if container == CONSENSUS else "`memory`"
    return f"raise the workload's {keys}, unless its node ran out of memory"


def describe_memory_kills(kills: Sequence[MemoryKill], *, recent: bool) -> list[str]:
    """Return a line for each of the recent kills, or of the others. Many are cut short."""
    lines = [kill.describe() for kill in kills if kill.is_recent == recent]
    if len(lines) > _MAX_LINES:
        lines[_MAX_LINES - 1 :] = [f"{len(lines) - _MAX_LINES + 1} more containers were killed for memory"]
    return lines
