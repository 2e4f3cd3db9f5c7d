"""The results of `Cluster.rightsize` (pod requests that match use) and `Cluster.headroom` (how many more replicas fit).

"N+1" capacity means that the pods still fit after the loss of any one node, host or zone.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from datetime import date
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import yaml

from meshlab.api import arguments
from meshlab.api.analysis.check import ChangeChecker
from meshlab.api.result import (
    Table,
    as_warnings,
    build_frame,
    build_text_frame,
    format_name_list,
    mark_scope_notes,
)
from meshlab.base.folders import add_files
from meshlab.base.messages.sanitize import format_count
from meshlab.base.messages.warning_note import WarningNote
from meshlab.capacity.cost.line import GIB
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.demand import scales_by_replicas
from meshlab.capacity.forecast.exhaustion import describe_unknown_storage
from meshlab.capacity.forecast.spare_replicas import (
    count_spare_replicas,
    has_single_node_claim,
    place_chain_replicas,
)
from meshlab.capacity.inputs import describe_unused_inputs
from meshlab.capacity.progress import Progress
from meshlab.capacity.purchasing.patches import explain_missing_patch
from meshlab.capacity.purchasing.requests import MEMORY_MARGIN, RequestAdvice, build_patch
from meshlab.capacity.purchasing.savings import find_replica_maxima, find_savings
from meshlab.capacity.usage.trend import MIN_DAYS
from meshlab.model import InputError, Topology
from meshlab.model.resolved_design import ResolvedDesign, resolve
from meshlab.simulate.verdict.headlines import describe_finding
from meshlab.simulate.verdict.rates import find_max_rate
from meshlab.simulate.verdict.row import Status
from meshlab.simulate.verdict.table import get_loss_table
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    import pandas as pd

_ADVICE_COLUMNS = (
    *("cores", "recommended_cores", "p95_cores", "cpu_history_days"),
    *("memory_gib", "recommended_memory_gib", "peak_memory_gib", "memory_history_days"),
)


class Rightsizing(Table):
    """The recommended requests per pod, and the saving on nodes. Returned by `Cluster.rightsize`.

    Attributes
    ----------
    fixed
        The cluster with the new requests, and with fewer or smaller workers if N+1 capacity allows it.
    saving_usd_per_month
        The saving on nodes; None if they have no price.
    withheld
        By workload, the reasons why all or part of its change is not advised.
    """

    _displayed_frame_method = "changes"
    _max_unfolded_notes = 3  # The first notes say what was withheld, and what to check before a patch.

    def __init__(
        self, cluster: Topology, horizon: float, day: date, progress: Progress | None = None
    ) -> None:
        with NotebookProgressBar("Looking for savings") as bar:
            self._savings = savings = find_savings(cluster, day, horizon, progress=progress or bar.update)
        self.fixed = savings.fixed
        self.saving_usd_per_month = savings.usd_per_month
        self.withheld = {a.current.name: list(a.withheld) for a in savings.advice if a.withheld}
        self._changed = [advice for advice in savings.advice if advice.changed_resources]
        self._changed.sort(key=_measure_memory_change, reverse=True)
        columns = {"workload": str, **dict.fromkeys(_ADVICE_COLUMNS, float), "unchanged_because": str}
        notes = (*self._iter_notes(), *describe_unused_inputs(cluster))
        super().__init__(savings.summary, build_frame(map(_build_row, savings.advice), columns), notes)

    def _iter_notes(self) -> Iterator[str]:
        savings = self._savings
        if savings.change:
            yield f"The changed pools keep N+1 capacity through {savings.end}; later growth may need the nodes again."
        if savings.change and (maxima := find_replica_maxima(self.fixed)):
            names = format_name_list([f"{name} ({count})" for name, count in maxima.items()], 4)
            yield f"They hold the maximum replicas of autoscalers, CronJobs and the usage history at once: {names}."
        names_by_note: dict[str, list[str]] = {}
        for advice in savings.advice:
            label = "Partly withheld" if advice.changed_resources else "Withheld"
            for reason in advice.withheld:
                names_by_note.setdefault(f"{label} ({reason})", []).append(advice.current.name)
        for advice in savings.advice:
            for note in _iter_caveats(advice):
                names_by_note.setdefault(note, []).append(advice.current.name)
        yield from (f"{note}: {format_name_list(names, 4)}." for note, names in names_by_note.items())
        if self._changed:
            margin = f"{100 * MEMORY_MARGIN:.0f} %"
            yield f"CPU is each container's highest 95th percentile, and memory its peak plus {margin}."
        if self.patches() and (unchecked := _list_unchecked(self.fixed)):
            yield f"The spec has no {', '.join(unchecked)}. If the cluster has some, import them before you patch."

    def changes(self) -> pd.DataFrame:
        """Return the requests that change, with the length of the history behind them."""
        frame = self.to_frame().loc[[advice.current.name for advice in self._changed]]
        history = frame[["cpu_history_days", "memory_history_days"]].min(axis=1)
        return frame[["cores", "recommended_cores", "memory_gib", "recommended_memory_gib"]].assign(
            history_days=history
        )

    def _display_frame(self) -> pd.DataFrame:
        return _tabulate_advice(self._changed)

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        unchanged = [a for a in self._savings.advice if a.measurements and not a.changed_resources]
        return {"unchanged requests": _tabulate_advice(unchanged)}

    def patches(self) -> list[dict[str, Any]]:
        """Return a strategic merge patch for each Deployment, StatefulSet and DaemonSet whose requests change."""
        return list(filter(None, map(build_patch, self._changed)))

    def export(self, folder: str | Path, *, overwrite: bool = False) -> list[Path]:
        """Write each of the `patches` to a file in `folder`, for Kustomize or ``kubectl patch --patch-file``.

        A file that you wrote or edited is refused. With `overwrite`, it is replaced and gets a backup.
        """
        files = {}
        for patch in self.patches():
            stem = "_".join(
                (patch["metadata"]["namespace"], patch["kind"].lower(), patch["metadata"]["name"])
            )
            files[re.sub(r"[^\w.-]", "-", stem) + ".yaml"] = yaml.safe_dump(patch, sort_keys=False)
        return add_files(arguments.check_path("folder", folder), files, overwrite=overwrite)

    def to_dict(self) -> dict[str, Any]:
        """Return the JSON document of ``meshlab rightsize``."""
        return _to_document(self) | {
            "saving_usd_per_month": self.saving_usd_per_month,
            "change": self._savings.change and self._savings.change.to_dict(),
            "patches": self.patches(),
            "withheld": self.withheld,
        }


def _measure_memory_change(advice: RequestAdvice) -> float:
    return abs(advice.current.memory - advice.recommended.memory) * advice.current.replicas


def _build_row(advice: RequestAdvice) -> list[object]:
    row: list[object] = [advice.current.name]
    for resource, statistic, unit in (("cores", "pod_p95", 1), ("memory", "pod_maximum", GIB)):
        row += [getattr(workload, resource) / unit for workload in (advice.current, advice.recommended)]
        series = advice.measurements.get(resource)
        row += [getattr(series, statistic) / unit, series.trend.history_days] if series else [None, None]
    return [*row, "; ".join(advice.reasons)]


def _tabulate_advice(advices: Sequence[RequestAdvice]) -> pd.DataFrame:
    """Return the current and the recommended requests of measured workloads, for display."""
    rows = [
        [
            advice.current.name,
            f"{advice.current.cores:.3g} -> {advice.recommended.cores:.3g}",
            f"{advice.current.memory / GIB:.3g} -> {advice.recommended.memory / GIB:.3g}",
            f"{min(series.trend.history_days for series in advice.measurements.values()):.3g}",
        ]
        for advice in advices
    ]
    return build_text_frame(["workload", "cores per pod", "GiB per pod", "days of history"], rows)


def _list_unchecked(topology: Topology) -> list[str]:
    """Return the kinds of constraint on requests that the spec has none of.

    The cluster may have them anyway: an export does not show whether a kind is absent or was not asked for.
    """
    workloads = topology.all_workloads
    types = {rule.type for workload in workloads for rule in workload.request_rules}
    is_known = {
        "limits": any(c.cpu_limit or c.memory_limit for workload in workloads for c in workload.containers),
        "LimitRanges": bool(types & {"container-range", "pod-range"}),
        "quotas": "quota" in types,
        "autoscalers": "autoscaler" in types
        or any(w.max_replicas and w.controller != "job" for w in workloads),
    }
    return [name for name in is_known if not is_known[name]]


def _iter_caveats(advice: RequestAdvice) -> Iterator[str]:
    yield from (f"Left alone ({reason})" for reason in advice.reasons if reason not in advice.withheld)
    yield from advice.caveats
    if not (advice.measurements or advice.current.cores or advice.current.memory):
        yield "Counted as using nothing, for lack of both requests and usage"
    measurements = [advice.measurements[resource] for resource in advice.changed_resources]
    if not measurements:
        return
    if any(measurement.trend.history_days < MIN_DAYS for measurement in measurements):
        yield f"Under {MIN_DAYS} days of history, so a weekly peak may be missing"
    if any(measurement.is_pod_mean for measurement in measurements):
        yield "Only the total over all pods is known, so a busier pod may need more"
    if any(m.resource == "cores" and not m.shows_bursts for m in measurements):
        yield "CPU samples are over 5 minutes apart, so a pod with shorter bursts needs more"
    if reason := explain_missing_patch(advice.current):
        yield f"No patch ({reason})" + (
            ", so no saving relies on the change" if advice.current.object else ""
        )
    elif not advice.current.containers:
        is_named = any(measurement.containers for measurement in advice.measurements.values())
        yield "The patch assumes one container" + ("" if is_named else " with the workload's name")


def _to_document(result: Table) -> dict[str, Any]:
    workloads = json.loads(result.to_frame().reset_index().to_json(orient="records"))
    return {"answer": result.title, "workloads": workloads, "notes": list(result.notes)}


def _describe_placement(chain: str, accepted: Sequence[str], rejected: Mapping[str, str]) -> Iterator[str]:
    if accepted:
        yield f"`check` accepts further replicas of {chain} on {format_name_list(accepted)}."
    if rejected:
        reason = next(iter(rejected.values()))
        yield f"`check` rejects a replica of {chain} on {format_name_list(rejected)}. On the first: {reason}."


class _SpareReplicas(NamedTuple):
    """How many more replicas of a workload fit."""

    total: int
    with_n_plus_one: int


def _describe_tightest(
    spares: Mapping[str, _SpareReplicas], tied: Sequence[str], is_upper_bound: bool
) -> str:
    """Name the workload with the least headroom. Those `tied` to one node cannot scale, so count only if all are."""
    scalable = [name for name in spares if name not in tied]
    tightest = min(
        scalable or spares, key=lambda name: (spares[name].with_n_plus_one, spares[name].total, name)
    )
    total, with_n_plus_one = spares[tightest]
    replicas = f"{'at most ' if is_upper_bound else ''}{format_count(total, 'more replica')}"
    title = (
        f"{tightest} has room for {replicas}, or for {with_n_plus_one} if the cluster must keep N+1 capacity"
    )
    if len(spares) > 1:
        title += f". No workload{' that can scale' if tied else ''} has less room"
    return title


def _describe_spare_requests(design: ResolvedDesign, names: Collection[str]) -> list[str]:
    """Say how many more requests each of the named chains can take with N+1, those with the least headroom first."""
    table = get_loss_table(design)
    sentences: list[tuple[float, str]] = []
    for finding in table.evaluate_all():
        if not any(name in names for name in design.topology.platform.list_service_members(finding.service)):
            continue
        if finding.status is Status.FAILS:
            sentences.append((-math.inf, f"No N+1 capacity today: {describe_finding(finding)}"))
        elif finding.holds and (max_rate := find_max_rate(design, finding.service)):
            rate = finding.rows[0].chain.rate
            spare = max(max_rate - rate, 0.0)
            extra = f"{spare:,.0f} more requests per second than its peak of {rate:,.0f}"
            text = f"{describe_finding(finding)} with up to {extra}"
            sentences.append((spare / max_rate, text))
    return [text for _, text in sorted(sentences)]


class ReplicaHeadroom(Table):
    """How many more replicas of each workload fit, in all and with N+1 capacity. Returned by `Cluster.headroom`."""

    def __init__(
        self, topology: Topology, names: Sequence[str], day: date, progress: Progress | None = None
    ) -> None:
        for workload in map(topology.workload, names):
            if workload.controller in ("daemonset", "static"):
                raise InputError.single(
                    workload.name, "has no replica count", "name a Deployment or a StatefulSet"
                )
        names = names or [
            workload.name for workload in topology.all_workloads if scales_by_replicas(workload)
        ]
        self._caveat = describe_unknown_storage(topology, names)
        demand = ClusterDemand(topology, day)
        checker = ChangeChecker(topology, day, arguments.parse_horizon("24mo"))
        spares: dict[str, _SpareReplicas | None] = {}  # None if the sizes of the nodes are unknown
        placements: list[str] = []
        with NotebookProgressBar("Adding replicas") as bar:
            for name in names:
                (progress or bar.update)(len(spares), len(names), name)
                counts = count_spare_replicas(demand, name)
                spare = _SpareReplicas(*counts) if counts else None
                workload = topology.workload(name)
                if spare and workload.is_blockchain and workload.machines:
                    # A chain's replica counts only on a machine where `check` would accept it.
                    accepted, rejected = place_chain_replicas(
                        demand, workload, spare.total, checker.list_problems
                    )
                    spare = _SpareReplicas(
                        total=len(accepted), with_n_plus_one=min(len(accepted), spare.with_n_plus_one)
                    )
                    placements += _describe_placement(name, accepted, rejected)
                spares[name] = spare
        scope = resolve(topology).coverage
        tied = [name for name in names if has_single_node_claim(topology.workload(name))]
        answers = _describe_spare_requests(
            demand.resolved, names or [workload.name for workload in topology.workloads]
        )
        if known := {name: spare for name, spare in spares.items() if spare}:
            answers.append(_describe_tightest(known, tied, is_upper_bound=bool(scope.missing)))
        elif names:
            answers.append("The headroom is unknown: the spec lacks the sizes of the nodes")
        elif not answers:
            answers.append(
                "No workload in the spec scales by replicas. Name a workload, or add `applications` to the spec"
            )
        title, *other_answers = answers
        notes = [
            *as_warnings(f"{answer}." for answer in other_answers),
            *as_warnings(placements),
            "N+1 capacity means that the pods still fit after the loss of any one node, host or zone.",
            "Each count assumes that no other workload grows. Quotas are not checked.",
            *mark_scope_notes(scope),
        ]
        if tied:
            warning = (
                f"Cannot scale, because only one node can mount the shared claim: {format_name_list(tied)}."
            )
            notes.insert(0, WarningNote(warning))
        if demand.autoscalers:
            notes.append(
                f"Nodes that an autoscaler would add to {format_name_list(demand.autoscalers)} are not counted."
            )
        rows = ((name, *(spare or (None, None))) for name, spare in spares.items())
        super().__init__(
            title,
            build_frame(rows, {"workload": str, "replicas": "Int64", "replicas_n_plus_one": "Int64"}),
            notes,
        )

    def _display_frame(self) -> pd.DataFrame:
        """Show the workloads with the least headroom first."""
        frame = self.to_frame().sort_values("replicas_n_plus_one", kind="stable", na_position="first")
        return frame.astype("string").fillna("unknown").set_axis(["more replicas", "keeping N+1"], axis=1)

    def to_dict(self) -> dict[str, Any]:
        """Return the JSON document of ``meshlab headroom``."""
        return _to_document(self)
