"""Detect deleted Node objects and kubelets that cannot renew their lease."""

from collections.abc import Iterator, Sequence

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.bursts import build_finding, get_subject, group_bursts, group_by, split_bursts
from meshlab.incident.detect.formatting import summarize_names
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    cite_rows,
    collect_values,
    deduplicate_rows,
    get_time_span,
    measure_gap,
)
from meshlab.incident.store.rows import EvidenceRow

NODE_GRACE_PERIOD_S = 40.0
"""``--node-monitor-grace-period``: after this long without a renewal a node is NotReady."""
MAX_RETRY_GAP_S = 120.0
"""A failing kubelet logs again within this time: five attempts of up to 10 s, then a 7 s pause."""
MAX_LISTED_NODES = 8
"""A burst with more deletions is reported as one event, because autoscalers delete many nodes on purpose."""
CONTROLLER_USER_PREFIXES = ("system:serviceaccount:", "system:kube-", "system:cloud-")
"""User name prefixes of Kubernetes controllers. ``system:admin`` is a human user."""
RECENT_REGISTRATION_S = 3600.0
"""A registration longer than this before a deletion is unrelated to it."""


def detect_deleted_nodes(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect deleted Node objects. The machine and its kubelet may still be healthy.

    The cloud controller deletes a Node whose instance it cannot find, which can happen just after launch
    (kubernetes/kubernetes#81636). The kubelet registers only at startup, so it has no Node until it restarts.
    """
    for burst in split_bursts(filter(_is_node, evidence.select("deleted"))):
        nodes = group_by(burst, get_subject)
        if len(nodes) <= MAX_LISTED_NODES:
            yield from (_report_deletion(evidence, machine, rows) for machine, rows in nodes.items())
        else:
            deleters = sorted(set(map(_find_deleter, nodes.values())) - {""})
            text = (
                f"{len(nodes)} Node objects were deleted{f' by {summarize_names(deleters)}' * bool(deleters)}"
            )
            yield IncidentFinding(
                "deleted", "kubernetes-api", text, *get_time_span(burst), None, cite_rows(burst)
            )


def _report_deletion(evidence: Evidence, machine: str, rows: Sequence[EvidenceRow]) -> IncidentFinding:
    deleter = _find_deleter(rows)
    by_cloud = "DeletingNode" in collect_values(rows, "reason")
    _, deleted_at = get_time_span(rows)
    text = f"the Node object of {machine} was deleted"
    if deleter:
        text += f" by {deleter}"
    if collect_values(rows, "verb"):
        text += " (verb delete)"
    if registration_pair := _find_registration(evidence, machine, rows):
        text += f", {_format_gap(measure_gap(*registration_pair)[0])} after it had registered"
    text += ", because the cloud provider did not find its instance" * by_cloud
    kubelet_rows = [
        row
        for row in evidence.select_component(machine)
        if row.actor == "kubelet" and deleted_at and row.t_lo > deleted_at[0]
    ]
    text += "; its kubelet is still running" * bool(kubelet_rows)
    if any(row.kind == "state" and row.severity == "error" and row.keys.get("node") for row in kubelet_rows):
        text += " and cannot find its Node"
    fault = "deleted-by-controller" if deleter.startswith(CONTROLLER_USER_PREFIXES) or by_cloud else "deleted"
    registration = registration_pair[0] if registration_pair else None
    cited_rows = (*rows, registration, *kubelet_rows[:1])
    return build_finding(fault, machine, text, rows, *cited_rows)


def _format_gap(seconds: float) -> str:
    return f"{seconds:.2g} s" if seconds < 10 else humanize_duration(round(seconds))


def _find_deleter(rows: Sequence[EvidenceRow]) -> str:
    """Return the actor that deleted an object, preferring the user name that the API server recorded."""
    names = [str(row.keys[key]) for row in rows for key in ("user", "actor", "who") if row.keys.get(key)]
    return next((name for name in names if ":" in name), names[0] if names else "")


def _is_node(row: EvidenceRow) -> bool:
    name = str(row.keys.get("object", ""))
    return row.keys.get("resource") == "nodes" or name.lower() == "node" or name.startswith("node/")


def _find_registration(
    evidence: Evidence, machine: str, rows: Sequence[EvidenceRow]
) -> tuple[EvidenceRow, EvidenceRow] | None:
    """Return the closest pair of registration and deletion rows, preferring a pair from the same file."""
    registrations = [
        row for row in evidence.select_component(machine) if row.keys.get("reason") == "RegisteredNode"
    ]
    pairs = (
        (registration, deletion)
        for registration in registrations
        for deletion in rows
        if 0 <= deletion.time - registration.time < RECENT_REGISTRATION_S
    )
    return min(
        pairs, key=lambda pair: (pair[0].source != pair[1].source, pair[1].time - pair[0].time), default=None
    )


def detect_lease_failures(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect kubelets that failed to renew their lease for at least `NODE_GRACE_PERIOD_S`.

    The machine may be healthy. The kubelet uses a single API connection, and keeps a dead one until TCP times
    out after up to 15 minutes (kubernetes/kubernetes#87615).
    """
    rows_of_lease = evidence.select("lease", by="kubelet")
    failures = (
        row for row in rows_of_lease if row.severity in ("error", "warning") and not row.keys.get("stale")
    )
    for machine, rows in group_bursts(deduplicate_rows(failures), get_subject, MAX_RETRY_GAP_S):
        if rows.seconds >= NODE_GRACE_PERIOD_S:
            label = "the kubelet" if machine == "kubelet" else f"the kubelet on {machine}"
            text = f"{label} could not renew its lease for {humanize_duration(round(rows.seconds))}"
            yield build_finding("lease", machine, text, rows)
