"""Detect gaps in Prometheus metrics, and exclude metrics that mix several clusters."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.formatting import format_time_of_day, summarize_names
from meshlab.incident.detect.interface import Evidence, IncidentFinding, cite_rows, collect_values, get_float
from meshlab.incident.parse.parsers.prometheus import GAP_STEP_FACTOR
from meshlab.incident.store.rows import EvidenceRow
from meshlab.prometheus.clusters import SampledSeries, detect_mixed_clusters, is_infrastructure_metric

_SCRAPE_METRICS = ("up", "scrape_duration_seconds", "scrape_samples_scraped")
"""Series that Prometheus generates itself. They continue when a scrape fails."""
_SERVICE_BY_PREFIX = {"etcd": "etcd", "apiserver": "kubernetes-api", "vault": "vault", "openbao": "vault"}
"""The service that a metric belongs to, by the prefix of its name or job."""
_UNCHANGED_COUNTER_TEXTS = {
    "etcd_server_leader_changes_seen_total": "the leader did not change",
    "etcd_server_proposals_failed_total": "no proposal failed",
    "etcd_server_heartbeat_send_failures_total": "no heartbeat was late",
    "etcd_network_disconnected_peers_total": "no peer was lost",
    "kube_pod_container_status_restarts_total": "no container restarted",
    "node_vmstat_oom_kill": "there was no OOM kill",
}
"""The meaning of an unchanged value across a gap, by counter."""
MIN_SHARED_GAP_TARGETS = 6
"""Simultaneous gaps in this many targets are reported as one, because Prometheus is the likely cause."""
MIN_CONCLUSIVE_COUNT = 2.0
"""A restarted process soon counts to 1 again, so only a higher unchanged value rules out a restart."""


@dataclass(frozen=True)
class _SampleGap:
    """A period without samples from one target, and the rows that show it."""

    target: str
    begin: float
    end: float
    rows: Sequence[EvidenceRow]

    @property
    def service(self) -> str:
        """The affected service, or "" if the gap concerns a machine or several services."""
        services = {_get_service(row) for row in self.rows}
        return services.pop() if len(services) == 1 else ""


def exclude_mixed_clusters(rows: Sequence[EvidenceRow]) -> tuple[tuple[EvidenceRow, ...], list[str]]:
    """Leave out all metrics and their alerts if they come from several clusters. Return the rows and a note."""
    times: dict[str, list[float]] = {}
    for row in rows:
        if "series" in row.keys and is_infrastructure_metric(str(row.keys.get("metric"))):
            end = round(row.time + row.took) if row.dated else 0
            times.setdefault(str(row.keys["series"]), []).append(end)
    series = [
        SampledSeries(title.partition("{")[0], dict(re.findall(r'(\w+)="([^"]*)"', title)), ends)
        for title, ends in times.items()
    ]
    mixed = detect_mixed_clusters(series)
    if mixed is None:
        return tuple(rows), []
    remaining = tuple(row for row in rows if not row.keys.keys() & {"series", "alert"})
    hint = f"query them again for one value of {mixed.label}, or use `meshlab incident collect --selector`"
    return remaining, [f"metrics and alerts were not used: {mixed}; {hint}"]


def detect_metric_gaps(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect periods without samples, during which the state of a component is unknown.

    A gap can trigger a false alert (openshift/cluster-etcd-operator#673: ``absent()`` was counted as a leader
    change). A counter with the same value before and after shows that nothing happened in between, unless the
    value is so low that the process may have restarted.
    """
    metric_rows = (
        row
        for row in evidence.rows
        if row.dated and row.keys.get("metric") not in (None, "", *_SCRAPE_METRICS)
    )
    rows_by_target = group_by(metric_rows, lambda row: str(row.keys.get("target", "")))
    gaps = [gap for target, rows in rows_by_target.items() for gap in _find_target_gaps(target, rows)]
    for component, related_gaps in _group_gaps_by_component(evidence, rows_by_target, gaps):
        start = max(gap.begin for gap in related_gaps)
        end = min(gap.end for gap in related_gaps)
        rows = [row for gap in related_gaps for row in gap.rows]
        text = f"there are no samples of {component} from {format_time_of_day(start)}Z to {format_time_of_day(end)}Z"
        text += f": a gap in the data of {humanize_duration(round(end - start))}, during which its state is unknown"
        failed_scrapes = _find_failed_scrapes(evidence, related_gaps)
        text += "; Prometheus was running, but its scrapes failed" if failed_scrapes else ""
        counter_notes = (
            note
            for gap in related_gaps
            for note in _describe_counter_changes(gap, rows_by_target[gap.target])
        )
        text += "".join(f"; {note}" for note in dict.fromkeys(counter_notes))
        alerts = _find_alerts_in_gap(
            evidence, related_gaps, start, end, all_targets=len(related_gaps) == len(rows_by_target)
        )
        if alerts:
            text += f"; alerts that fired on missing data: {summarize_names(collect_values(alerts, 'alert'))}"
        uncertainty_s = max(row.uncertainty for row in rows)
        since, until = ((time - uncertainty_s, time + uncertainty_s) for time in (start, end))
        proof = cite_rows([*rows, *failed_scrapes, *alerts])
        yield IncidentFinding("observation-gap", component, text, since, until, proof=proof)


def _find_target_gaps(target: str, rows: Sequence[EvidenceRow]) -> Iterator[_SampleGap]:
    """Yield the periods in which no series of a target has a sample, and at least one reports a gap.

    Recording rules, which by convention have a colon in their name, keep producing values for the length of
    their window. They are used only if there are no raw series.
    """
    gap_rows = [row for row in rows if row.keys.get("missing_s")]
    if not gap_rows:
        return
    samples = [row for row in rows if "value" in row.keys]
    raw_samples = [row for row in samples if ":" not in str(row.keys["metric"])] or samples
    periods = sorted((row.time, row.time + row.took) for row in raw_samples)
    until = periods[0][1] if periods else 0.0
    for start, end in periods:
        spanning_rows = [
            row for row in gap_rows if row.time <= until + 1 and row.time + row.took >= start - 1
        ]
        if spanning_rows and start - until > GAP_STEP_FACTOR * min(
            get_float(row, "step_s") for row in spanning_rows
        ):
            yield _SampleGap(target, until, start, spanning_rows)
        until = max(until, end)


def _get_service(row: EvidenceRow) -> str:
    names = (str(row.keys["metric"]), str(row.keys.get("job", "")).removeprefix("kube-"))
    prefixes = (name.partition("_")[0] for name in names)
    return next((_SERVICE_BY_PREFIX[prefix] for prefix in prefixes if prefix in _SERVICE_BY_PREFIX), "")


def _group_gaps_by_component(
    evidence: Evidence, rows_by_target: dict[str, list[EvidenceRow]], gaps: Sequence[_SampleGap]
) -> Iterator[tuple[str, list[_SampleGap]]]:
    """Group overlapping gaps that affect a whole service or many targets. Yield the others per machine."""
    targets: dict[str, set[str]] = defaultdict(set)
    for target, rows in rows_by_target.items():
        for row in rows:
            targets[_get_service(row)].add(target)
    remaining = list(gaps)
    while remaining:
        gap = remaining.pop(0)
        related_gaps = [gap]
        for candidate in remaining:
            if candidate.service == gap.service and all(
                _do_gaps_overlap(candidate, other) for other in related_gaps
            ):
                related_gaps.append(candidate)
        covers_service = (
            gap.service and {candidate.target for candidate in related_gaps} == targets[gap.service]
        )
        if covers_service or len(related_gaps) >= MIN_SHARED_GAP_TARGETS:
            remaining = [candidate for candidate in remaining if candidate not in related_gaps]
            yield gap.service if covers_service else f"{len(related_gaps)} targets", related_gaps
        else:
            yield evidence.resolve_name(gap.target) if gap.target else "prometheus", [gap]


def _do_gaps_overlap(gap: _SampleGap, other: _SampleGap) -> bool:
    return min(gap.end, other.end) > max(gap.begin, other.begin)


def _find_failed_scrapes(evidence: Evidence, gaps: Sequence[_SampleGap]) -> list[EvidenceRow]:
    """Return the failed scrapes during the gaps. They show that Prometheus itself was running."""
    return [
        row
        for row in evidence.select("unhealthy")
        if row.keys.get("metric") == "up"
        and any(row.keys.get("target") == gap.target and gap.begin < row.time < gap.end for gap in gaps)
    ]


def _describe_counter_changes(gap: _SampleGap, rows: Sequence[EvidenceRow]) -> Iterator[str]:
    """Describe how each known counter changed across a gap."""
    for series in dict.fromkeys(row.keys["series"] for row in gap.rows):
        samples = [row for row in rows if row.keys["series"] == series and row.keys.get("value") is not None]
        samples_before = [row for row in samples if row.time + row.took <= gap.begin + 1]
        samples_after = [row for row in samples if row.time >= gap.end - 1]
        if not (samples_before and samples_after):
            continue
        name = str(samples_before[-1].keys["metric"])
        old_value = samples_before[-1].keys["value"]
        # A row summarizes a run of samples: "value" is the last, and "low" the minimum.
        new_value = samples_after[0].keys["low"]
        if name not in _UNCHANGED_COUNTER_TEXTS or new_value is None:
            continue
        if old_value == new_value >= MIN_CONCLUSIVE_COUNT:
            yield f"{name} is {old_value:.12g} before and after: {_UNCHANGED_COUNTER_TEXTS[name]}"
        elif new_value > old_value:
            yield f"{name} went from {old_value:.12g} to {new_value:.12g} during the gap"
        elif new_value < old_value:
            yield f"{name} went from {old_value:.12g} to {new_value:.12g}: its process restarted during the gap"


def _find_alerts_in_gap(
    evidence: Evidence, gaps: Sequence[_SampleGap], start: float, end: float, *, all_targets: bool
) -> list[EvidenceRow]:
    """Return the alerts on the affected targets or service that started firing during a gap."""
    targets = {gap.target for gap in gaps}
    service = gaps[0].service
    return [
        row
        for row in evidence.select_near(start, 0.0, end - start, "unhealthy")
        if row.keys.get("alert")
        and start < row.time < end
        and (
            all_targets
            or row.keys.get("target") in targets
            or (service and str(row.keys["alert"]).lower().startswith(service))
        )
    ]
