"""Detect EC2 instances that were terminated, stopped or impaired, or that failed to launch."""

import math
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from meshlab.incident.detect.bursts import build_finding, get_subject, group_bursts, group_by, split_bursts
from meshlab.incident.detect.formatting import format_occurrences, format_time_suffix, summarize_names
from meshlab.incident.detect.interface import (
    Evidence,
    IncidentFinding,
    cite_rows,
    collect_values,
    deduplicate_rows,
    get_time_bounds,
    get_time_span,
    measure_gap,
)
from meshlab.incident.store.rows import EvidenceRow, sort_rows
from meshlab.model.states import State

AUTO_SCALING_ACTOR = "AutoScaling"
REPLACEMENT_WINDOW_S = 900.0
"""An instance that the same group launches within this time of a shutdown is its replacement."""
PEER_LOSS_WINDOW_S = 120.0
"""etcd members report a lost peer within this time."""
_REASON_TEXTS = {
    "rebalance": "to rebalance the group {group} over its zones",
    "refresh": "to refresh the instances of the group {group}",
    "unhealthy": "because it failed a health check",
    "spot": "because AWS reclaimed its Spot capacity",
    "lifetime": "because it reached the maximum instance lifetime of the group {group}",
    "schedule": "because a schedule scaled in the group {group}",
    "policy": "because a scaling policy scaled in the group {group}",
    "request": "at a user's request",
}
"""Descriptions of the reasons that the parser extracts from an Auto Scaling activity's cause."""
_ROUTINE_REASONS = ("rebalance", "refresh", "lifetime", "schedule", "policy", "request")
"""Reasons for which a group terminates healthy instances."""
_KIND_AND_TEXT_BY_INITIATOR = {
    "itself": ("instance", "was shut down from within"),
    "group": ("terminated-by-asg", "was terminated by its Auto Scaling group for an unknown reason"),
    "spot": ("terminated-by-aws", "was a Spot instance that AWS reclaimed"),
    "aws": ("terminated-by-aws", "was terminated by AWS"),
    "request": ("instance", "was terminated by an API call from an unknown caller"),
}


@dataclass(frozen=True)
class InstanceShutdown:
    """The rows about one stop or termination of an instance, in chronological order."""

    name: str
    rows: Sequence[EvidenceRow]

    @property
    def activity(self) -> EvidenceRow | None:
        """The Auto Scaling activity that caused it. Cleanup after an external termination does not count."""
        activities = (row for row in self.rows if row.keys.get("group") and row.keys.get("why") != "gone")
        return next(activities, None)

    @property
    def call(self) -> EvidenceRow | None:
        """The API call that caused it, preferring a user's call to an AWS service's."""
        calls = [row for row in self.rows if row.keys.get("actor") and not row.keys.get("group")]
        return min(calls, key=lambda row: bool(row.keys.get("service")), default=None)

    @property
    def final_row(self) -> EvidenceRow:
        """The row that shows the instance stopped or terminated, or else the last row."""
        powered_off_rows = (row for row in self.rows if row.keys.get("state") in ("terminated", "stopped"))
        return next(powered_off_rows, self.rows[-1])

    @property
    def verb(self) -> str:
        return "stopped" if self.final_row.keys["became"] == "stopped" else "terminated"


def detect_shutdowns(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect instances that Auto Scaling, a user or AWS stopped or terminated, with the stated reason.

    A group terminates healthy instances to rebalance its zones. If an activity's cause is that the instance
    "has been terminated or stopped", the group only reacted to an external shutdown.
    """
    used_launches: set[int] = set()
    for shutdown in sorted(
        find_shutdowns(evidence),
        key=lambda shutdown: shutdown.final_row.time if shutdown.final_row.dated else math.inf,
    ):
        name, final_row = shutdown.name, shutdown.final_row
        kind, text = attribute_shutdown(evidence, shutdown)
        if final_row.keys.get("state"):
            text += f"; it was off{format_time_suffix(final_row, 'by')}"
        was_member = _was_member(evidence, shutdown)
        text += "; etcd lost a voter with it" if was_member else ""
        launch = _find_replacement(evidence, shutdown, used_launches)
        used_launches.add(id(launch))
        text += _describe_replacement(evidence, launch, was_member) if launch else ""
        # A group records its decision together with its activity.
        decisions = [
            row
            for row in evidence.select("change")
            if shutdown.activity and row.evidence == shutdown.activity.evidence
        ]
        start, until = get_time_span([*decisions, *shutdown.rows])
        proof = (*cite_rows([shutdown.activity, shutdown.call, final_row, launch]), *cite_rows(shutdown.rows))
        yield IncidentFinding(kind, name, text, start, until, proof=tuple(dict.fromkeys(proof)))
        if final_row.actor == "termination-handler":  # it logs before the instance is down
            continue
        launches = (row for row in find_launches(evidence) if row.component == name)
        until = next((get_time_bounds(row) for row in launches if measure_gap(final_row, row)[0] > 0), None)
        text = f"{name} is off: its instance was {shutdown.verb}"
        start, proof = get_time_bounds(final_row), cite_rows([final_row])
        yield IncidentFinding("instance", name, text, start, until, state=State.DOWN, proof=proof)


def find_shutdowns(evidence: Evidence) -> list[InstanceShutdown]:
    """Group stop and termination rows into shutdowns, by machine and time."""
    shutdown_rows = (
        row for row in evidence.select("instance") if row.keys.get("became") in ("ended", "stopped")
    )
    return [
        InstanceShutdown(name, rows)
        for name, rows in group_bursts(shutdown_rows, get_subject, REPLACEMENT_WINDOW_S)
    ]


def find_launches(evidence: Evidence) -> list[EvidenceRow]:
    """Return the rows that report the launch of an instance."""
    return [row for row in evidence.select("instance") if row.keys.get("became") == "launched"]


def attribute_shutdown(evidence: Evidence, shutdown: InstanceShutdown) -> tuple[str, str]:
    """Return the finding kind of a shutdown, and a sentence on who initiated it and why."""
    activity = shutdown.activity
    call = shutdown.call
    reason_code = str(activity.keys.get("why", "")) if activity else ""
    name, verb = shutdown.name, shutdown.verb
    if call and not call.keys.get("service") and reason_code in ("", "request"):
        text = f"{call.keys['actor']} {verb} {name} ({call.keys['event']}){format_time_suffix(call)}"
        return "terminated-by-person", text
    failed_checks = [row for row in evidence.select_component(name, "unhealthy") if "instance" in row.keys]
    if activity:
        reason = _REASON_TEXTS.get(reason_code, "").format(group=activity.keys["group"])
        text = f"{AUTO_SCALING_ACTOR} {verb} {name}{format_time_suffix(activity)}"
        text += f" {reason}" if reason else ""
        if reason_code in _ROUTINE_REASONS and not failed_checks:
            text += ": it was healthy, so this is not a hardware fault"
        checks = collect_values(failed_checks, "check") if reason_code == "unhealthy" else []
        return "terminated-by-asg", text + f" ({', '.join(checks)})" * bool(checks)
    if call:
        kind = "terminated-by-asg" if call.keys["actor"] == AUTO_SCALING_ACTOR else "terminated-by-aws"
        return kind, f"{call.keys['actor']} {verb} {name}{format_time_suffix(call)} for an unknown reason"
    initiator = next((str(row.keys["by"]) for row in shutdown.rows if row.keys.get("by")), "")
    if initiator in _KIND_AND_TEXT_BY_INITIATOR:
        kind, text = _KIND_AND_TEXT_BY_INITIATOR[initiator]
        return kind, f"{name} {text}"
    if notice := _find_notice(evidence, name, _SPOT_NOTICE_PATTERN):
        text = f"AWS reclaimed the Spot instance of {name} after a notice{format_time_suffix(notice)}"
        return "terminated-by-aws", text
    if notice := _find_notice(evidence, name, _SCHEDULED_EVENT_PATTERN):
        return "terminated-by-aws", f"AWS {verb} {name} as it had announced: {notice.keys['event']}"
    return "instance", f"the instance of {name} was {verb}; the evidence does not show by whom"


def detect_impaired_instances(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect instances with failed status checks or scheduled events. The usual cause is a faulty host.

    ``SystemStatus`` covers the host, and is fixed only by starting on another host. ``InstanceStatus`` may
    point to the guest OS (EC2 user guide, "Status checks").
    """
    shut_down = {shutdown.name for shutdown in find_shutdowns(evidence)}
    check_rows = evidence.select("unhealthy", by="ec2", having="check")
    # A passing check has no timestamp, but a later ImpairedSince shows that it passed in between.
    periods = [
        burst for _, burst in group_bursts(check_rows, lambda row: (get_subject(row), row.keys["check"]))
    ]
    for name, past_failures in group_bursts(
        sort_rows(row for burst in periods if burst.lapsed for row in burst), get_subject
    ):
        checks = collect_values(past_failures, "check")
        text = f"{name} failed its EC2 status checks ({summarize_names(checks)})"
        _, end = get_time_span(past_failures)
        yield build_finding("instance-impaired", name, text, past_failures, end=end, state=State.DEGRADED)
    failed_checks = list(sort_rows(row for burst in periods if not burst.lapsed for row in burst))
    scheduled = [row for row in evidence.select("instance") if _matches_event(row, _SCHEDULED_EVENT_PATTERN)]
    for name, rows in group_by(
        (row for row in failed_checks + scheduled if row.component not in shut_down), get_subject
    ).items():
        checks = collect_values(rows, "check")
        events = collect_values(
            (row for row in rows if _matches_event(row, _SCHEDULED_EVENT_PATTERN)), "event"
        )
        text = "has a scheduled EC2 event"
        if checks:
            text = f"fails its EC2 status checks ({summarize_names(checks)})"
        text += f"; announced: {summarize_names(events)}" if events else ""
        state = State.DEGRADED if checks else None
        yield build_finding("instance-impaired", name, f"{name} {text}", rows[:1], *rows, state=state)


def detect_launch_failures(evidence: Evidence) -> Iterator[IncidentFinding]:
    """Detect launches that fail for minutes, or until the logs end.

    Brief failures are normal for clients that fall back to other instance types or zones.
    """
    attempts = (
        row
        for row in evidence.rows
        if row.keys.get("launch") or (row.dated and row.keys.get("became") == "launched")
    )
    labelled_attempts = (
        replace(row, kind="failed" if row.keys.get("launch") else "launched") for row in attempts
    )
    for rows in split_bursts(deduplicate_rows(labelled_attempts), until=("launched",)):
        if not rows.transient:
            groups = collect_values(rows, "group")
            text = f"AWS cannot launch an instance{f' for {summarize_names(groups)}' * bool(groups)}"
            text += f" ({format_occurrences(len(rows))}): {summarize_names(collect_values(rows, 'launch'))}"
            yield build_finding("no-instance", groups[0] if len(groups) == 1 else "the cluster", text, rows)


_SPOT_NOTICE_PATTERN = re.compile(r"Spot Instance Interruption|BidEvicted")
_SCHEDULED_EVENT_PATTERN = re.compile(
    r"instance-(?:retirement|stop|reboot)|system-(?:reboot|maintenance)|persistent_instance_retirement"
)


def _matches_event(row: EvidenceRow, pattern: re.Pattern[str]) -> bool:
    return row.kind == "instance" and pattern.search(str(row.keys.get("event", ""))) is not None


def _find_notice(evidence: Evidence, name: str, pattern: re.Pattern[str]) -> EvidenceRow | None:
    """Return the first AWS event for an instance that matches a pattern."""
    return next((row for row in evidence.select_component(name) if _matches_event(row, pattern)), None)


def _find_replacement(
    evidence: Evidence, shutdown: InstanceShutdown, used_launches: Collection[int]
) -> EvidenceRow | None:
    """Return the launch that replaced an instance in its group. `used_launches` holds the ids of rows to skip."""
    group = next((row.keys["group"] for row in shutdown.rows if row.keys.get("group")), None)
    for row in find_launches(evidence) if group else ():
        is_candidate = row.component != shutdown.name and id(row) not in used_launches
        gap_s = max(measure_gap(shutdown.final_row, row)[0], measure_gap(row, shutdown.final_row)[0])
        if is_candidate and gap_s <= REPLACEMENT_WINDOW_S and row.keys.get("group") == group:
            return row
    return None


def _describe_replacement(evidence: Evidence, launch: EvidenceRow, was_member: bool) -> str:
    """Describe a replacement, and note if it did not join etcd in the old member's place. That is not automatic."""
    instance = str(launch.keys.get("instance", ""))
    name = launch.component
    text = f"; it was replaced by {name if name == instance else f'{name} ({instance})'}"
    later_etcd_rows = [
        row for row in evidence.rows if row.actor == "etcd" and row.dated and measure_gap(launch, row)[0] > 0
    ]
    aliases = collect_values(evidence.select("membership"), "whom", "member", "name", "urls")
    if was_member and later_etcd_rows and name not in map(evidence.resolve_name, aliases):
        text += ", which the logs do not show joining etcd"
    return text


def _was_member(evidence: Evidence, shutdown: InstanceShutdown) -> bool:
    """Return whether a machine was an etcd member, according to the topology or to a simultaneous peer loss."""
    groups = [group for group in evidence.topology.raft_groups if group.engine == "etcd"]
    if groups:
        return any(shutdown.name in group.voters for group in groups)
    losses = evidence.select("peer-lost", by="etcd")
    gaps = [measure_gap(shutdown.final_row, row) for row in losses if row.dated]
    return any(min_s >= -PEER_LOSS_WINDOW_S and max_s <= PEER_LOSS_WINDOW_S for min_s, max_s in gaps)
