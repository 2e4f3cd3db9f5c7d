"""Statistics of drains and rolling operations over the replicates (random runs) of a simulation."""

import math
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from itertools import groupby
from statistics import mode
from typing import Any, Literal, NamedTuple

from meshlab.base.messages.sanitize import join_truncated
from meshlab.base.units import humanize_duration
from meshlab.model.timeline import Timeline
from meshlab.model.topology import Topology
from meshlab.simulate.layers.maintenance.operations import MIN_REPORTED_WAIT_S
from meshlab.simulate.layers.maintenance.records import (
    Block,
    BlockReason,
    MaintenanceTimeline,
    NodeMaintenance,
    NodeOutcome,
)

BlockOutcome = Literal["cleared", "gave-up", "still-blocked"]
_OUTCOMES_WORST_FIRST = ("still-blocked", "gave-up", "cleared")
_COMPLETED_OUTCOMES = ("done", "forced")
_DEFAULT_GRACE_S = 30.0
_BLOCKERS = {
    "budget": "the disruption budget {budget} refuses to evict {workload}",
    "pod-terminating": "a pod of {workload} stays Terminating",
    "node-not-ready": "the node is not Ready",
    "api-unavailable": "the Kubernetes API is unavailable",
    "registry-unavailable": "the installer image cannot be pulled",
}


@dataclass(frozen=True)
class NodePrediction:
    """One node's part in an operation. A time is None if no replicate got that far.

    `outcome` is the most frequent `NodeOutcome`, and `completed` the share of replicates with ``done`` or ``forced``.
    A drain that is still running counts until the horizon.
    """

    machine: str
    operation: str
    outcome: NodeOutcome
    completed: float
    start_p50_s: float | None
    drain_p50_s: float | None
    drain_p95_s: float | None
    end_p50_s: float | None


@dataclass(frozen=True)
class BlockPrediction:
    """A blocker to an operation. The times cover the replicates in which it occurs; `share` is their share.

    `outcome` is the worst in any replicate: the blocker ``cleared``, the drain ``gave-up``, or it is
    ``still-blocked`` at the horizon, in which case the durations are lower bounds.
    """

    machine: str
    workload: str
    budget: str
    reason: BlockReason
    outcome: BlockOutcome
    share: float
    since_p50_s: float
    blocked_p50_s: float
    blocked_p95_s: float
    detail: str

    @property
    def is_lasting(self) -> bool:
        """Whether it stops the operation. A wait that began just before the horizon may have been about to end."""
        return self.outcome == "gave-up" or (
            self.outcome == "still-blocked" and self.blocked_p95_s >= MIN_REPORTED_WAIT_S
        )

    @property
    def blocker(self) -> str:
        """What blocks the operation, as a clause."""
        return _BLOCKERS[self.reason].format(budget=self.budget, workload=self.workload)


@dataclass(frozen=True)
class Interruption:
    """The outages of one service. The figures cover the replicates in which it has any; `share` is their share.

    `cause` is that of the longest outage in the median replicate.
    """

    service: str
    share: float
    outages_p50: float
    first_p50_s: float
    longest_p50_s: float
    downtime_p50_s: float
    downtime_p95_s: float
    recovered: bool
    cause: str


@dataclass(frozen=True)
class MaintenanceOutlook:
    """What the maintenance of a scenario does.

    `completed` is the share of replicates in which every node is completed. The durations run from the first
    start to the last end in those replicates. `blocks` and `interruptions` are sorted with the worst first.
    """

    completed: float
    duration_p50_s: float | None
    duration_p95_s: float | None
    nodes: tuple[NodePrediction, ...]
    blocks: tuple[BlockPrediction, ...]
    interruptions: tuple[Interruption, ...]

    @property
    def verdict(self) -> str:
        """Whether and when the maintenance ends, and its worst blocker."""
        if self.duration_p50_s is None:
            text = "does not finish"
        else:
            text = f"takes {_format_seconds(self.duration_p50_s)}"
            if self.completed < 1:
                text += f", but does not finish in {_format_share(1 - self.completed)}"
        worst = self.blocks[0] if self.blocks else None
        if self.completed < 1 and not (worst and worst.is_lasting):
            return f"{text} within the simulated time"
        if worst is None:
            return text
        since, duration = _format_seconds(worst.since_p50_s), _format_seconds(worst.blocked_p50_s)
        action = {
            "cleared": f"waits {duration} on {worst.machine}",
            "gave-up": f"the drain of {worst.machine} gives up after {duration}",
            "still-blocked": f"blocked on {worst.machine} since {since}",
        }[worst.outcome]
        frequency = f" in {_format_share(worst.share)}" if worst.share < 1 else ""
        return f"{text}; {action}{frequency}: {worst.blocker}"

    @property
    def notes(self) -> tuple[str, ...]:
        """The caveat about nodes whose maintenance the figures do not cover."""
        names = [node.machine for node in self.nodes if node.completed < 1]
        if not names:
            return ()
        return (
            f"The maintenance of {join_truncated(names)} is not completed in every run, so its interruptions may be "
            "missing from the figures. Remove the block, or use a longer horizon.",
        )

    def to_dict(self) -> dict[str, Any]:
        """Return the ``maintenance`` entry of ``meshlab simulate --json``."""
        return {
            key: list(value) if isinstance(value, tuple) else value for key, value in asdict(self).items()
        }


class _Outage(NamedTuple):
    start: float
    end: float
    cause: str

    @property
    def length(self) -> float:
        return self.end - self.start


def summarize_maintenance(
    timelines: Sequence[Timeline], services: Iterable[str]
) -> MaintenanceOutlook | None:
    """Return the statistics of a scenario's maintenance, or None if it has none."""
    runs = [timeline for timeline in timelines if isinstance(timeline, MaintenanceTimeline)]
    if not runs:
        return None
    durations = []
    for run in runs:
        if all(node.outcome in _COMPLETED_OUTCOMES for node in run.nodes):
            started_at = min(node.started_at for node in run.nodes)
            ended_at = max(node.ended_at for node in run.nodes)
            durations.append(ended_at - started_at)
    horizon = runs[0].horizon
    interruptions = filter(None, (_summarize_outages(service, runs) for service in services))
    records_by_node = zip(*(run.nodes for run in runs), strict=True)
    return MaintenanceOutlook(
        completed=len(durations) / len(runs),
        duration_p50_s=_find_quantile(durations, 0.5),
        duration_p95_s=_find_quantile(durations, 0.95),
        nodes=tuple(_summarize_node(records, horizon) for records in records_by_node),
        blocks=_summarize_blocks(runs),
        interruptions=tuple(sorted(interruptions, key=lambda entry: -entry.downtime_p50_s * entry.share)),
    )


def list_maintenance_assumptions(topology: Topology) -> tuple[str, ...]:
    """Return notes on the inputs of a drain that the spec does not state."""
    notes = []
    evicted_workloads = [w for w in topology.applications if w.controller not in ("daemonset", "static")]
    if not topology.all_workloads:
        notes.append("The spec has no workloads, so its drains evict nothing.")
    elif evicted_workloads and not any(workload.disruption_budget for workload in evicted_workloads):
        notes.append(
            "No application has a disruption budget in the spec. If the cluster has PodDisruptionBudgets, import "
            "them: they can block a drain."
        )
    vaults = [workload for workload in topology.workloads if workload.role == "vault"]
    if names := [workload.name for workload in vaults if not workload.disruption_budget]:
        notes.append(f"{join_truncated(names)} is assumed to have a disruption budget with maxUnavailable 1.")
    if names := [workload.name for workload in evicted_workloads if not workload.startup]:
        notes.append(
            f"The time to readiness of {join_truncated(names)} is estimated (parameter pod.start); "
            "set `startup` to state it."
        )
    stopped_workloads = (*topology.workloads, *evicted_workloads)
    if names := [workload.name for workload in stopped_workloads if workload.grace_period > _DEFAULT_GRACE_S]:
        notes.append(
            f"The `grace-period` of {join_truncated(names)} is only an upper bound: the time that a pod takes to exit "
            "is estimated (parameter pod.stop-exponent)."
        )
    return tuple(notes)


def _summarize_node(records: Sequence[NodeMaintenance], horizon: float) -> NodePrediction:
    cordoned = [record for record in records if record.cordoned_at < horizon]
    drain_times = [min(record.drained_at, horizon) - record.cordoned_at for record in cordoned]
    outcomes = [record.outcome for record in records]
    start_times = [record.started_at for record in records]
    end_times = [record.ended_at for record in records]
    return NodePrediction(
        records[0].machine,
        records[0].operation,
        outcome=mode(outcomes),
        completed=sum(outcome in _COMPLETED_OUTCOMES for outcome in outcomes) / len(records),
        start_p50_s=_find_quantile(start_times, 0.5),
        drain_p50_s=_find_quantile(drain_times, 0.5),
        drain_p95_s=_find_quantile(drain_times, 0.95),
        end_p50_s=_find_quantile(end_times, 0.5),
    )


def _summarize_blocks(runs: Sequence[MaintenanceTimeline]) -> tuple[BlockPrediction, ...]:
    """Return one entry for each blocker. A run can meet the same blocker several times."""
    occurrences: dict[tuple[str, str, str, BlockReason], dict[int, list[Block]]] = {}
    for number, run in enumerate(runs):
        for block in run.blocks:
            key = (block.machine, block.workload, block.budget, block.reason)
            occurrences.setdefault(key, {}).setdefault(number, []).append(block)
    horizon = runs[0].horizon
    statistics = []
    for (machine, workload, budget, reason), blocks_by_run in occurrences.items():
        all_blocks = [block for blocks in blocks_by_run.values() for block in blocks]
        worst = min(all_blocks, key=lambda block: _OUTCOMES_WORST_FIRST.index(_classify_block(block)))
        durations = [
            sum(min(block.end, horizon) - block.start for block in blocks)
            for blocks in blocks_by_run.values()
        ]
        statistics.append(
            BlockPrediction(
                machine,
                workload,
                budget,
                reason,
                outcome=_classify_block(worst),
                share=len(blocks_by_run) / len(runs),
                since_p50_s=_compute_quantile([blocks[0].start for blocks in blocks_by_run.values()], 0.5),
                blocked_p50_s=_compute_quantile(durations, 0.5),
                blocked_p95_s=_compute_quantile(durations, 0.95),
                detail=worst.detail,
            )
        )
    return tuple(
        sorted(statistics, key=lambda o: (_OUTCOMES_WORST_FIRST.index(o.outcome), -o.share * o.blocked_p50_s))
    )


def _classify_block(block: Block) -> BlockOutcome:
    if block.is_cleared:
        return "cleared"
    return "gave-up" if block.end < math.inf else "still-blocked"


def _summarize_outages(service: str, runs: Sequence[Timeline]) -> Interruption | None:
    # One history for each run that has outages, in the order of their total downtime.
    histories = sorted(filter(None, (_list_outages(service, run) for run in runs)), key=_sum_lengths)
    if not histories:
        return None
    longest = [max(outages, key=lambda outage: outage.length) for outages in histories]
    downtimes = [_sum_lengths(outages) for outages in histories]
    outage_counts = [len(outages) for outages in histories]
    first_starts = [outages[0].start for outages in histories]
    longest_durations = [outage.length for outage in longest]
    return Interruption(
        service,
        share=len(histories) / len(runs),
        outages_p50=_compute_quantile(outage_counts, 0.5),
        first_p50_s=_compute_quantile(first_starts, 0.5),
        longest_p50_s=_compute_quantile(longest_durations, 0.5),
        downtime_p50_s=_compute_quantile(downtimes, 0.5),
        downtime_p95_s=_compute_quantile(downtimes, 0.95),
        recovered=all(outages[-1].end < runs[0].horizon for outages in histories),
        cause=longest[len(longest) // 2].cause,
    )


def _list_outages(service: str, run: Timeline) -> list[_Outage]:
    """Return the periods in which a service does not serve. Adjacent states, such as down and syncing, are joined."""
    groups = groupby(run.get_intervals(service), key=lambda interval: interval.state.serving)
    outages = [list(intervals) for is_serving, intervals in groups if not is_serving]
    return [_Outage(intervals[0].start, intervals[-1].end, intervals[0].cause) for intervals in outages]


def _sum_lengths(outages: list[_Outage]) -> float:
    return sum(outage.length for outage in outages)


def _compute_quantile(values: Sequence[float], quantile: float) -> float:
    import numpy as np

    return float(np.quantile(values, quantile))


def _find_quantile(values: Sequence[float], quantile: float) -> float | None:
    """Return a quantile of the finite values, or None if there are none."""
    finite_values = [value for value in values if value < math.inf]
    return _compute_quantile(finite_values, quantile) if finite_values else None


def _format_share(share: float) -> str:
    return f"{max(1, round(100 * share))} % of runs"


def _format_seconds(seconds: float) -> str:
    return humanize_duration(round(seconds))
