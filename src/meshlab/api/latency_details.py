"""The extra figures of `meshlab latency`: the WireGuard overhead, a baseline, and advice on etcd's timeouts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict
from typing import Any

from meshlab.api.analysis.latency import Latencies, LatencyQuery, format_latency
from meshlab.base.units import humanize_duration
from meshlab.model import Estimate, RaftGroup, Topology
from meshlab.simulate.latency import (
    REQUESTS,
    Choice,
    choices,
    recommend_timers,
    timers,
    tunnel_cost,
    with_round_trips,
)
from meshlab.views.text_table import text_table


class LatencyDetails:
    """Estimates latencies with failed components or changed round trips, and compares them with the unchanged design.

    Parameters
    ----------
    failed, relayed
        As for `Latencies`.
    round_trips_s
        The round-trip times to assume: ``masters`` between control-plane nodes, and ``workers`` from the workers to
        the control plane. A value of 0 keeps the time in the spec.
    """

    def __init__(
        self,
        design: Topology,
        query: LatencyQuery,
        failed: Sequence[str],
        round_trips_s: Mapping[str, float],
        *,
        relayed: bool,
    ) -> None:
        topology = with_round_trips(design, **round_trips_s)
        self.result = Latencies(topology, query, failed, relayed=relayed)
        self._conditions = {
            "load_per_s": query.options.load,
            "without": failed,
            "relayed": relayed,
            "round_trips_s": round_trips_s,
        }
        self._baseline = Latencies(design, query).requests if failed or any(round_trips_s.values()) else ()
        self._tunnels = [tunnel_cost(topology, request, query.options) for request in self.result.questions]
        self._timers = [
            _TimerAdvice(topology, group, query.options.seed, simulate=bool(round_trips_s["masters"]))
            for group in topology.raft_groups
            if group.engine == "etcd"
        ]
        self._is_about_etcd = query.request is None or query.request in REQUESTS

    def to_dict(self) -> dict[str, Any]:
        """Return the document of ``meshlab latency --json``."""
        pairs = zip(self.result.requests, self._tunnels, strict=True)
        requests = [{**latency.to_dict(), "tunnel": asdict(tunnel)} for latency, tunnel in pairs]
        return {
            **self._conditions,
            "requests": requests,
            "before": [latency.to_dict() for latency in self._baseline],
            "timers": [advice.to_dict() for advice in self._timers],
            "notes": list(self.result.notes),
        }

    def format_columns(self, verbose: bool) -> dict[str, dict[str, str]]:
        """Return the further columns of the result's table: for each heading, the cells by request."""
        columns = {}
        if self._baseline:
            columns["p99 before"] = {
                latency.request: format_latency(latency.p99.value) for latency in self._baseline
            }
        if verbose:
            columns["WireGuard (mean)"] = {
                latency.request: f"{_format_time(tunnel.seconds)} ({tunnel.share:.1%})"
                if latency.failing < 1
                else ""
                for latency, tunnel in zip(self.result.requests, self._tunnels, strict=True)
            }
        return columns

    def describe_timers(self, verbose: bool) -> list[str]:
        """Return the advice on each etcd's timeouts, unless the request is a workload's."""
        return [advice.describe(verbose) for advice in self._timers] if self._is_about_etcd else []


class _TimerAdvice:
    """The timeouts of one etcd: as they are, as its tuning guide recommends, and as a simulation chooses."""

    def __init__(self, topology: Topology, group: RaftGroup, seed: int, *, simulate: bool) -> None:
        self._group = group.name
        self._choices = choices(topology, group, seed=seed) if simulate else ()
        self._current = timers(topology, group, group.heartbeat, group.election)
        self._recommended = timers(topology, group, *recommend_timers(topology, group))

    def to_dict(self) -> dict[str, Any]:
        return {
            "group": self._group,
            "now": asdict(self._current),
            "advised": asdict(self._recommended),
            "choices": list(map(asdict, self._choices)),
        }

    def describe(self, verbose: bool) -> str:
        """Say whether to change the timeouts. A simulated choice takes precedence over the tuning guide."""
        if verbose and self._choices:
            return _format_timer_choices(self._group, self._choices)
        best = next((choice for choice in self._choices if choice.chosen), self._recommended)
        current, advised = ((setting.heartbeat, setting.election) for setting in (self._current, best))
        current_text, advised_text = (" and ".join(map(_format_time, pair)) for pair in (current, advised))
        subject = f"the heartbeat and election timeout of {self._group}"
        if current == advised:
            return f"Keep {subject} at {current_text}."
        return f"Next: change {subject} from {current_text} to the recommended {advised_text}."


def _format_timer_choices(group: str, candidates: tuple[Choice, ...]) -> str:
    rows = [
        [
            f"{_format_time(choice.heartbeat)} / {_format_time(choice.election)}",
            _format_interval(choice.elected),
            _format_time(choice.slowest),
            f"{choice.split:.1%}",
            f"{choice.false_elections:.2g}",
            "recommended" if choice.chosen else choice.against,
        ]
        for choice in candidates
    ]
    columns = [
        "heartbeat / election",
        "new leader after (90 %)",
        "failover p99",
        "split votes",
        "spurious elections per day",
        "",
    ]
    return text_table(f"{group} timeouts", columns, rows)


def _format_interval(seconds: Estimate) -> str:
    return f"{_format_time(seconds.mid)} ({_format_time(seconds.low)} to {_format_time(seconds.high)})"


def _format_time(seconds: float) -> str:
    return "never" if seconds == float("inf") else humanize_duration(seconds)
