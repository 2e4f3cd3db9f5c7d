"""The state of the cluster when the evidence was captured: nodes, services, pods, etcd, seals and tunnels."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from meshlab.incident.detect.bursts import finding
from meshlab.incident.detect.interface import UNKNOWN, Evidence, Finding, as_said, fault_of
from meshlab.incident.detect.subjects import identify
from meshlab.incident.store.events import rfc3339
from meshlab.incident.store.rows import Row

STARTING_S = 300.0
"""A pod or service that has been starting for less than this is neither healthy nor failing."""
_STARTING = ("containercreating", "podinitializing", "pending", "preparing", "waiting", "starting", "running")
_FAILING = {
    "node": ("node", "not Ready"),
    "machine": ("machine", "not ready"),
    "etcd": ("etcd member", "unhealthy"),
    "service": ("service", "unhealthy"),
    "tunnel": ("tunnel", "down"),
    "seal": ("Vault server", "sealed"),
    "pod": ("pod", "not ready"),
}
_PASSING = {"node": "Ready", "machine": "ready", "tunnel": "up", "seal": "unsealed", "pod": "ready"}
_MAX_NAMES = 3


@dataclass(frozen=True)
class Check:
    """The status of one object at capture. `since` is its last transition in Unix seconds, if known."""

    kind: str
    name: str
    node: str
    healthy: bool
    status: str
    since: float | None
    proof: str
    namespace: str = ""

    @property
    def label(self) -> str:
        if self.kind == "tunnel" and self.node and self.node not in self.name:
            return f"{self.node} to {self.name}"
        on_node = self.kind == "service" and self.node and self.node not in self.name
        return f"{self.name} on {self.node}" if on_node else self.name

    def to_dict(self) -> dict[str, Any]:
        return {
            "kind": self.kind,
            "name": self.name,
            "node": self.node,
            "healthy": self.healthy,
            "status": self.status,
            "since": None if self.since is None else rfc3339(self.since),
            "proof": [self.proof],
        }


@dataclass(frozen=True)
class Capture:
    """Status checks, and the time in Unix seconds at which the evidence ends (NaN if nothing has a timestamp).

    `checked_at` is the latest node heartbeat, or `at` without one. The checks say nothing about later log lines.
    """

    checks: tuple[Check, ...] = ()
    at: float = math.nan
    checked_at: float = math.nan

    @cached_property
    def failing(self) -> tuple[Check, ...]:
        return tuple(check for check in self.checks if not check.healthy)

    @cached_property
    def nodes_healthy(self) -> bool:
        """Whether node or service status was captured, and everything except pods passes."""
        stated = any(check.kind in ("node", "machine", "service") for check in self.checks)
        return stated and all(check.kind == "pod" for check in self.failing)

    @property
    def healthy(self) -> bool | None:
        return False if self.failing else self.nodes_healthy or None

    def summary(self) -> str:
        """Describe the nodes and everything that fails, one sentence per kind of object."""
        sentences: list[str] = []
        for kind, (noun, problem) in _FAILING.items():
            checks = [check for check in self.checks if check.kind == kind]
            failing = [check.label for check in checks if not check.healthy]
            passing = _PASSING.get(kind, "healthy")
            if not checks or (sentences and not failing):
                continue
            if len(checks) == 1:
                noun = noun if kind in ("etcd", "seal") else noun.capitalize()
                sentences.append(f"{noun} {checks[0].label} is {problem if failing else passing}.")
            elif failing:
                count = f"{len(failing)} of {len(checks)} {noun}s {'is' if len(failing) == 1 else 'are'}"
                names = f": {', '.join(failing)}" if len(self.failing) <= _MAX_NAMES else ""
                sentences.append(f"{count} {problem}{names}.")
            else:
                every = "Both" if len(checks) == 2 else f"All {len(checks)}"
                sentences.append(f"{every} {noun}s are {passing}.")
        return " ".join(sentences)

    def to_dict(self) -> dict[str, Any]:
        return {
            "at": rfc3339(self.at),
            "summary": self.summary(),
            "healthy": self.healthy,
            "checks": [check.to_dict() for check in self.checks],
        }


def capture_state(evidence: Evidence, at: float) -> Capture:
    """Return the latest status of each object in evidence that ends at `at`."""
    latest: dict[tuple[str, ...], Check | None] = {}
    heartbeats = []
    for row in as_said(row for row in evidence.rows if row.keys.get("capture") in tuple(_FAILING)):
        kind, name = str(row.keys["capture"]), str(row.keys.get("name", row.component))
        node = evidence.name(row.keys["node"]) if row.keys.get("node") else row.component
        if kind in ("node", "machine"):
            name = node = evidence.name(name) if kind == "node" else node
        if kind == "node" and (seen := _time(row, "seen")) is not None and row.keys.get("healthy"):
            heartbeats.append(seen)
        namespace, healthy = str(row.keys.get("namespace", "")), _verdict(row, at)
        status = str(row.keys.get("status", ""))
        check = Check(kind, name, node, bool(healthy), status, _time(row, "since"), row.evidence, namespace)
        key = kind, name, node if kind in ("service", "tunnel") else namespace
        latest[key] = None if healthy is None else check
    checks = tuple(filter(None, (latest[key] for key in sorted(latest))))
    return Capture(checks, at, max(heartbeats, default=at))


def _time(row: Row, key: str) -> float | None:
    value = row.keys.get(key)
    return float(value) if isinstance(value, int | float) and 0 < value < 1e11 else None


def _verdict(row: Row, at: float) -> bool | None:
    """Return whether an object is healthy, or None if it says nothing about the cluster's current health."""
    keys = row.keys
    if keys.get("healthy") is not False:
        return True if keys.get("healthy") else None
    # Terminated pods stay in the API until they are garbage collected, often for months.
    if keys.get("phase") in ("Failed", "Succeeded") or keys.get("owner") == "Job":
        return None
    status, since = str(keys.get("status", "")).lower(), _time(row, "since")
    # An extension service without its optional configuration waits indefinitely.
    if keys["capture"] == "service" and str(keys.get("name")).startswith("ext-") and "waiting" in status:
        return None
    starting = keys["capture"] == "pod" and status.startswith(_STARTING) and not keys.get("restarts")
    return None if starting and since is not None and at - since < STARTING_S else False


def unreported(capture: Capture, found: Sequence[Finding], evidence: Evidence) -> Iterator[Finding]:
    """Yield a symptom for each failing check that no finding cites."""
    cited = {place for one in found if fault_of(one) for place in one.proof}
    for check in capture.failing:
        if check.proof not in cited:
            noun, problem = _FAILING[check.kind]
            since = capture.at if check.since is None else check.since
            start = (since, since) if math.isfinite(since) else UNKNOWN
            component = check.name if check.kind == "pod" else check.node or check.name
            text = f"{noun} {check.label} is {problem} at capture: {check.status}".removesuffix(": ")
            fault = "ends-again" if "CrashLoopBackOff" in check.status else "unhealthy"
            details = identify(component, evidence)
            details |= {"pod": check.name, "namespace": check.namespace} if check.namespace else {}
            yield finding(fault, component, text, (), start=start, proof=(check.proof,), details=details)
