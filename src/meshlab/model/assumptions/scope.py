"""How much of a running cluster a spec covers, and therefore what an analysis of the spec can conclude.

A gap is a "key: reason" note about information that an import lacked. Gaps that concern the whole cluster are
stored in the `gaps` field of the Kubernetes API service, under the keys defined here.
"""

from dataclasses import dataclass
from typing import Any

from meshlab.base.messages.sanitize import format_count, join_truncated
from meshlab.model.topology import Topology

WORKLOADS = "workloads"
"""Pods or their volumes may be missing. A shortage is proven, but spare capacity is not."""
NODE_STATES = "node-states"
"""More nodes may be NotReady. A failure is proven, but survival is not."""
NODES = "nodes"
"""Nodes may be missing. They could hold votes and spare capacity, so not even a failure is proven."""
ASSUMED = "coverage"
"""An assumption about the extent of an export. It qualifies a verdict without making it unknown."""
ADMISSION = "admission"
"""Admission webhooks were not read. One that fails closed could keep pods from being replaced."""
GAP_KEYS = (NODES, NODE_STATES, WORKLOADS, ASSUMED, ADMISSION)
PARTIAL_RESULT = "Unknown for the whole cluster; this result covers only the imported part."


@dataclass(frozen=True)
class Scope:
    """The part of a cluster that analysis results cover.

    Attributes
    ----------
    imported
        Whether the spec has facts from a running cluster or its manifests.
    gaps
        The key and the reason of each gap in `GAP_KEYS`.
    """

    nodes: int
    workloads: int
    namespaces: tuple[str, ...]
    not_ready: tuple[str, ...]
    imported: bool
    gaps: tuple[tuple[str, str], ...]
    unready_workloads: tuple[str, ...] = ()

    def reasons(self, *keys: str) -> tuple[str, ...]:
        """Return the reasons of the gaps with these keys."""
        return tuple(reason for wanted in keys for key, reason in self.gaps if key == wanted)

    @property
    def missing(self) -> tuple[str, ...]:
        """The gaps in the import that could change a verdict."""
        return self.reasons(NODES, NODE_STATES, WORKLOADS)

    @property
    def summary(self) -> str:
        """The covered nodes, workloads and namespaces, as a phrase."""
        text = f"{format_count(self.nodes, 'node')} and {format_count(self.workloads, 'workload')}"
        if self.namespaces:
            text += f" in {format_count(len(self.namespaces), 'namespace')} ({join_truncated(self.namespaces, 4)})"
        return text

    @property
    def notes(self) -> tuple[str, ...]:
        """The sentences that accompany a verdict; none for a design that was written by hand."""
        if not self.imported and not self.gaps:
            return ()
        notes = ["; ".join((f"Covers {self.summary}", *self.reasons(ASSUMED))) + "."]
        if self.missing:
            notes.append(f"The import is incomplete: {'; '.join(self.missing)}.")
        return tuple(notes)

    def not_ready_notes(self, treatment: str = "counted as failed") -> tuple[str, ...]:
        """Say how a result treats the NotReady nodes and the unready pods, if there are any."""
        subjects = {"NotReady": self.not_ready, "Pods not Ready": self.unready_workloads}
        return tuple(
            f"{subject} and {treatment}: {join_truncated(names, 5)}."
            for subject, names in subjects.items()
            if names
        )

    def to_dict(self) -> dict[str, Any]:
        """Return the ``coverage`` value of JSON results."""
        return {
            "complete": not self.missing,
            "nodes": self.nodes,
            "workloads": self.workloads,
            "namespaces": list(self.namespaces),
            "not_ready": list(self.not_ready),
            "missing": list(self.missing),
            "assumed": list(self.reasons(ASSUMED)),
        }

    def json_entry(self) -> dict[str, Any]:
        """Return ``{"coverage": ...}``, or an empty dict for a design that was written by hand."""
        return {"coverage": self.to_dict()} if self.notes or self.not_ready else {}


def compute_scope(topology: Topology) -> Scope:
    """Return the part of the cluster that a topology's results cover.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> compute_scope(reference()).missing
    ()
    """
    gaps = []
    for component in topology:
        for gap in component.gaps:
            key, _, reason = gap.partition(":")
            if key in GAP_KEYS:
                gaps.append((key, reason.strip() or f"`gaps` lists {key}"))
    # A designed Vault or blockchain workload gets its namespace only when it is deployed.
    namespaces = {
        workload.namespace
        for workload in topology.all_workloads
        if workload.labels or not workload.is_managed
    }
    return Scope(
        nodes=len(topology.machines),
        workloads=len(topology.all_workloads),
        namespaces=tuple(sorted(namespaces)),
        not_ready=topology.not_ready,
        imported=any(m.observed or (m.gaps and topology.applications) for m in topology.machines),
        gaps=tuple(dict.fromkeys(gaps)),
        unready_workloads=tuple(
            workload.name for workload in topology.all_workloads if workload.unready_replicas
        ),
    )
