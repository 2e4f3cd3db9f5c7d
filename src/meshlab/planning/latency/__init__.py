"""Request latency, hop by hop, under load, packet loss and failures.

Start with `questions`. `requests` and `workloads` list the hops, `trace` samples them, `state` says what is up, and
`tcp` models one message. `timers` and `elections` recommend Raft timeouts.
"""

from meshlab.planning.latency.all_pairs import all_pairs, relays
from meshlab.planning.latency.commit import CommitLatency, commit_latency
from meshlab.planning.latency.elections import Choice, choices
from meshlab.planning.latency.hops import Hop, Latency, Quantile, Share
from meshlab.planning.latency.questions import latency, request_latencies, round_trip
from meshlab.planning.latency.requests import REQUESTS, NoSuchRequest
from meshlab.planning.latency.stretch import stretched
from meshlab.planning.latency.timers import Timers, advised, timers
from meshlab.planning.latency.tunnel import TunnelCost, tunnel_cost

__all__ = [
    "REQUESTS",
    "Choice",
    "CommitLatency",
    "Hop",
    "Latency",
    "NoSuchRequest",
    "Quantile",
    "Share",
    "Timers",
    "TunnelCost",
    "advised",
    "all_pairs",
    "choices",
    "commit_latency",
    "latency",
    "relays",
    "request_latencies",
    "round_trip",
    "stretched",
    "timers",
    "tunnel_cost",
]
