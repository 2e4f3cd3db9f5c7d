"""Detect unreachable Vault peers, wrong cluster addresses and elections without a winner."""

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
"""A server that has been out of contact this long is not just restarting."""
REFUSED_S = 10.0
"""A container that restarts immediately is listening again within this time."""
MANY = 2
"""A single lost peer or failed request may be just a restart."""


def unreached(evidence: Evidence) -> Iterator[Finding]:
    """Detect servers whose requests to peers time out for minutes, or until the logs end.

    A timeout points to the network path. A refused connection or a failed DNS lookup points to the peer.
    """
    events = _links(evidence, lambda row: row.keys.get("failure") == "timeout" or row.took >= AWAY_S)
    for server, server_rows in grouped(events, subject).items():
        lost = (
            burst
            for _, burst in bursts(server_rows, partial(peer, evidence), until=_BACK)
            if not burst.transient
        )
        for rows in map(
            merged, overlapping(lost, lambda burst: (burst[0].time, burst[-1].time + BURST_GAP_S))
        ):
            peers = sorted({peer(evidence, row) for row in rows})
            count = times(len(rows))
            if len(peers) >= MANY:
                text = (
                    f"requests from {called(evidence, server)} "
                    f"to {first(peers)} time out ({count})"
                )
                yield finding("peers-unreached", server, text, rows)
            elif len(rows) >= MANY or rows[0].took >= AWAY_S:
                text = (
                    f"{called(evidence, server)} cannot reach "
                    f"{called(evidence, peers[0])} ({count})"
                )
                yield finding("vault-peer", peers[0], text + _outcome(rows), rows, end=rows.open_end)


def ended(evidence: Evidence) -> Iterator[Finding]:
    """Detect servers that refuse connections on their Raft port for minutes, or until the logs end.

    A sealed server closes that port too. A server is skipped if its own log shows that it is sealed or still
    running.
    """
    events = _links(evidence, lambda row: row.keys.get("failure") == "refused")
    aliases = _other_names(evidence)
    outages = (
        rows
        for server, rows in bursts(events, partial(peer, evidence), until=_BACK)
        if server not in aliases and rows.seconds >= REFUSED_S and not rows.transient
        if not any(row.component == server for row in evidence.around(rows, "sealed"))
        if rows.open_end or not any(row.time > rows[0].time for row in evidence.about(server))
    )
    for rows in map(merged, concurrent(outages)):
        servers = sorted({peer(evidence, row) for row in rows})
        text = (
            "nothing listens on the Raft port of "
            f"{first([called(evidence, name) for name in servers])}"
        )
        text += f" (connection refused, {times(len(rows))}){_outcome(rows)}"
        fault, component = ("vault-ended", servers[0]) if len(servers) == 1 else ("vaults-ended", "vault")
        yield finding(fault, component, text, rows)


def _links(evidence: Evidence, failed: Callable[[Row], bool]) -> list[Row]:
    rows = distinct(said(evidence, "peer-lost", *_BACK))
    return [row for row in rows if peer(evidence, row) and (row.kind in _BACK or failed(row))]


def _outcome(rows: RowBurst) -> str:
    return f"; it recovered{at(rows.recovery, 'by')}" if rows.recovery else ", and the logs show no recovery"


def _other_names(evidence: Evidence) -> set[str]:
    """Return the addresses that other rows map to a server name. Heartbeat errors contain only the address."""
    rows = said(evidence, "peer-lost", "peer-back")
    pairs = {
        (evidence.name(row.keys["address"]), peer(evidence, row)) for row in rows if row.keys.get("address")
    }
    return {address for address, server in pairs if address != server}


def misaddressed(evidence: Evidence) -> Iterator[Finding]:
    """Detect a server that advertises a loopback ``cluster_addr`` while others do not.

    Its peers connect to themselves at that address, so they can neither follow it nor get its vote.
    """
    loopback_rows: dict[str, list[Row]] = defaultdict(list)
    has_routable = False
    for row in evidence.of("membership"):
        if row.actor == "vault":
            for entry in (row.keys, *objects(row.keys.get("servers"))):
                address = str(entry.get("address", ""))
                server = str(entry.get("server") or entry.get("id") or "")
                if _LOOPBACK.match(address) and server:
                    loopback_rows[server].append(row)
                has_routable = has_routable or (
                    bool(address) and not _LOOPBACK.match(address) and address[:1] != "["
                )
    if not has_routable:
        return
    for server, rows in sorted(loopback_rows.items()):
        text = f"{server} advertises a loopback address, so its Vault peers connect to themselves instead"
        yield from (finding("vault-loopback", server, text, burst) for burst in split(rows))


def in_vain(evidence: Evidence) -> Iterator[Finding]:
    """Detect repeated elections without a winner, during which Vault is unavailable."""
    success_kinds = ("election", "leader-known", "healthy")
    for rows in split(distinct(said(evidence, "campaign", *success_kinds)), until=success_kinds):
        if len(rows) > MANY and not rows.transient:
            servers = [called(evidence, name) for name in sorted(set(map(subject, rows)))]
            text = (
                f"{first(servers)} started elections without a winner "
                f"({times(len(rows))}){_outcome(rows)}"
            )
            yield finding("no-leader", "vault", text, rows, end=rows.open_end, state=State.NO_LEADER)
