"""Extract direct measurements of the offset between two clocks.

- ``talosctl time`` prints both the node's time and the NTP server's.
- NTP daemons and Talos log how far the clock is behind; geth (p2p/discover/ntp.go) how far it is ahead.
- etcd (rafthttp/probing_status.go) warns only when its clock is over a second ahead of a peer's.
- The node exporter's ``node_time_seconds`` is the machine's time, timestamped by Prometheus.
"""

from typing import Any

from meshlab.incident.clocks.constraints.interface import ConstraintExtractor
from meshlab.incident.clocks.observations import UTC, ClockObservations, ClockReading
from meshlab.incident.clocks.records import Interval
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import parse_signed_duration

NTP_QUERY_ERROR_S = 0.5
"""The maximum time between the two readings of one query."""
PEER_PROBE_ERROR_S = 0.25
"""The prober subtracts half the round trip, so only path asymmetry remains."""
SCRAPE_DURATION_S = 2.0
"""Prometheus timestamps a scrape at its start."""

_MAX_PLAUSIBLE_S = 1e11
"""About three thousand years."""


class MeasuredOffsetExtractor(ConstraintExtractor):
    """Record offsets measured against NTP servers, etcd peers and Prometheus."""

    kinds = ("clock", "sample")
    accepts_undated = True

    def extract(self, record: LogRecord, reading: ClockReading, observations: ClockObservations) -> None:
        fields = record.fields
        node_time = parse_seconds(fields.get("node_time"))
        server_time = parse_seconds(fields.get("server_time"))
        if node_time is not None and server_time is not None:
            clock = observations.get_writer_clock(reading)
            quoted = observations.add_quoted_time(clock, node_time, reading.line)
            self._add_ntp_offset(quoted, server_time - node_time, observations)
        elif record.timestamp is None:
            return
        elif record.kind == "sample":
            self._add_scrape_offset(record, reading, observations)
        else:
            behind_s = parse_seconds(fields.get("offset"))
            ahead_s = parse_seconds(fields.get("off", fields.get("clock-drift")))
            peer = str(fields.get("peer") or fields.get("remote-peer-id") or "").lstrip("0")
            if behind_s is not None:
                self._add_ntp_offset(
                    reading, -behind_s if fields.get("way") == "fast" else behind_s, observations
                )
            elif ahead_s is not None and peer:
                peer_ahead = Interval(-PEER_PROBE_ERROR_S, PEER_PROBE_ERROR_S).shift(-ahead_s)
                reason = "clock drift measured between etcd peers"
                observations.add_difference(reading, peer, peer_ahead, reason)
            elif ahead_s is not None:
                self._add_ntp_offset(reading, -ahead_s, observations)

    def _add_ntp_offset(
        self, reading: ClockReading, behind_s: float, observations: ClockObservations
    ) -> None:
        server_ahead = Interval(-NTP_QUERY_ERROR_S, NTP_QUERY_ERROR_S).shift(behind_s)
        observations.add_difference(reading, UTC, server_ahead, "offset measured against an NTP server")

    def _add_scrape_offset(
        self, record: LogRecord, reading: ClockReading, observations: ClockObservations
    ) -> None:
        value = parse_seconds(record.fields.get("value"))
        if record.fields.get("metric") == "node_time_seconds" and record.subject and value:
            node_ahead = Interval(-SCRAPE_DURATION_S, 0.0).shift(value - reading.seconds)
            observations.add_difference(
                reading, record.subject, node_ahead, "node time scraped by Prometheus"
            )


def parse_seconds(value: Any) -> float | None:
    """Parse a number of seconds or a Go duration such as ``-2m3.5s``. Return None if invalid or implausible."""
    text = str(value or "")
    try:
        parsed: float | None = float(text)
    except ValueError:
        parsed = parse_signed_duration(text)
    return parsed if parsed is not None and abs(parsed) < _MAX_PLAUSIBLE_S else None
