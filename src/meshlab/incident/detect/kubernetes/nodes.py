"""Detect deleted Node objects and kubelets that cannot renew their lease."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from meshlab.incident.detect.bursts import bursts, finding, grouped, split, subject
from meshlab.incident.detect.formatting import first
from meshlab.incident.detect.interface import Evidence, Finding, distinct, gap, places, span
from meshlab.incident.detect.values import values
from meshlab.incident.store.rows import Row
from meshlab.model.units import duration

LOST_S = 40.0
"""``--node-monitor-grace-period``: after this long without a renewal a node is NotReady."""
AGAIN_S = 120.0
"""A failing kubelet logs again within this time: five attempts of up to 10 s, then a 7 s pause."""
MOST_TOLD = 8
"""A burst with more deletions is reported as one event, because autoscalers delete many nodes on purpose."""
CONTROLLERS = ("system:serviceaccount:", "system:kube-", "system:cloud-")
"""User name prefixes of Kubernetes controllers. ``system:admin`` is a person."""
REGISTERED_S = 3600.0
"""A registration longer than this before a deletion is unrelated to it."""


def node_deleted(evidence: Evidence) -> Iterator[Finding]:
    """Detect deleted Node objects. The machine and its kubelet may still be healthy.

    The cloud controller deletes a Node whose instance it cannot find, which can happen just after launch
    (kubernetes/kubernetes#81636). The kubelet registers only at startup, so it has no Node until it restarts.
    """
    for burst in split(filter(_is_node, evidence.of("deleted"))):
        nodes = grouped(burst, subject)
        if len(nodes) <= MOST_TOLD:
            yield from (_deleted(evidence, machine, rows) for machine, rows in nodes.items())
        else:
            deleters = sorted(set(map(_who, nodes.values())) - {""})
            text = f"{len(nodes)} Node objects were deleted{f' by {first(deleters)}' * bool(deleters)}"
            yield Finding("deleted", "kubernetes-api", text, *span(burst), None, places(burst))


def _deleted(evidence: Evidence, machine: str, rows: Sequence[Row]) -> Finding:
    deleter = _who(rows)
    by_cloud = "DeletingNode" in values(rows, "reason")
    _, last = span(rows)
    text = f"the Node object of {machine} was deleted"
    if deleter:
        text += f" by {deleter}"
    if values(rows, "verb"):
        text += " (verb delete)"
    if registered := _registered(evidence, machine, rows):
        text += f", {_seconds(gap(*registered)[0])} after it had registered"
    text += ", because the cloud provider did not find its instance" * by_cloud
    kubelet_rows = [
        row for row in evidence.about(machine) if row.actor == "kubelet" and last and row.t_lo > last[0]
    ]
    text += "; its kubelet is still running" * bool(kubelet_rows)
    if any(row.kind == "state" and row.severity == "error" and row.keys.get("node") for row in kubelet_rows):
        text += " and cannot find its Node"
    fault = "deleted-by-controller" if deleter.startswith(CONTROLLERS) or by_cloud else "deleted"
    return finding(
        fault, machine, text, rows, *rows, registered[0] if registered else None, *kubelet_rows[:1]
    )


def _seconds(length: float) -> str:
    return f"{length:.2g} s" if length < 10 else duration(round(length))


def _who(rows: Sequence[Row]) -> str:
    """Return who deleted an object, preferring the user name that the API server recorded."""
    names = [str(row.keys[key]) for row in rows for key in ("user", "actor", "who") if row.keys.get(key)]
    return next((name for name in names if ":" in name), names[0] if names else "")


def _is_node(row: Row) -> bool:
    about = str(row.keys.get("object", ""))
    return row.keys.get("resource") == "nodes" or about.lower() == "node" or about.startswith("node/")


def _registered(evidence: Evidence, machine: str, rows: Sequence[Row]) -> tuple[Row, Row] | None:
    """Return the closest pair of registration and deletion rows, preferring a pair from the same file."""
    registrations = [row for row in evidence.about(machine) if row.keys.get("reason") == "RegisteredNode"]
    pairs = (
        (registration, deletion)
        for registration in registrations
        for deletion in rows
        if 0 <= deletion.time - registration.time < REGISTERED_S
    )
    return min(
        pairs, key=lambda pair: (pair[0].source != pair[1].source, pair[1].time - pair[0].time), default=None
    )


def cut_off(evidence: Evidence) -> Iterator[Finding]:
    """Detect kubelets that failed to renew their lease for at least `NODE_GRACE_PERIOD_S`.

    The machine may be healthy. The kubelet uses a single API connection, and keeps a dead one until TCP times
    out after up to 15 minutes (kubernetes/kubernetes#87615).
    """
    failed = (row for row in evidence.of("lease", by="kubelet") if row.severity in ("error", "warning"))
    for machine, rows in bursts(
        distinct(row for row in failed if not row.keys.get("stale")), subject, AGAIN_S
    ):
        if rows.seconds >= LOST_S:
            label = "the kubelet" if machine == "kubelet" else f"the kubelet on {machine}"
            text = f"{label} could not renew its lease for {duration(round(rows.seconds))}"
            yield finding("lease", machine, text, rows)
