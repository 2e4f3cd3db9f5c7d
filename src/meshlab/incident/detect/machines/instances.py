"""Detect EC2 instances that were terminated, stopped or impaired, or that failed to launch."""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from meshlab.incident.detect.bursts import bursts, finding, grouped, split, subject
from meshlab.incident.detect.formatting import at, first, times
from meshlab.incident.detect.interface import Evidence, Finding, distinct, gap, moment, places, span
from meshlab.incident.detect.values import values
from meshlab.incident.store.rows import Row, ordered
from meshlab.model.states import State

GROUPS = "AutoScaling"
TOGETHER_S = 900.0
"""An instance that the same group launches within this time of a shutdown is its replacement."""
NOTICED_S = 120.0
"""etcd members report a lost peer within this time."""
_WHY = {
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
_HEALTHY = ("rebalance", "refresh", "lifetime", "schedule", "policy", "request")
"""Reasons for which a group terminates healthy instances."""
_BY = {
    "itself": ("instance", "was shut down from within"),
    "group": ("terminated-by-asg", "was terminated by its Auto Scaling group for an unknown reason"),
    "spot": ("terminated-by-aws", "was a Spot instance that AWS reclaimed"),
    "aws": ("terminated-by-aws", "was terminated by AWS"),
    "request": ("instance", "was terminated by an API call from an unknown caller"),
}


@dataclass(frozen=True)
class End:
    """The rows about one stop or termination of an instance, in chronological order."""

    name: str
    rows: Sequence[Row]

    @property
    def activity(self) -> Row | None:
        """The Auto Scaling activity that caused it. Cleanup after an external termination does not count."""
        activities = (row for row in self.rows if row.keys.get("group") and row.keys.get("why") != "gone")
        return next(activities, None)

    @property
    def call(self) -> Row | None:
        """The API call that caused it, preferring a user's call to an AWS service's."""
        calls = [row for row in self.rows if row.keys.get("actor") and not row.keys.get("group")]
        return min(calls, key=lambda row: bool(row.keys.get("service")), default=None)

    @property
    def gone(self) -> Row:
        """The row that shows the instance stopped or terminated, or else the last row."""
        off = (row for row in self.rows if row.keys.get("state") in ("terminated", "stopped"))
        return next(off, self.rows[-1])


def ended(evidence: Evidence) -> Iterator[Finding]:
    """Detect instances that Auto Scaling, a user or AWS stopped or terminated, with the stated reason.

    A group terminates healthy instances to rebalance its zones. If an activity's cause is that the instance
    "has been terminated or stopped", the group only reacted to an external shutdown.
    """
    used_launches: set[int] = set()
    for shutdown in sorted(
        ends(evidence), key=lambda shutdown: shutdown.gone.time if shutdown.gone.dated else math.inf
    ):
        name = shutdown.name
        kind, text = who(evidence, shutdown)
        text += f"; it was off{at(shutdown.gone, 'by')}" if shutdown.gone.keys.get("state") else ""
        was_member = _was_member(evidence, shutdown)
        text += "; etcd lost a voter with it" if was_member else ""
        launch = _successor(evidence, shutdown, used_launches)
        used_launches.add(id(launch))
        text += _in_its_place(evidence, launch, was_member) if launch else ""
        # A group records its decision together with its activity.
        decisions = [
            row
            for row in evidence.of("change")
            if shutdown.activity and row.evidence == shutdown.activity.evidence
        ]
        start, until = span([*decisions, *shutdown.rows])
        proof = places([row for row in (shutdown.activity, shutdown.call, shutdown.gone, launch) if row])
        yield Finding(
            kind, name, text, start, until, None, tuple(dict.fromkeys((*proof, *places(shutdown.rows))))
        )
        if shutdown.gone.actor == "termination-handler":  # it logs before the instance is down
            continue
        relaunch = next(
            (row for row in launches(evidence) if row.component == name and gap(shutdown.gone, row)[0] > 0),
            None,
        )
        verb = "stopped" if shutdown.gone.keys["became"] == "stopped" else "terminated"
        until = moment(relaunch) if relaunch else None
        down_text = f"{name} is off: its instance was {verb}"
        yield Finding(
            "instance", name, down_text, moment(shutdown.gone), until, State.DOWN, places([shutdown.gone])
        )


def ends(evidence: Evidence) -> list[End]:
    """Group stop and termination rows into shutdowns, by machine and time."""
    shutdown_rows = (row for row in evidence.of("instance") if row.keys.get("became") in ("ended", "stopped"))
    return [End(name, rows) for name, rows in bursts(shutdown_rows, subject, TOGETHER_S)]


def launches(evidence: Evidence) -> list[Row]:
    """Return the rows that report the launch of an instance."""
    return [row for row in evidence.of("instance") if row.keys.get("became") == "launched"]


def who(evidence: Evidence, end: End) -> tuple[str, str]:
    """Return the finding kind of a shutdown, and a sentence on who initiated it and why."""
    activity = end.activity
    call = end.call
    reason_code = str(activity.keys.get("why", "")) if activity else ""
    verb = "stopped" if end.gone.keys["became"] == "stopped" else "terminated"
    if call and not call.keys.get("service") and reason_code in ("", "request"):
        text = f"{call.keys['actor']} {verb} {end.name} ({call.keys['event']}){at(call)}"
        return "terminated-by-person", text
    failed = [row for row in evidence.of("unhealthy") if row.component == end.name and "instance" in row.keys]
    if activity:
        reason = _WHY.get(reason_code, "").format(group=activity.keys["group"])
        text = f"{GROUPS} {verb} {end.name}{at(activity)}" + (f" {reason}" if reason else "")
        if reason_code in _HEALTHY and not failed:
            text += ": it was healthy, so this is not a hardware fault"
        checks = values(failed, "check") if reason_code == "unhealthy" else []
        return "terminated-by-asg", text + f" ({', '.join(checks)})" * bool(checks)
    if call:
        kind = "terminated-by-asg" if call.keys["actor"] == GROUPS else "terminated-by-aws"
        return kind, f"{call.keys['actor']} {verb} {end.name}{at(call)} for an unknown reason"
    initiator = next((str(row.keys["by"]) for row in end.rows if row.keys.get("by")), "")
    if initiator in _BY:
        kind, text = _BY[initiator]
        return kind, f"{end.name} {text}"
    spot = _announced(evidence, end.name, _SPOT)
    scheduled = _announced(evidence, end.name, _PLANS)
    if spot:
        return (
            "terminated-by-aws",
            f"AWS reclaimed the Spot instance of {end.name} after a notice{at(spot)}",
        )
    if scheduled:
        return "terminated-by-aws", f"AWS {verb} {end.name} as it had announced: {scheduled.keys['event']}"
    return "instance", f"the instance of {end.name} was {verb}; the evidence does not show by whom"


def impaired(evidence: Evidence) -> Iterator[Finding]:
    """Detect instances with failed status checks or scheduled events. The usual cause is a faulty host.

    ``SystemStatus`` covers the host, and is fixed only by starting on another host. ``InstanceStatus`` may
    point to the guest OS (EC2 user guide, "Status checks").
    """
    shut_down = {shutdown.name for shutdown in ends(evidence)}
    checked = (row for row in evidence.of("unhealthy", by="ec2") if row.keys.get("check"))
    # A passing check has no timestamp, but a later ImpairedSince shows that it passed in between.
    periods = [burst for _, burst in bursts(checked, lambda row: (subject(row), row.keys["check"]))]
    for name, past in bursts(ordered(row for burst in periods if burst.lapsed for row in burst), subject):
        text = f"{name} failed its EC2 status checks ({first(values(past, 'check'))})"
        yield finding("instance-impaired", name, text, past, end=span(past)[1], state=State.DEGRADED)
    failed = list(ordered(row for burst in periods if not burst.lapsed for row in burst))
    scheduled = [row for row in evidence.of("instance") if _is(row, _PLANS)]
    for name, rows in grouped(
        (row for row in failed + scheduled if row.component not in shut_down), subject
    ).items():
        checks = values(rows, "check")
        events = values((row for row in rows if _is(row, _PLANS)), "event")
        text = f"fails its EC2 status checks ({first(checks)})" if checks else "has a scheduled EC2 event"
        text += f"; announced: {first(events)}" if events else ""
        state = State.DEGRADED if checks else None
        yield finding("instance-impaired", name, f"{name} {text}", rows[:1], *rows, state=state)


def refused(evidence: Evidence) -> Iterator[Finding]:
    """Detect launches that fail for minutes, or until the logs end.

    Brief failures are normal for clients that fall back to other instance types or zones.
    """
    attempts = (
        row
        for row in evidence.rows
        if row.keys.get("launch") or (row.dated and row.keys.get("became") == "launched")
    )
    marked = (replace(row, kind="failed" if row.keys.get("launch") else "launched") for row in attempts)
    for rows in split(distinct(marked), until=("launched",)):
        if not rows.transient:
            groups = values(rows, "group")
            text = f"AWS cannot launch an instance{f' for {first(groups)}' * bool(groups)}"
            text += f" ({times(len(rows))}): {first(values(rows, 'launch'))}"
            yield finding("no-instance", groups[0] if len(groups) == 1 else "the cluster", text, rows)


_SPOT = re.compile(r"Spot Instance Interruption|BidEvicted")
_PLANS = re.compile(
    r"instance-(?:retirement|stop|reboot)|system-(?:reboot|maintenance)|persistent_instance_retirement"
)


def _is(row: Row, what: re.Pattern[str]) -> bool:
    return row.kind == "instance" and what.search(str(row.keys.get("event", ""))) is not None


def _announced(evidence: Evidence, name: str, what: re.Pattern[str]) -> Row | None:
    """Return the first AWS event for an instance that matches a pattern."""
    return next((row for row in evidence.of("instance") if row.component == name and _is(row, what)), None)


def _successor(evidence: Evidence, end: End, taken: Collection[int]) -> Row | None:
    """Return the launch that replaced an instance in its group. `used_launches` holds the ids of rows to skip."""
    group = next((row.keys["group"] for row in end.rows if row.keys.get("group")), None)
    candidates = (row for row in launches(evidence) if row.component != end.name and id(row) not in taken)
    near = (row for row in candidates if max(gap(end.gone, row)[0], gap(row, end.gone)[0]) <= TOGETHER_S)
    return next((row for row in near if group and row.keys.get("group") == group), None)


def _in_its_place(evidence: Evidence, new: Row, member: bool) -> str:
    """Describe a replacement, and note if it did not join etcd in the old member's place. That is not automatic."""
    instance = str(new.keys.get("instance", ""))
    name = new.component
    text = f"; it was replaced by {name if name == instance else f'{name} ({instance})'}"
    later_etcd_rows = [
        row for row in evidence.rows if row.actor == "etcd" and row.dated and gap(new, row)[0] > 0
    ]
    aliases = values(evidence.of("membership"), "whom", "member", "name", "urls")
    if not member or not later_etcd_rows or any(evidence.name(alias) == name for alias in aliases):
        return text
    return f"{text}, which the logs do not show joining etcd"


def _was_member(evidence: Evidence, end: End) -> bool:
    """Return whether a machine was an etcd member, according to the topology or to a simultaneous peer loss."""
    groups = [group for group in evidence.topology.raft_groups if group.engine == "etcd"]
    if groups:
        return any(end.name in group.voters for group in groups)
    gaps = [gap(end.gone, row) for row in evidence.of("peer-lost") if row.actor == "etcd" and row.dated]
    return any(min_s >= -NOTICED_S and max_s <= NOTICED_S for min_s, max_s in gaps)
