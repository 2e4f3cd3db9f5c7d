"""Who was removed from Vault's raft group and by whom, who is reached one way only, who stays sealed."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from meshlab.incident.detect.bursts import bursts, finding
from meshlab.incident.detect.formatting import times
from meshlab.incident.detect.interface import Evidence, Finding, distinct, moment, places, span
from meshlab.incident.detect.values import values
from meshlab.incident.detect.vault.pods import called, peer, said
from meshlab.incident.store.rows import Row
from meshlab.model.units import duration, size

JOINS_S = 3600.0
"""A server that is removed within this time after it was added was still joining."""
ANSWERED_S = 2.0
"""A request that removes a server is answered as soon as raft has committed that."""


def removed(evidence: Evidence) -> Iterator[Finding]:
    """A server that was removed from the raft group, and by whom where a line says it.

    Autopilot alone has ``removing dead server`` said (Vault 1.20.4, physical/raft/raft_autopilot.go), and ``Attempting
    removal of failed server node`` (raft-autopilot 0.1.6, reconcile.go; gone in 0.2.0): the server had not been heard
    of for longer than ``dead_server_last_contact_threshold``. Its ``removed server`` does not say who wanted it:
    ``raft remove-peer`` goes through autopilot too (physical/raft/raft.go), and shows in the audit log.
    """
    named = (row for row in said(evidence, "membership") if row.keys.get("server"))
    events = [
        replace(row, kind=row.keys["change"])
        for row in named
        if row.keys.get("change") in ("added", "removed")
    ]
    for server, rows in bursts(events, partial(peer, evidence), math.inf, ("added",)):
        earlier = (row for row in reversed(events) if row.kind == "added" and row.time <= rows[0].time)
        added = next((row for row in earlier if peer(evidence, row) == server), None)
        back = rows.recovery
        dead = [row for row in rows if row.keys.get("dead")]
        gone = (dead or rows)[0]
        machine = _who(evidence, server, gone)
        text = f"{called(evidence, machine)} was removed from the Vault cluster"
        if dead:
            joining, more = _joining(evidence, machine, added, gone)
            text += f" by autopilot{joining}"
        else:
            more = _asked(evidence, gone)
            text += " on request (raft remove-peer)" if more else "; the logs do not show by whom"
        out = [
            row
            for row in said(evidence, "membership")
            if row.component == machine and row.keys.get("outside") and not back
        ]
        text += "; it reports that it is not a member and will not rejoin by itself" * bool(out)
        text += "; it was added again" * bool(back)
        start = moment(added if dead and added and gone.time - added.time < JOINS_S else gone)
        proof = places([gone, *more, *out, *filter(None, (back,))])
        fault = "removed-by-autopilot" if dead else "vault-removed"
        yield finding(fault, machine, text, rows, start=start, proof=proof)


def _joining(evidence: Evidence, machine: str, added: Row | None, gone: Row) -> tuple[str, list[Row]]:
    """Says that a server was still joining when it was taken for dead, and gives the lines.

    One that joins with an empty disk gets a snapshot first, and sends nothing meanwhile (hashicorp/vault#16919).
    Where its transfer takes longer than the threshold, the server is removed before it is ready, and stays out.
    """
    if added is None:
        return "", []
    waited = gone.time - added.time
    if waited >= JOINS_S:
        return "", [added]
    text = f" {duration(round(waited, 1))} after it was added"
    copied = [row for row in said(evidence, "snapshot") if row.component == machine and row.time > added.time]
    if copied:
        took = copied[-1].time - added.time
        sent = max(int(row.keys.get("bytes") or row.keys.get("read_bytes") or 0) for row in copied)
        text += f", while it received a snapshot{f' of {size(sent)}' * bool(sent)}"
        if took > waited:
            text += (
                f": the transfer took {duration(round(took))}, longer than autopilot's last-contact threshold"
            )
    return text, [added, *copied[-1:]]


def _asked(evidence: Evidence, gone: Row) -> list[Row]:
    """Gives the audit log's answer to a request that removed a server then; whom it meant, that log has hashed."""
    near = evidence.near(gone.time, ANSWERED_S, ANSWERED_S, "change")
    return [row for row in near if row.keys.get("path") == "sys/storage/raft/remove-peer"]


def _who(evidence: Evidence, server: str, removed: Row) -> str:
    """Gives the machine or pod that a removed server is, if need be by its own log: one alone says that it is out."""
    if evidence.names.named(server):
        return server
    out = {
        row.component
        for row in said(evidence, "membership")
        if row.keys.get("outside") and row.time > removed.time and row.component != removed.component
    }
    return out.pop() if len(out) == 1 else server


def one_way(evidence: Evidence) -> Iterator[Finding]:
    """A server that reaches the leader and is not reached by it.

    It asks and is answered, so the way there is open; what the leader sends it to its cluster address times out: the
    address that it advertises is not reached from there, or its port (8201) is closed. A refused connection is no such
    thing: there the way is open, and nobody listens.
    """
    lost = distinct(row for row in said(evidence, "peer-lost") if row.keys.get("failure") == "timeout")
    for (leader, server), rows in bursts(lost, lambda row: (row.component, peer(evidence, row))):
        heard = [
            row
            for row in evidence.around(rows, "membership", "campaign", by="vault")
            if row.dated
            and (row.component, peer(evidence, row)) == (leader, server)
            and (row.keys.get("answered") or row.keys.get("reason"))
            and rows[0].t_lo < row.t_hi
            and row.t_lo < rows[-1].t_hi  # who was only away is reached again when it asks
        ]
        if not (server and heard):
            continue
        dialled = next((str(row.keys["dialled"]) for row in rows if row.keys.get("dialled")), server)
        sealed = [row for row in evidence.around(rows, "sealed", by="vault") if row.component == server]
        from_ = called(evidence, _leader(evidence, leader, server))
        text = f"{from_} cannot reach {called(evidence, server)}"
        text += f" (dial tcp {dialled}: i/o timeout, {times(len(rows))})"
        text += f", while {server} reaches it: the way back works"
        if sealed and not any(row.component == server for row in said(evidence, "unsealed")):
            text += f"; {server} stays sealed"
        start, _ = span([*rows, *sealed[:1]])
        yield finding("one-way-path", server, text, rows, rows[0], heard[0], *sealed[:1], start=start)


def _leader(evidence: Evidence, component: str, server: str) -> str:
    """Gives the leader's name; where its own log does not say it, who asked it to be let in knows its address."""
    if component != "vault":
        return component
    asked = values((row for row in said(evidence, "membership") if row.component == server), "leader_addr")
    return evidence.name(asked.pop()) if len(asked) == 1 else "the leader"
