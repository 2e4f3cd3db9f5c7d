"""The states of Vault, etcd and the chains' Services according to metrics and meshlab's alerts.

Vault and etcd serve while any member is active or has a leader. They are down only if enough members are seen to fail,
because an export can lack the healthy ones. A sample stands for half a step before and after it.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Any

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.alerts import AlertPeriod, build_symptom, detect_alerts, is_covered
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.interface import Evidence, IncidentFinding, cite_rows, get_float
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.alerts import ALERT_EFFECTS, AlertEffect
from meshlab.model.states import State
from meshlab.model.tables.metrics import identify_metric

DEFAULT_VOTERS = 3
"""Without a spec, a group is assumed to have at least this many members."""
MIN_OUTAGE_S = 30.0
"""A shorter outage in metrics is an election. It counts as downtime, but is no finding."""
_EFFECTS = {
    "vault": ALERT_EFFECTS["MeshlabVaultDown"],
    "etcd": AlertEffect("{component} has no leader", State.NO_LEADER),
}
_LEADER_QUANTITIES = ("active", "has-leader")


@dataclass(frozen=True)
class MonitoredState:
    """A period, in Unix seconds, in which ``metrics`` or ``alerts`` show a service in one state."""

    service: str
    source: str
    state: State
    start: float
    end: float
    resolution_s: float
    has_ended: bool
    rows: Sequence[EvidenceRow]

    def to_dict(self) -> dict[str, Any]:
        fields = {name: value for name, value in vars(self).items() if name != "rows"}
        return fields | {"state": self.state.value, "proof": list(cite_rows(self.rows, 2))}


def derive_monitored_states(evidence: Evidence, alerts: Sequence[AlertPeriod]) -> list[MonitoredState]:
    """Return the states that metrics and alerts show. Those of one source and service can overlap."""
    states = [state for service in _EFFECTS for state in _iter_metric_states(evidence, service)]
    for alert in alerts:
        if alert.effect and alert.effect.decides and alert.component:
            period = alert.start, alert.end, alert.resolution_s, alert.has_ended
            states.append(MonitoredState(alert.component, "alerts", alert.effect.state, *period, alert.rows))
    return [*states, *_iter_leaderless_periods(evidence, alerts)]


def detect_monitored_failures(
    states: Sequence[MonitoredState], alerts: Sequence[AlertPeriod], known: Sequence[IncidentFinding]
) -> list[IncidentFinding]:
    """Return the outages in metrics, and the failures in alerts, that no `known` finding shows."""
    findings = []
    for monitored in states:
        duration_s = monitored.end - monitored.start - monitored.resolution_s
        is_outage = (
            monitored.source == "metrics" and not monitored.state.serving and duration_s >= MIN_OUTAGE_S
        )
        if is_outage and not is_covered(monitored.service, monitored.start, monitored.end, known):
            effect = _EFFECTS[monitored.service]
            title = effect.title.format(component=monitored.service)
            text = f"{title} for {humanize_duration(round(duration_s))}, according to metrics"
            period = monitored.start + monitored.resolution_s / 2, monitored.end - monitored.resolution_s / 2
            findings.append(
                build_symptom(monitored.service, effect, text, period, monitored.has_ended, monitored.rows)
            )
    return [*findings, *detect_alerts(alerts, (*known, *findings))]


def list_scraped_pods(evidence: Evidence) -> list[dict[str, Any]]:
    """Return the periods in which Prometheus scraped each Vault pod, which fails while a pod is sealed."""
    return [
        {"pod": row.keys["target"], "start": row.time, "end": row.end_time, "proof": [row.evidence]}
        for row in _select_true_samples(evidence, "up")
    ]


def list_active_pods(evidence: Evidence) -> list[tuple[float, str, str]]:
    """Return (Unix seconds, group, pod) for each time that metrics show a Vault pod become active."""
    return sorted((row.time, "vault", row.keys["target"]) for row in _select_true_samples(evidence, "active"))


def _select_true_samples(evidence: Evidence, quantity: str) -> Iterator[EvidenceRow]:
    for row in evidence.rows:
        if "metric" in row.keys and _get_quantity(row, "vault") == quantity and row.keys["high"]:
            yield row


def _count_voters(evidence: Evidence, service: str, seen: int) -> int:
    groups = evidence.topology.raft_groups if evidence.has_spec else ()
    sizes = (len(group.voters) for group in groups if (group.engine == "etcd") == (service == "etcd"))
    return max(next(sizes, DEFAULT_VOTERS), seen)


def _get_quantity(row: EvidenceRow, service: str) -> str:
    """Return what a run of samples says about a member of a service, or "" if it says nothing."""
    metric = identify_metric(str(row.keys.get("metric")))
    is_own = metric.system == service or (metric.name == "up" and service in row.keys["job"])
    is_constant = row.dated and "step_s" in row.keys and "low" in row.keys
    is_constant = is_constant and bool(row.keys["low"]) == bool(row.keys["high"])
    return metric.quantity if is_own and is_constant and metric.unit == "boolean" else ""


def _iter_metric_states(evidence: Evidence, service: str) -> Iterator[MonitoredState]:
    rows = [row for row in evidence.rows if "metric" in row.keys and _get_quantity(row, service)]
    reports = [row for row in rows if row.keys["metric"] != "up"]
    if not reports:  # Failed scrapes alone can be a fault of the scrape configuration.
        return
    voters = _count_voters(evidence, service, len({row.keys["target"] for row in reports} - {""}))
    leaders = [row for row in reports if _get_quantity(row, service) in _LEADER_QUANTITIES]
    # A series without a target is an aggregate of all members.
    targets = {row.keys["target"] for row in leaders}
    is_complete = "" in targets or len(targets) >= voters
    step_s = max(get_float(row, "step_s") for row in reports)
    by_start = group_by(rows, lambda row: round(row.time - step_s / 2, 2))
    ends = {id(row): round(row.end_time + step_s / 2, 2) for row in rows}
    current: list[EvidenceRow] = []
    last: MonitoredState | None = None
    for start, end in pairwise(sorted({*by_start, *ends.values()})):
        current = [row for row in (*current, *by_start[start]) if end <= ends[id(row)]]
        state, proof = _classify_group(service, current, voters, is_complete)
        if last and last.state is state:
            last = replace(last, end=end)
            continue
        if last:
            yield replace(last, has_ended=state is not None)
        last = MonitoredState(service, "metrics", state, start, end, step_s, False, proof) if state else None
    if last:
        yield last


def _classify_group(
    service: str, rows: Sequence[EvidenceRow], voters: int, is_complete: bool
) -> tuple[State | None, list[EvidenceRow]]:
    """Return the state that simultaneous samples show, and those that decide it."""
    samples = group_by(rows, lambda row: (_get_quantity(row, service), bool(row.keys["high"])))
    failing = [*samples["has-leader", False], *samples["unsealed", False], *samples["up", False]]
    if leading := samples["active", True] + samples["has-leader", True]:
        return (State.DEGRADED, failing) if failing else (State.UP, leading)
    # Prometheus may only lack a path to a member that it cannot scrape.
    reports = [row for row in failing if row.keys["metric"] != "up"]
    reporting = {row.keys["target"] for row in reports}
    if "" in reporting or 2 * len(reporting) >= voters:
        return State.SEALED if service == "vault" else State.NO_LEADER, reports
    if is_complete and (reports := samples["active", False] + samples["has-leader", False]):
        return State.NO_LEADER, reports
    if is_complete and len({row.keys["target"] for row in failing}) >= voters:
        return State.UNREACHABLE, failing
    return None, []


def _iter_leaderless_periods(evidence: Evidence, alerts: Sequence[AlertPeriod]) -> Iterator[MonitoredState]:
    """Yield the periods in which so many members of etcd alert that the others are no quorum."""
    members = [alert for alert in alerts if alert.name == "MeshlabEtcdNoLeader"]
    voters = _count_voters(evidence, "etcd", len({alert.subject for alert in members}))
    for start, end in pairwise(sorted({time for alert in members for time in (alert.start, alert.end)})):
        current = [alert for alert in members if alert.start <= start and end <= alert.end]
        if 2 * len(current) >= voters:
            has_ended = any(alert.has_ended or end < alert.end for alert in current)
            rows = [row for alert in current for row in alert.rows]
            yield MonitoredState(
                "etcd", "alerts", State.NO_LEADER, start, end, current[0].resolution_s, has_ended, rows
            )
