"""Two clocks held against each other by somebody: a machine's and an NTP server's, a member's and its peer's.

A row of ``talosctl time`` has both times. NTP daemons, Talos and geth (p2p/discover/ntp.go) ask a server and say by how
much they differ: daemons how much is missing, geth how much is too much. etcd (rafthttp/probing_status.go) warns where
its own clock is more than a second ahead of a peer's, and says nothing of one that is behind. The node exporter's
``node_time_seconds`` is a machine's time, and its stamp is Prometheus'.
"""

from __future__ import annotations

from typing import Any

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.observations import UTC, Ledger, Moment
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import signed_span

ASKED_S = 0.5
"""Between two answers to one question, at most."""
PROBED_S = 0.25
"""Half the way there and back is taken off by the prober; what is left is what the ways differ by."""
SCRAPED_S = 2.0
"""A scrape is stamped when it begins."""

_MOST_S = 1e11
"""What is more is no time: three thousand years."""


class Measured(Witness):
    """What one clock showed when another showed something else."""

    kinds = ("clock", "sample")
    undated = True

    def look(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        fields = said.fields
        node = seconds(fields.get("node_time"))
        server = seconds(fields.get("server_time"))
        if node is not None and server is not None:
            self._beside_ntp(ledger.showed(ledger.own(at), node, at.line), server - node, ledger)
        elif said.stamp is None:
            return
        elif said.kind == "sample":
            self._scraped(said, at, ledger)
        else:
            missing = seconds(fields.get("offset"))
            ahead = seconds(fields.get("off", fields.get("clock-drift")))
            peer = str(fields.get("peer") or fields.get("remote-peer-id") or "").lstrip("0")
            if missing is not None:
                self._beside_ntp(at, -missing if fields.get("way") == "fast" else missing, ledger)
            elif ahead is not None and peer:
                why = "clock drift measured between etcd peers"
                ledger.differs(at, ledger.clock(peer), -ahead - PROBED_S, -ahead + PROBED_S, why)
            elif ahead is not None:
                self._beside_ntp(at, -ahead, ledger)

    def _beside_ntp(self, at: Moment, missing: float, ledger: Ledger) -> None:
        why = "offset measured against an NTP server"
        ledger.differs(at, ledger.clock(UTC), missing - ASKED_S, missing + ASKED_S, why)

    def _scraped(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        value = seconds(said.fields.get("value"))
        if said.fields.get("metric") == "node_time_seconds" and said.of and value:
            more = value - at.seconds
            ledger.differs(
                at, ledger.clock(said.of), more - SCRAPED_S, more, "node time scraped by Prometheus"
            )


def seconds(value: Any) -> float | None:
    """Gives a number of seconds, or a length of time as Go writes it: ``-2m3.5s``; None for what is no time."""
    text = str(value or "")
    try:
        found: float | None = float(text)
    except ValueError:
        found = signed_span(text)
    return found if found is not None and abs(found) < _MOST_S else None
