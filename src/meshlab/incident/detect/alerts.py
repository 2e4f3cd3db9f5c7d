"""Join the records of alerts into periods, and report those of meshlab's own alerts as symptoms.

Only meshlab's rules are known well enough to say which service an alert concerns. Any other alert is an entry of
the timeline.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain

from meshlab.base.units import humanize_duration
from meshlab.incident.catalogue.interface import FaultAdvice, FaultDefinition
from meshlab.incident.detect.bursts import group_by, group_overlapping
from meshlab.incident.detect.interface import Evidence, IncidentFinding, cite_rows, get_float
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.alerts import ALERT_EFFECTS, SCRAPE_INTERVAL_S, AlertEffect, format_job
from meshlab.model.states import State

ALWAYS_FIRING = ("Watchdog", "InfoInhibitor", "DeadMansSwitch")
_ADVICE = FaultAdvice(
    "add the logs and metrics of that period", "monitoring shows when a service failed, but not why"
)


@dataclass(frozen=True)
class AlertPeriod:
    """One firing of an alert, in Unix seconds.

    Attributes
    ----------
    start
        When its condition began to hold, as far as that is known.
    end
        When it was resolved if it `has_ended`, and otherwise when it was last known to fire.
    subject
        The replica, site, machine or workload in its labels.
    """

    name: str
    subject: str
    start: float
    fired_at: float
    end: float
    has_ended: bool
    resolution_s: float
    rows: Sequence[EvidenceRow]

    @property
    def effect(self) -> AlertEffect | None:
        return ALERT_EFFECTS.get(self.name)

    @property
    def component(self) -> str:
        """The service or site that one of meshlab's alerts concerns; empty for any other alert."""
        if self.effect is None:
            return ""
        keys = self.rows[0].keys
        is_vault = str(keys.get("target")).startswith("vault-")
        service = self.effect.service or (
            "etcd" if keys.get("job") == format_job("etcd") else "vault" * is_vault
        )
        return service or str(keys.get("workload") or keys.get("site", ""))

    def describe(self, verb: str) -> str:
        subject = f" for {self.subject}" if self.subject else ""
        return f"the alert {self.name}{subject} {verb}"


def list_alert_periods(evidence: Evidence) -> list[AlertPeriod]:
    """Return the alerts that fired, the earliest first. Notifications and exports of one firing count once."""
    rows = [row for row in evidence.rows if row.dated and row.keys.get("alert") not in (None, *ALWAYS_FIRING)]
    last_sample = max((row.end_time for row in evidence.rows if row.dated and _is_sampled(row)), default=0.0)
    # A responder can rename a page. It keeps its first title.
    titles = {row.keys["page"]: row.keys["alert"] for row in reversed(rows) if "page" in row.keys}
    periods = []
    for (name, subject), alert_rows in group_by(
        rows, lambda row: (titles.get(row.keys.get("page"), row.keys["alert"]), _get_subject(row))
    ).items():
        delay_s = ALERT_EFFECTS[name].for_s if name in ALERT_EFFECTS else 0.0
        for group in _group_firings(alert_rows, delay_s):
            fired = [row for row in group if row.keys["state"] not in ("pending", "acknowledged")]
            if not fired:
                continue
            step_s = max(SCRAPE_INTERVAL_S, *(get_float(row, "step_s") for row in group))
            end = max(row.end_time for row in group)
            # The series of an alert has no samples after its end, but neither has an export after its own.
            has_ended = any(row.keys["state"] == "resolved" for row in group) or (
                any(map(_is_sampled, group)) and last_sample - end > step_s
            )
            # Prometheus's API has only the start of the condition.
            fired_at = min(row.time + delay_s * (not _dates_firing(row)) for row in fired)
            start = min(_get_start(row, delay_s) for row in group)
            periods.append(
                AlertPeriod(name, subject, start, fired_at, max(end, fired_at), has_ended, 2 * step_s, fired)
            )
    return sorted(periods, key=lambda period: (period.fired_at, period.name, period.subject))


def detect_alerts(
    periods: Iterable[AlertPeriod], known: Sequence[IncidentFinding]
) -> Iterator[IncidentFinding]:
    """Yield a finding for each of meshlab's alerts whose failure no `known` finding shows."""
    for alert in periods:
        if alert.effect is None or not alert.component:
            continue
        if is_covered(alert.component, alert.start, alert.end, known):
            continue
        duration = humanize_duration(round(alert.end - alert.fired_at))
        text = alert.describe("fired") + (f", and was resolved after {duration}" if alert.has_ended else "")
        yield build_symptom(
            alert.component, alert.effect, text, (alert.start, alert.end), alert.has_ended, alert.rows
        )


def is_covered(component: str, start: float, end: float, findings: Iterable[IncidentFinding]) -> bool:
    """Return whether a finding shows a failure of a component during most of a period."""
    return any(
        finding.component == component
        and finding.state is not None
        and 2 * (min((finding.end or (end, end))[1], end) - max(finding.start[0], start)) >= end - start
        for finding in findings
    )


def build_symptom(
    component: str,
    effect: AlertEffect,
    text: str,
    period: tuple[float, float],
    has_ended: bool,
    rows: Sequence[EvidenceRow],
) -> IncidentFinding:
    """Return the finding of a failure that only monitoring shows. It names no cause."""
    severity = "major" if effect.state is State.DEGRADED else "critical"
    fault_id = "-".join(re.findall(r"[a-z]+", effect.title.replace("{component}", "").lower()))
    definition = FaultDefinition(
        fault_id, effect.title, "unhealthy", "symptom", severity, persistent=True, advice=_ADVICE
    )
    start, end = ((time, time) for time in period)
    proof = cite_rows(rows)
    return IncidentFinding(
        definition.kind,
        component,
        text,
        start,
        end if has_ended else None,
        effect.state,
        proof,
        definition.id,
        last=end,
        recovery=max(rows, key=lambda row: row.end_time).evidence if has_ended else "",
        details={"monitoring": str(rows[0].keys.get("alert") or rows[0].keys["metric"])},
        definition=definition,
    )


def _group_firings(rows: Sequence[EvidenceRow], delay_s: float) -> list[list[EvidenceRow]]:
    """Group the records of one alert by firing. Its pending samples end one step before its firing ones begin."""
    pages = group_by((row for row in rows if "page" in row.keys), lambda row: row.keys["page"])
    firings = group_overlapping(
        (row for row in rows if "page" not in row.keys),
        lambda row: (_get_start(row, delay_s), row.end_time + get_float(row, "step_s") + 1),
    )
    # A page can be in an export and in a webhook payload.
    page_groups = group_overlapping(
        chain.from_iterable(map(_split_at_reopening, pages.values())),
        lambda page: (min(row.time for row in page), max(row.time for row in page)),
    )
    return [*firings, *(sorted(chain(*group), key=lambda row: row.time) for group in page_groups)]


def _split_at_reopening(page: Sequence[EvidenceRow]) -> list[list[EvidenceRow]]:
    """A page that fires again after it was resolved is a new firing."""
    firings: list[list[EvidenceRow]] = [[]]
    for row in sorted(page, key=lambda row: row.time):
        has_ended = any(one.keys["state"] == "resolved" and one.time < row.time for one in firings[-1])
        if has_ended and row.keys["state"] == "firing":
            firings.append([])
        firings[-1].append(row)
    return firings


def _get_start(row: EvidenceRow, delay_s: float) -> float:
    return row.time - delay_s * _dates_firing(row)


def _dates_firing(row: EvidenceRow) -> bool:
    """Return whether a record begins when its alert fired, rather than when the condition began to hold."""
    return bool(row.keys.get("is_delayed"))


def _is_sampled(row: EvidenceRow) -> bool:
    return "series" in row.keys or "step_s" in row.keys


def _get_subject(row: EvidenceRow) -> str:
    keys = row.keys
    is_about_site = keys["alert"] == "MeshlabSiteCutOff"
    labels = ("site",) if is_about_site else ("replica", "target", "workload", "site", "job")
    return str(next((keys[label] for label in labels if keys.get(label)), ""))
