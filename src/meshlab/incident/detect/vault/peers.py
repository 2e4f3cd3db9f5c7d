"""Servers of Vault that do not reach each other, and elections that nobody wins."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator

from meshlab.incident.detect.interface import Evidence, Finding, bursts, distinct, places, span
from meshlab.incident.detect.vault.pods import called, peer, said
from meshlab.incident.detect.words import first, times
from meshlab.incident.parse.parsers.interface import objects
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

_LOOPBACK = re.compile(r"127\.|localhost|\[::1\]")
AWAY_S = 300.0
"""A server that was last heard so long ago does not only restart."""
REFUSED_S = 10.0
"""A container that is started again at once listens within this time."""
MANY = 2
"""One server that is away may be restarting, and one line in vain is no news; more are."""


def unreached(evidence: Evidence) -> Iterator[Finding]:
    """A server that gets no answer from several others in time, and does not find them again.

    A connection that is refused, or a name that is gone, tells of the other end; a time-out tells of the way there.
    """
    lost: dict[str, dict[str, list[Row]]] = defaultdict(lambda: defaultdict(list))
    for row in distinct(said(evidence, "peer-lost", "peer-back")):
        if row.kind == "peer-back":
            lost[row.component].pop(peer(evidence, row), None)
        elif peer(evidence, row) and (row.keys.get("failure") == "timeout" or row.took >= AWAY_S):
            lost[row.component][peer(evidence, row)].append(row)
    for server, peers in sorted(lost.items()):
        if len(peers) == 1:
            ((other, rows),) = peers.items()
            rows = bursts(rows)[-1]
            if len(rows) >= MANY or rows[0].took >= AWAY_S:
                text = (
                    f"{called(evidence, server)} cannot reach {called(evidence, other)} ({times(len(rows))})"
                )
                text += ", and the logs show no recovery"
                start, _ = span(rows)
                yield Finding(
                    "peer-lost", other, text, start, None, State.DEGRADED, places(rows), "vault-peer"
                )
        elif len(peers) >= MANY:
            rows = bursts(row for some in peers.values() for row in some)[-1]
            text = f"requests from {called(evidence, server)} to {first(sorted(peers))} time out ({times(len(rows))})"
            start, end = span(rows)
            state, proof = State.DEGRADED, places(rows)
            yield Finding("timeout", server, text, start, end, state, proof, "peers-unreached")


def ended(evidence: Evidence) -> Iterator[Finding]:
    """Servers at whose address nobody listens, to the end of the logs: the machine answers, and refuses.

    A sealed server closes that port too; one that says so itself, or anything later, is told by its own log.
    """
    refused: dict[str, list[Row]] = defaultdict(list)
    for row in distinct(said(evidence, "peer-lost", "peer-back")):
        if row.kind == "peer-back":
            refused.pop(peer(evidence, row), None)
        elif row.keys.get("failure") == "refused" and peer(evidence, row):
            refused[peer(evidence, row)].append(row)
    names = _other_names(evidence)
    sealed = {row.component for row in evidence.of("sealed")}
    gone: dict[str, list[Row]] = {}
    for server, rows in sorted(refused.items()):
        if server in names or server in sealed or rows[-1].time - rows[0].time < REFUSED_S:
            continue
        if not any(
            row.component == server and row.dated and row.time > rows[0].time for row in evidence.rows
        ):
            gone[server] = rows
    if not gone:
        return
    rows = [row for some in gone.values() for row in some]
    text = f"nothing listens on the Raft port of {first([called(evidence, name) for name in gone])}"
    text += f" (connection refused, {times(len(rows))}), and the logs show no recovery"
    start, _ = span(rows)
    component, fault = (next(iter(gone)), "vault-ended") if len(gone) == 1 else ("vault", "vaults-ended")
    yield Finding("peer-lost", component, text, start, None, State.DEGRADED, places(rows), fault)


def _other_names(evidence: Evidence) -> set[str]:
    """Gives the addresses that other lines name a server by: heartbeats know only where they go."""
    rows = said(evidence, "peer-lost", "peer-back")
    pairs = {
        (evidence.name(row.keys["address"]), peer(evidence, row)) for row in rows if row.keys.get("address")
    }
    return {address for address, server in pairs if address != server}


def misaddressed(evidence: Evidence) -> Iterator[Finding]:
    """A server that is listed at an address of the loopback, while others are not: each of them finds itself there.

    It told them so itself (``cluster_addr``), and they can neither follow it nor win its vote.
    """
    listed: dict[str, list[Row]] = defaultdict(list)
    well = False
    for row in evidence.of("membership"):
        if row.actor == "vault":
            for one in (row.keys, *objects(row.keys.get("servers"))):
                address, server = str(one.get("address", "")), str(one.get("server") or one.get("id") or "")
                if _LOOPBACK.match(address) and server:
                    listed[server].append(row)
                well = well or (bool(address) and not _LOOPBACK.match(address) and address[:1] != "[")
    for server, rows in sorted(listed.items()) if well else ():
        text = f"{server} advertises a loopback address, so its Vault peers connect to themselves instead"
        start, _ = span(rows)
        yield Finding("peer-lost", server, text, start, None, State.DEGRADED, places(rows), "vault-loopback")


def in_vain(evidence: Evidence) -> Iterator[Finding]:
    """Servers that call elections again and again without a winner: Vault answers nobody meanwhile."""
    of: dict[str, list[Row]] = defaultdict(list)
    for row in said(evidence, "campaign", "election", "leader-known", "healthy", "follower"):
        if row.kind == "campaign":
            of[row.component].append(row)
        elif row.kind != "follower":
            of.clear()
    rows = [row for some in of.values() for row in distinct(some)]
    if len(rows) > MANY:
        text = f"{first([called(evidence, name) for name in sorted(of)])} started elections without a winner"
        text += f" ({times(len(rows))}): the logs show no Vault leader"
        start, _ = span(rows)
        yield Finding("no-leader", "vault", text, start, None, State.NO_LEADER, places(rows))
