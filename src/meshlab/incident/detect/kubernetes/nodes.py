"""Nodes of Kubernetes: who deleted their objects, and which could not renew their lease."""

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
"""A kubelet that cannot renew its lease says so again by then (five tries of up to 10 s, then a pause of 7 s)."""
MOST_TOLD = 8
"""Nodes that are told one by one; an autoscaler deletes many, and means it."""
CONTROLLERS = ("system:serviceaccount:", "system:kube-", "system:cloud-")
"""How the names of Kubernetes' own programs begin; `system:admin` is a person."""
REGISTERED_S = 3600.0
"""A node that was deleted longer after it had registered was known to everybody."""


def node_deleted(evidence: Evidence) -> Iterator[Finding]:
    """A Node object that somebody deleted: the machine and its kubelet may be well, Kubernetes has forgotten them.

    The cloud controller deletes the object of a machine that its cloud does not know, which is so for moments after a
    launch (kubernetes/kubernetes#81636). kubelet registers once, at its start: until then it finds no node.
    """
    for burst in split(filter(_is_node, evidence.of("deleted"))):
        nodes = grouped(burst, subject)
        if len(nodes) <= MOST_TOLD:
            yield from (_deleted(evidence, machine, rows) for machine, rows in nodes.items())
        else:
            whose = sorted(set(map(_who, nodes.values())) - {""})
            text = f"{len(nodes)} Node objects were deleted{f' by {first(whose)}' * bool(whose)}"
            yield Finding("deleted", "kubernetes-api", text, *span(burst), None, places(burst))


def _deleted(evidence: Evidence, machine: str, rows: Sequence[Row]) -> Finding:
    who, by_cloud, (_, last) = _who(rows), "DeletingNode" in values(rows, "reason"), span(rows)
    text = f"the Node object of {machine} was deleted"
    text += f" by {who}" * bool(who) + " (verb delete)" * bool(values(rows, "verb"))
    if registered := _registered(evidence, machine, rows):
        text += f", {_seconds(gap(*registered)[0])} after it had registered"
    text += ", because the cloud provider did not find its instance" * by_cloud
    alive = [one for one in evidence.about(machine) if one.actor == "kubelet" and last and one.t_lo > last[0]]
    text += "; its kubelet is still running" * bool(alive)
    if any(row.kind == "state" and row.severity == "error" and row.keys.get("node") for row in alive):
        text += " and cannot find its Node"
    fault = "deleted-by-controller" if who.startswith(CONTROLLERS) or by_cloud else "deleted"
    return finding(fault, machine, text, rows, *rows, registered[0] if registered else None, *alive[:1])


def _seconds(length: float) -> str:
    return f"{length:.2g} s" if length < 10 else duration(round(length))


def _who(rows: Sequence[Row]) -> str:
    """Gives who deleted something: best by the name that the API server noted."""
    named = [str(row.keys[key]) for row in rows for key in ("user", "actor", "who") if row.keys.get(key)]
    return next((name for name in named if ":" in name), named[0] if named else "")


def _is_node(row: Row) -> bool:
    about = str(row.keys.get("object", ""))
    return row.keys.get("resource") == "nodes" or about.lower() == "node" or about.startswith("node/")


def _registered(evidence: Evidence, machine: str, rows: Sequence[Row]) -> tuple[Row, Row] | None:
    """Gives when a node had registered, with the line of its end that is best held against it: one of the same file."""
    before = [row for row in evidence.about(machine) if row.keys.get("reason") == "RegisteredNode"]
    pairs = ((one, other) for one in before for other in rows if 0 <= other.time - one.time < REGISTERED_S)
    return min(
        pairs, key=lambda pair: (pair[0].source != pair[1].source, pair[1].time - pair[0].time), default=None
    )


def cut_off(evidence: Evidence) -> Iterator[Finding]:
    """Nodes whose kubelet could not renew its lease for so long that Kubernetes takes them for lost (40 s).

    The machine may be well: kubelet holds one connection to the API, and one that died without a word is kept until the
    system gives it up, after up to 15 min (kubernetes/kubernetes#87615).
    """
    failed = (row for row in evidence.of("lease", by="kubelet") if row.severity in ("error", "warning"))
    for machine, rows in bursts(
        distinct(row for row in failed if not row.keys.get("stale")), subject, AGAIN_S
    ):
        if rows.seconds >= LOST_S:
            whose = "the kubelet" if machine == "kubelet" else f"the kubelet on {machine}"
            text = f"{whose} could not renew its lease for {duration(round(rows.seconds))}"
            yield finding("lease", machine, text, rows)
