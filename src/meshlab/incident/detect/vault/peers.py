"""Servers of Vault that do not reach each other, and elections that nobody wins."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Iterator
from functools import partial

from meshlab.incident.catalogue.interface import BURST_GAP_S
from meshlab.incident.detect.bursts import (
    RowBurst,
    bursts,
    concurrent,
    finding,
    grouped,
    merged,
    overlapping,
    split,
    subject,
)
from meshlab.incident.detect.formatting import at, first, times
from meshlab.incident.detect.interface import Evidence, Finding, distinct
from meshlab.incident.detect.vault.pods import called, peer, said
from meshlab.incident.parse.parsers.interface import objects
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

_LOOPBACK = re.compile(r"127\.|localhost|\[::1\]")
_BACK = ("peer-back",)
AWAY_S = 300.0
"""A server that was last heard so long ago does not only restart."""
REFUSED_S = 10.0
"""A container that is started again at once listens within this time."""
MANY = 2
"""One server that is away may be restarting, and one line in vain is no news; more are."""


def unreached(evidence: Evidence) -> Iterator[Finding]:
    """A server that gets no answer from several others in time, for minutes or until the logs end.

    A connection that is refused, or a name that is gone, tells of the other end; a time-out tells of the way there.
    """
    events = _links(evidence, lambda row: row.keys.get("failure") == "timeout" or row.took >= AWAY_S)
    for server, own in grouped(events, subject).items():
        lost = (one for _, one in bursts(own, partial(peer, evidence), until=_BACK) if not one.transient)
        for rows in map(merged, overlapping(lost, lambda one: (one[0].time, one[-1].time + BURST_GAP_S))):
            peers = sorted({peer(evidence, row) for row in rows})
            count = times(len(rows))
            if len(peers) >= MANY:
                text = f"requests from {called(evidence, server)} to {first(peers)} time out ({count})"
                yield finding("peers-unreached", server, text, rows)
            elif len(rows) >= MANY or rows[0].took >= AWAY_S:
                text = f"{called(evidence, server)} cannot reach {called(evidence, peers[0])} ({count})"
                yield finding("vault-peer", peers[0], text + _outcome(rows), rows, end=rows.open_end)


def ended(evidence: Evidence) -> Iterator[Finding]:
    """Servers at whose address nobody listens, for minutes or until the logs end: the machine answers, and refuses.

    A sealed server closes that port too; one that says so itself, or anything later, is told by its own log.
    """
    events = _links(evidence, lambda row: row.keys.get("failure") == "refused")
    aliases = _other_names(evidence)
    gone = (
        rows
        for server, rows in bursts(events, partial(peer, evidence), until=_BACK)
        if server not in aliases and rows.seconds >= REFUSED_S and not rows.transient
        if not any(row.component == server for row in evidence.around(rows, "sealed"))
        if rows.open_end or not any(row.time > rows[0].time for row in evidence.about(server))
    )
    for rows in map(merged, concurrent(gone)):
        servers = sorted({peer(evidence, row) for row in rows})
        text = f"nothing listens on the Raft port of {first([called(evidence, name) for name in servers])}"
        text += f" (connection refused, {times(len(rows))}){_outcome(rows)}"
        fault, component = ("vault-ended", servers[0]) if len(servers) == 1 else ("vaults-ended", "vault")
        yield finding(fault, component, text, rows)


def _links(evidence: Evidence, failed: Callable[[Row], bool]) -> list[Row]:
    rows = distinct(said(evidence, "peer-lost", *_BACK))
    return [row for row in rows if peer(evidence, row) and (row.kind in _BACK or failed(row))]


def _outcome(rows: RowBurst) -> str:
    return f"; it recovered{at(rows.recovery, 'by')}" if rows.recovery else ", and the logs show no recovery"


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
                address = str(one.get("address", ""))
                server = str(one.get("server") or one.get("id") or "")
                if _LOOPBACK.match(address) and server:
                    listed[server].append(row)
                well = well or (bool(address) and not _LOOPBACK.match(address) and address[:1] != "[")
    for server, rows in sorted(listed.items()) if well else ():
        text = f"{server} advertises a loopback address, so its Vault peers connect to themselves instead"
        yield from (finding("vault-loopback", server, text, burst) for burst in split(rows))


def in_vain(evidence: Evidence) -> Iterator[Finding]:
    """Servers that call elections again and again without a winner: Vault answers nobody meanwhile."""
    won = ("election", "leader-known", "healthy")
    for rows in split(distinct(said(evidence, "campaign", *won)), until=won):
        if len(rows) > MANY and not rows.transient:
            servers = [called(evidence, name) for name in sorted(set(map(subject, rows)))]
            text = f"{first(servers)} started elections without a winner ({times(len(rows))}){_outcome(rows)}"
            yield finding("no-leader", "vault", text, rows, end=rows.open_end, state=State.NO_LEADER)
