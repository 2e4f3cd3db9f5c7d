"""Extract direct measurements of the offset between two clocks.

- ``talosctl time`` prints both the node's time and the NTP server's.
- NTP daemons and Talos log how far the clock is behind; geth (p2p/discover/ntp.go) how far it is ahead.
- etcd (rafthttp/probing_status.go) warns only when its clock is over a second ahead of a peer's.
- The node exporter's ``node_time_seconds`` is the machine's time, timestamped by Prometheus.
"""

from __future__ import annotations

from typing import Any

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.observations import UTC, Ledger, Moment
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import signed_span

ASKED_S = 0.5
"""The maximum time between the two readings of one query."""
PROBED_S = 0.25
"""The prober subtracts half the round trip, so only path asymmetry remains."""
SCRAPED_S = 2.0
"""Prometheus timestamps a scrape at its start."""

_MOST_S = 1e11
"""About three thousand years."""


class Measured(Witness):
    """Record offsets measured against NTP servers, etcd peers and Prometheus."""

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
            behind_s = seconds(fields.get("offset"))
            ahead_s = seconds(fields.get("off", fields.get("clock-drift")))
            peer = str(fields.get("peer") or fields.get("remote-peer-id") or "").lstrip("0")
            if behind_s is not None:
                self._beside_ntp(at, -behind_s if fields.get("way") == "fast" else behind_s, ledger)
            elif ahead_s is not None and peer:
                reason = "clock drift measured between etcd peers"
                ledger.differs(at, ledger.clock(peer), -ahead_s - PROBED_S, -ahead_s + PROBED_S, reason)
            elif ahead_s is not None:
                self._beside_ntp(at, -ahead_s, ledger)

    def _beside_ntp(self, at: Moment, missing: float, ledger: Ledger) -> None:
        reason = "offset measured against an NTP server"
        ledger.differs(at, ledger.clock(UTC), missing - ASKED_S, missing + ASKED_S, reason)

    def _scraped(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        value = seconds(said.fields.get("value"))
        if said.fields.get("metric") == "node_time_seconds" and said.of and value:
            ahead_s = value - at.seconds
            ledger.differs(
                at, ledger.clock(said.of), ahead_s - SCRAPED_S, ahead_s, "node time scraped by Prometheus"
            )


def seconds(value: Any) -> float | None:
    """Parse a number of seconds or a Go duration such as ``-2m3.5s``. Return None if invalid or implausible."""
    text = str(value or "")
    try:
        parsed: float | None = float(text)
    except ValueError:
        parsed = signed_span(text)
    return parsed if parsed is not None and abs(parsed) < _MOST_S else None
