"""Nodes of Kubernetes: who deleted their objects, and which could not renew their lease."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from meshlab.incident.detect.interface import (
    Evidence,
    Finding,
    distinct,
    gap,
    machine_of,
    places,
    span,
    spells,
)
from meshlab.incident.detect.words import first, times
from meshlab.incident.store.rows import Row
from meshlab.model.states import State
from meshlab.model.units import duration

LOST_S = 40.0
"""``--node-monitor-grace-period``: after this long without a renewal a node is NotReady."""
UNTOLD_S = 180.0
"""A container runtime that said nothing for so long is not only starting."""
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
    of: dict[str, list[Row]] = defaultdict(list)
    for row in evidence.of("deleted"):
        if _is_node(row):
            of[row.component].append(row)
    if len(of) > MOST_TOLD:
        yield _many_deleted(of)
        return
    for machine, rows in sorted(of.items()):
        who = _who(rows)
        text = f"the Node object of {machine} was deleted"
        text += f" by {who}" * bool(who) + " (verb delete)" * any(row.keys.get("verb") for row in rows)
        registered = _registered(evidence, machine, rows)
        if registered:
            text += f", {_seconds(gap(*registered)[0])} after it had registered"
        reasons = {row.keys.get("reason") for row in rows}
        if "DeletingNode" in reasons:
            text += ", because the cloud provider did not find its instance"
        _, last = span(rows)
        alive = [
            one for one in evidence.about(machine) if one.actor == "kubelet" and last and one.t_lo > last[0]
        ]
        if alive:
            text += "; its kubelet is still running"
            text += " and cannot find its Node" * any(
                row.kind == "state" and row.severity == "error" and row.keys.get("node") for row in alive
            )
        proof = places([*rows, *(registered[:1] if registered else ()), *alive[:1]])
        controller = who.startswith(CONTROLLERS) or "DeletingNode" in reasons
        kind = "deleted-by-controller" if controller else "deleted"
        yield Finding(kind, machine, text, span(rows)[0], None, State.DEGRADED, proof)


def _seconds(length: float) -> str:
    return f"{length:.2g} s" if length < 10 else duration(round(length))


def _many_deleted(of: Mapping[str, Sequence[Row]]) -> Finding:
    rows = [row for some in of.values() for row in some]
    whose = sorted({who for some in of.values() if (who := _who(some))})
    text = f"{len(of)} Node objects were deleted{f' by {first(whose)}' * bool(whose)}"
    start, end = span(rows)
    return Finding("deleted", "kubernetes-api", text, start, end, None, places(rows))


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
    pairs = [
        (one, other)
        for one in before
        for other in rows
        if one.dated and other.dated and 0 <= other.time - one.time < REGISTERED_S
    ]
    return min(
        pairs, key=lambda pair: (pair[0].source != pair[1].source, pair[1].time - pair[0].time), default=None
    )


def cut_off(evidence: Evidence) -> Iterator[Finding]:
    """Nodes whose kubelet could not renew its lease for so long that Kubernetes takes them for lost (40 s).

    The machine may be well: kubelet holds one connection to the API, and one that died without a word is kept until the
    system gives it up, after up to 15 min (kubernetes/kubernetes#87615).
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("lease")):
        if row.actor == "kubelet" and row.severity in ("error", "warning") and row.dated:
            of[row.component].append(row)
    for machine, rows in ((name, spell) for name in sorted(of) for spell in spells(of[name], AGAIN_S)):
        start, end = span(rows)
        lasted = gap(rows[0], rows[-1])[0]
        whose = "the kubelet" if machine == "kubelet" else f"the kubelet on {machine}"
        stale = [row for row in rows if row.keys.get("stale")]
        if len(stale) > 1:
            text = f"{whose} keeps using a closed connection to the API server ({times(len(stale))})"
            text += ": it cannot renew its lease until it is restarted"
            yield Finding(
                "lease", machine, text, start, None, State.DEGRADED, places(stale), "stale-connection"
            )
        elif lasted >= LOST_S:
            text = f"{whose} could not renew its lease for {duration(round(lasted))}"
            yield Finding("lease", machine, text, start, end, State.DEGRADED, places(rows))


def runtime_untold(evidence: Evidence) -> Iterator[Finding]:
    """A kubelet that does not learn how its container runtime stands, long after its start: it places no pods.

    For the first seconds each one says so (pkg/kubelet/kubelet.go, ``syncLoop``).
    """
    of: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(evidence.of("unhealthy")):
        if "runtime status check may not have completed" in row.text and row.dated:
            of[machine_of(row)].append(row)
    for machine, rows in ((name, spell) for name in sorted(of) for spell in spells(of[name], AGAIN_S)):
        if (lasted := gap(rows[0], rows[-1])[0]) >= UNTOLD_S:
            text = f"the container runtime status check on {machine} had not completed"
            text += f" after {duration(round(lasted))}"
            start, end = span(rows)
            yield Finding(
                "unhealthy", machine, text, start, end, State.DEGRADED, places(rows), "runtime-hangs"
            )
