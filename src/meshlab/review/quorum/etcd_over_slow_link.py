"""etcd wants a heartbeat of about one round trip and an election time-out of ten (etcd tuning guide)."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations

from meshlab.model.topology import Topology
from meshlab.review.interface import Finding, stated

SOURCES = ("https://etcd.io/docs/v3.6/tuning/",)


def look(topology: Topology) -> Iterator[Finding]:
    for group in topology.raft_groups:
        slow = []
        for a, b in combinations([v for v in group.voters if v in topology], 2):
            link = topology.link_between(a, b)
            if link is not None:
                round_trip = 2 * link.latency.quantile(0.99)
                if group.election < 10 * round_trip or group.heartbeat < round_trip:
                    slow.append((round_trip, link))
        if not slow:
            continue
        round_trip, link = max(slow, key=lambda pair: pair[0])
        hard = group.election < 10 * round_trip
        said = "" if stated(link, "latency") else " (assumed)"
        yield Finding(
            "etcd-over-slow-link",
            "error" if hard else "warning",
            (group.name, link.name),
            f"{group.name} replicates over {link.name} with a round trip of {round_trip * 1000:.3g} ms (p99){said}; "
            f"its heartbeat is {group.heartbeat * 1000:.4g} ms and its election timeout {group.election * 1000:.4g} ms",
            "Late heartbeats trigger needless elections, which pause writes. The heartbeat should be about one round "
            "trip, and the election timeout at least ten.",
            f"link {link.name}: latency; raft-groups {group.name}: heartbeat, election; etcd tuning guide",
            f"Keep voters in one region, or set the heartbeat to {round_trip * 1000:.0f} ms and the election timeout "
            f"to at least {10 * round_trip * 1000:.0f} ms.",
        )
