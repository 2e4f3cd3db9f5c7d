"""A failing object, its explanation, and the root causes that follow from them."""

import math
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from meshlab.importers.snapshot import Record
from meshlab.incident.catalogue.interface import FaultDefinition
from meshlab.incident.catalogue.patterns import encode_text
from meshlab.incident.catalogue.table import FAULTS, Catalogue
from meshlab.incident.detect.capture import DERIVED_LABELS, StatusCheck
from meshlab.incident.detect.interface import IncidentFinding
from meshlab.incident.store.events import format_rfc3339

STATUS, EVENT, LOG = "its status", "its own event", "its last log lines"
"""The usual sources of an explanation."""
ERRORS = "errors"
"""The kind of check that a Ready pod fails by repeating an error."""
ROLES = ("cause", "intermediate", "symptom")
CONFIDENCES = ("high", "medium", "low")
LAYERS = (
    "instance",
    "machine",
    "service",
    "tunnel",
    "etcd",
    "static-pod",
    "apiserver",
    "scheduler",
    "node",
    "pressure",
    "seal",
    "autopilot",
    "workload",
)
"""The layers of a cluster, from the lowest. Except for two, they are kinds of `StatusCheck`."""
_MISSING_OBJECT_PATTERN = re.compile(
    r'\b(?:serviceaccount|secret|configmap|persistentvolumeclaim|runtimeclass)s? "[^"]{1,253}" not found'
    r"|couldn't find key \S+ in (?:Secret|ConfigMap) \S+|references non-existent (?:secret|config) key: \S+"
    r"|no PriorityClass with name \S+",
    re.IGNORECASE,
)


class Line(NamedTuple):
    """An object's own words, and their ``file:line``."""

    place: str
    text: str


@dataclass(frozen=True)
class Explanation:
    """Why an object fails, according to its own condition, event or log.

    Parameters
    ----------
    fault
        The catalogue entry that names the fault.
    role
        ``cause`` if the lines state the reason, ``intermediate`` if they narrow it down, else ``symptom``.
    lines
        The decisive line first.
    source
        Where that line comes from, such as "its last log lines".
    detail
        A few words that follow the fault's title.
    caveat
        What is inferred instead of observed. It lowers the confidence.
    """

    fault: FaultDefinition
    role: str
    lines: tuple[Line, ...]
    source: str
    detail: str = ""
    caveat: str = ""

    @property
    def text(self) -> str:
        return " ".join(line.text for line in self.lines)

    @property
    def confidence(self) -> str:
        return CONFIDENCES[min(ROLES.index(self.role) + bool(self.caveat), len(CONFIDENCES) - 1)]


def explain(
    fault_id: str, *lines: Line, source: str, role: str = "", detail: str = "", caveat: str = ""
) -> Explanation:
    """Return an explanation by a built-in fault. The role defaults to that of the fault."""
    fault = FAULTS[fault_id]
    return Explanation(fault, role or fault.role, lines, source, detail=detail, caveat=caveat)


@dataclass(frozen=True, eq=False)
class Failure:
    """An object that fails at capture.

    Parameters
    ----------
    kind
        As users write it: ``Pod``, ``Service``, ``Talos service``.
    workload
        The controller of a pod, else the object itself. Its replicas share one cause.
    is_static
        Whether it is a static pod.
    is_momentary
        Whether it began to fail just before the capture without a stated reason, and may recover by itself.
    is_dormant
        Whether it has no visible impact right now, as a pod between two restarts or a Service without failing clients.
    """

    kind: str
    check: StatusCheck
    explanation: Explanation
    workload: Record | None = None
    is_static: bool = False
    is_momentary: bool = False
    is_dormant: bool = False

    def with_caveat(self, caveat: str) -> Failure:
        """Return a copy with a caveat, unless its explanation already has one."""
        return replace(self, explanation=replace(self.explanation, caveat=self.explanation.caveat or caveat))

    @property
    def record(self) -> Record | None:
        return self.check.record

    @property
    def path(self) -> str:
        """The namespace and name, or the name and machine."""
        return f"{self.check.namespace}/{self.check.name}" if self.check.namespace else self.check.label

    @property
    def label(self) -> str:
        return f"{self.kind} {self.path}".strip()

    @property
    def layer(self) -> str:
        if self.is_static:
            return "static-pod"
        return self.check.kind if self.check.kind in LAYERS else "workload"

    def to_dict(self) -> dict[str, Any]:
        onset = {}
        if self.check.kind == ERRORS and (at := format_rfc3339(self.check.since or math.nan)):
            onset["first_error"] = {"at": at, "place": self.check.proof}
        return {
            "object": self.label,
            "kind": self.kind,
            "namespace": self.check.namespace,
            "name": self.check.name,
            "node": self.check.node,
            "status": self.check.status,
            "fault": self.explanation.fault.id,
            "explanation": self.explanation.lines[0].text,
            "proof": [line.place for line in self.explanation.lines],
            **onset,
        }


@dataclass(frozen=True, eq=False)
class RootCause:
    """Failing objects that depend on no other failing object and have the same explanation.

    `consequences` are the failing objects that depend on them, and `clients` the workloads that log failed
    connections to a Service among all those. `finding` places the cause in an episode.

    `is_needed` means that a later cause is one of its clients. `api_error_at` is the Unix time at which it failed on
    the API server or etcd: NaN if that is unknown, and None if it did not.
    """

    name: str
    failures: tuple[Failure, ...]
    consequences: tuple[Failure, ...]
    clients: tuple[str, ...]
    finding: IncidentFinding
    is_needed: bool = False
    api_error_at: float | None = None

    @property
    def lead(self) -> Failure:
        return self.failures[0]

    @property
    def explanation(self) -> Explanation:
        return self.lead.explanation


@dataclass(frozen=True)
class ObjectDiagnosis:
    """The failing objects of a snapshot and their root causes, the lowest layer first.

    `unused` are broken references that no client is seen to use. They do not make the cluster unhealthy.
    """

    failures: tuple[Failure, ...] = ()
    causes: tuple[RootCause, ...] = ()
    unused: tuple[Failure, ...] = ()
    names: Mapping[Failure, str] = field(default_factory=dict)

    @property
    def derived_checks(self) -> tuple[StatusCheck, ...]:
        """The failures that no object's own status shows."""
        return tuple(failure.check for failure in self.failures if failure.check.kind in DERIVED_LABELS)

    def to_dict(self) -> dict[str, Any]:
        """Return the keys that the diagnosis adds to the summary of an incident."""
        causes = {failure: cause.name for cause in reversed(self.causes) for failure in cause.consequences}
        return {
            "failing": [{**failure.to_dict(), "caused_by": causes.get(failure)} for failure in self.failures],
            "broken_references": [
                {**failure.to_dict(), "title": self.names[failure]} for failure in self.unused
            ],
        }


def refine(
    explanation: Explanation, catalogue: Catalogue, *, subject: str, event: str = "pending"
) -> Explanation:
    """Replace the general fault of a condition or event by a more specific one, if a rule matches its message.

    `subject` is ``pod`` or ``node``, and `event` is the kind of record that signatures may require.
    """
    text = explanation.lines[0].text
    if subject == "pod" and (missing := _MISSING_OBJECT_PATTERN.search(text)):
        return replace(explanation, fault=FAULTS["missing-reference"], role="cause", detail=missing[0])
    program = "kubelet" if subject == "node" else ""
    for matcher in catalogue.classify(encode_text(text), program, event, "error"):
        fault = matcher.fault
        # A node's condition may name any fault of that node. A workload's event concerns a pod or its admission.
        applies = subject == "node" or fault.subject == "pod" or fault.kind == "webhook" or not fault.group
        if matcher.role == "fault" and fault.role != "symptom" and applies:
            return replace(
                explanation, fault=fault, role="cause" if fault.role == "cause" else explanation.role
            )
    return explanation
