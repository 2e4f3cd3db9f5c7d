"""Times in which nothing was measured: what was then is not known, and what counters still say of it."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from meshlab.incident.detect.bursts import grouped
from meshlab.incident.detect.formatting import clock, first
from meshlab.incident.detect.interface import Evidence, Finding, places
from meshlab.incident.detect.values import number, values
from meshlab.incident.parse.parsers.prometheus import MISSING
from meshlab.incident.store.rows import Row
from meshlab.model.units import duration
from meshlab.prometheus.clusters import Sampled, is_infrastructure, mixed_clusters

_ITS_OWN = ("up", "scrape_duration_seconds", "scrape_samples_scraped")
"""Series that Prometheus writes by itself: they go on when nobody answers it."""
_SERVICES = {"etcd": "etcd", "apiserver": "kubernetes-api", "vault": "vault", "openbao": "vault"}
"""The service that a metric is of, by how its name or that of its job begins."""
_COUNTS = {
    "etcd_server_leader_changes_seen_total": "the leader did not change",
    "etcd_server_proposals_failed_total": "no proposal failed",
    "etcd_server_heartbeat_send_failures_total": "no heartbeat was late",
    "etcd_network_disconnected_peers_total": "no peer was lost",
    "kube_pod_container_status_restarts_total": "no container restarted",
    "node_vmstat_oom_kill": "there was no OOM kill",
}
"""What it means that a counter is the same before and after."""
MANY = 6
"""Where so many targets have a gap at one time it is one gap, and rather of who measures than of each."""
PROVES = 2.0
"""A process that begins anew soon counts one again: only a higher count shows that it is still the old one."""


@dataclass(frozen=True)
class _Gap:
    """A time without any sample from one target, and the series that say so."""

    target: str
    begin: float
    end: float
    rows: Sequence[Row]

    @property
    def service(self) -> str:
        """The service that was not measured; nothing where it is a machine, or several."""
        services = {_service(row) for row in self.rows}
        return services.pop() if len(services) == 1 else ""


def without_mixed_clusters(rows: Sequence[Row]) -> tuple[tuple[Row, ...], list[str]]:
    """Leave out all metrics and their alerts if they come from several clusters. Return the rows and a note."""
    times: dict[str, list[float]] = {}
    for row in rows:
        if "series" in row.keys and is_infrastructure(str(row.keys.get("metric"))):
            end = round(row.time + row.took) if row.dated else 0
            times.setdefault(str(row.keys["series"]), []).append(end)
    series = [
        Sampled(title.partition("{")[0], dict(re.findall(r'(\w+)="([^"]*)"', title)), ends)
        for title, ends in times.items()
    ]
    mixed = mixed_clusters(series)
    if mixed is None:
        return tuple(rows), []
    kept = tuple(row for row in rows if not row.keys.keys() & {"series", "alert"})
    hint = f"query them again for one value of {mixed.label}, or use `meshlab incident collect --selector`"
    return kept, [f"metrics and alerts were not used: {mixed}; {hint}"]


def unmeasured(evidence: Evidence) -> Iterator[Finding]:
    """Times without any sample of a component: it was neither up nor down then, as far as anybody knows.

    An expression over a gap may make an alert of nothing (openshift/cluster-etcd-operator#673: ``absent()`` counted as
    a change of leader). A counter goes on counting unseen: one with the same value before and after says that nothing
    happened in between, unless it was so low that its process may have begun anew.
    """
    sampled = (
        row for row in evidence.rows if row.dated and row.keys.get("metric") not in (None, "", *_ITS_OWN)
    )
    measured = grouped(sampled, lambda row: str(row.keys.get("target", "")))
    gaps = [gap for target, rows in measured.items() for gap in _gaps(target, rows)]
    for component, alike in _by_component(evidence, measured, gaps):
        begin = max(gap.begin for gap in alike)
        end = min(gap.end for gap in alike)
        rows = [row for gap in alike for row in gap.rows]
        text = f"there are no samples of {component} from {clock(begin)}Z to {clock(end)}Z"
        text += f": a gap in the data of {duration(round(end - begin))}, during which its state is unknown"
        asked = _asked_in_vain(evidence, alike)
        text += "; Prometheus was running, but its scrapes failed" if asked else ""
        counted = (told for gap in alike for told in _counted(gap, measured[gap.target]))
        text += "".join(f"; {told}" for told in dict.fromkeys(counted))
        alerts = _alerts(evidence, alike, begin, end, everything=len(alike) == len(measured))
        text += f"; alerts that fired on missing data: {first(values(alerts, 'alert'))}" if alerts else ""
        unsure = max(row.uncertainty for row in rows)
        since, until = ((time - unsure, time + unsure) for time in (begin, end))
        yield Finding(
            "observation-gap", component, text, since, until, None, places([*rows, *asked, *alerts])
        )


def _gaps(target: str, rows: Sequence[Row]) -> Iterator[_Gap]:
    """Gives the times in which no series of a target has a sample, where such a time is a gap for one of them.

    What is computed (by convention it has a colon in its name) goes on for as long as the window that it is of.
    """
    missing = [row for row in rows if row.keys.get("missing_s")]
    if not missing:
        return
    samples = [row for row in rows if "value" in row.keys]
    read = [row for row in samples if ":" not in str(row.keys["metric"])] or samples
    seen = sorted((row.time, row.time + row.took) for row in read)
    until = seen[0][1] if seen else 0.0
    for begin, end in seen:
        around = [row for row in missing if row.time <= until + 1 and row.time + row.took >= begin - 1]
        if around and begin - until > MISSING * min(number(row, "step_s") for row in around):
            yield _Gap(target, until, begin, around)
        until = max(until, end)


def _service(row: Row) -> str:
    names = (str(row.keys["metric"]), str(row.keys.get("job", "")).removeprefix("kube-"))
    return next((_SERVICES[begin] for name in names if (begin := name.partition("_")[0]) in _SERVICES), "")


def _by_component(
    evidence: Evidence, measured: dict[str, list[Row]], gaps: Sequence[_Gap]
) -> Iterator[tuple[str, list[_Gap]]]:
    """Gives gaps by what was not measured: a service where all that measure it have one, else single machines."""
    targets: dict[str, set[str]] = defaultdict(set)
    for target, rows in measured.items():
        for row in rows:
            targets[_service(row)].add(target)
    left = list(gaps)
    while left:
        gap = left.pop(0)
        alike = [gap]
        for one in left:
            if one.service == gap.service and all(_overlap(one, other) for other in alike):
                alike.append(one)
        entire = gap.service and {one.target for one in alike} == targets[gap.service]
        if entire or len(alike) >= MANY:
            left = [one for one in left if one not in alike]
            yield gap.service if entire else f"{len(alike)} targets", alike
        else:
            yield evidence.name(gap.target) if gap.target else "prometheus", [gap]


def _overlap(one: _Gap, other: _Gap) -> bool:
    return min(one.end, other.end) > max(one.begin, other.begin)


def _asked_in_vain(evidence: Evidence, gaps: Sequence[_Gap]) -> list[Row]:
    """Gives what shows that Prometheus itself ran while it had no samples: it wrote that it got none."""
    return [
        row
        for row in evidence.of("unhealthy")
        if row.keys.get("metric") == "up"
        and any(row.keys.get("target") == gap.target and gap.begin < row.time < gap.end for gap in gaps)
    ]


def _counted(gap: _Gap, rows: Sequence[Row]) -> Iterator[str]:
    """Says what counters tell of a time in which nobody read them."""
    for series in dict.fromkeys(row.keys["series"] for row in gap.rows):
        told = [row for row in rows if row.keys["series"] == series and row.keys.get("value") is not None]
        before = [row for row in told if row.time + row.took <= gap.begin + 1]
        after = [row for row in told if row.time >= gap.end - 1]
        if not (before and after):
            continue
        name = str(before[-1].keys["metric"])
        old = before[-1].keys["value"]
        new = after[0].keys["low"]
        if name not in _COUNTS or new is None:
            continue
        if old == new >= PROVES:
            yield f"{name} is {old:.12g} before and after: {_COUNTS[name]}"
        elif new > old:
            yield f"{name} went from {old:.12g} to {new:.12g} during the gap"
        elif new < old:
            yield f"{name} went from {old:.12g} to {new:.12g}: its process restarted during the gap"


def _alerts(
    evidence: Evidence, gaps: Sequence[_Gap], begin: float, end: float, *, everything: bool
) -> list[Row]:
    """Gives the alerts that began to fire in a gap, and are about what was not measured."""
    targets = {gap.target for gap in gaps}
    service = gaps[0].service
    return [
        row
        for row in evidence.near(begin, 0.0, end - begin, "unhealthy")
        if row.keys.get("alert")
        and begin < row.time < end
        and (
            everything
            or row.keys.get("target") in targets
            or (service and str(row.keys["alert"]).lower().startswith(service))
        )
    ]
