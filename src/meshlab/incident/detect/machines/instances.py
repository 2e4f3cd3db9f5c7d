"""Instances of AWS that were ended or stopped: who did it, why, and what came in their place."""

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
"""An instance that the same group launches this near to another's end takes its place."""
NOTICED_S = 120.0
"""Within so many seconds the other members notice that one is gone."""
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
"""Why a group ends an instance, by what the reader found in its cause."""
_HEALTHY = ("rebalance", "refresh", "lifetime", "schedule", "policy", "request")
"""Reasons for which a group ends instances that are well."""
_BY = {
    "itself": ("instance", "was shut down from within"),
    "group": ("terminated-by-asg", "was terminated by its Auto Scaling group for an unknown reason"),
    "spot": ("terminated-by-aws", "was a Spot instance that AWS reclaimed"),
    "aws": ("terminated-by-aws", "was terminated by AWS"),
    "request": ("instance", "was terminated by an API call from an unknown caller"),
}


@dataclass(frozen=True)
class End:
    """What is told of the end of one machine, in the order of time."""

    name: str
    rows: Sequence[Row]

    @property
    def activity(self) -> Row | None:
        """What a group did by itself; where it only cleans up after somebody else it did nothing."""
        own = (row for row in self.rows if row.keys.get("group") and row.keys.get("why") != "gone")
        return next(own, None)

    @property
    def call(self) -> Row | None:
        """The call that ended it, a person's before a service's."""
        calls = [row for row in self.rows if row.keys.get("actor") and not row.keys.get("group")]
        return min(calls, key=lambda row: bool(row.keys.get("service")), default=None)

    @property
    def gone(self) -> Row:
        """The line that says that it was off, or else the last one."""
        off = (row for row in self.rows if row.keys.get("state") in ("terminated", "stopped"))
        return next(off, self.rows[-1])


def ended(evidence: Evidence) -> Iterator[Finding]:
    """Instances that somebody ended or stopped: a group by itself, a person, or AWS, with the reason that is given.

    A group rebalances its zones by ending healthy instances, which is no fault of theirs. Where its cause says that the
    instance "has been terminated or stopped", somebody else was first, and the group only saw it.
    """
    taken: set[int] = set()
    for end in sorted(ends(evidence), key=lambda end: end.gone.time if end.gone.dated else math.inf):
        name = end.name
        kind, text = who(evidence, end)
        text += f"; it was off{at(end.gone, 'by')}" if end.gone.keys.get("state") else ""
        member = _was_member(evidence, end)
        text += "; etcd lost a voter with it" if member else ""
        new = _successor(evidence, end, taken)
        taken.add(id(new))
        text += _in_its_place(evidence, new, member) if new else ""
        # A group records its decision together with its activity.
        decided = [
            row for row in evidence.of("change") if end.activity and row.evidence == end.activity.evidence
        ]
        start, until = span([*decided, *end.rows])
        proof = places([row for row in (end.activity, end.call, end.gone, new) if row])
        yield Finding(kind, name, text, start, until, None, tuple(dict.fromkeys((*proof, *places(end.rows)))))
        if end.gone.actor == "termination-handler":  # it speaks before the end
            continue
        back = next(
            (row for row in launches(evidence) if row.component == name and gap(end.gone, row)[0] > 0), None
        )
        word = "stopped" if end.gone.keys["became"] == "stopped" else "terminated"
        until = moment(back) if back else None
        off = f"{name} is off: its instance was {word}"
        yield Finding("instance", name, off, moment(end.gone), until, State.DOWN, places([end.gone]))


def ends(evidence: Evidence) -> list[End]:
    """Gives the ends of instances; what is told of one machine much later is of another end."""
    ended = (row for row in evidence.of("instance") if row.keys.get("became") in ("ended", "stopped"))
    return [End(name, rows) for name, rows in bursts(ended, subject, TOGETHER_S)]


def launches(evidence: Evidence) -> list[Row]:
    """Return the rows that report the launch of an instance."""
    return [row for row in evidence.of("instance") if row.keys.get("became") == "launched"]


def who(evidence: Evidence, end: End) -> tuple[str, str]:
    """Gives the kind of an end, and who did it and why."""
    activity = end.activity
    call = end.call
    why = str(activity.keys.get("why", "")) if activity else ""
    word = "stopped" if end.gone.keys["became"] == "stopped" else "terminated"
    if call and not call.keys.get("service") and why in ("", "request"):
        text = f"{call.keys['actor']} {word} {end.name} ({call.keys['event']}){at(call)}"
        return "terminated-by-person", text
    failed = [row for row in evidence.of("unhealthy") if row.component == end.name and "instance" in row.keys]
    if activity:
        reason = _WHY.get(why, "").format(group=activity.keys["group"])
        text = f"{GROUPS} {word} {end.name}{at(activity)}" + (f" {reason}" if reason else "")
        if why in _HEALTHY and not failed:
            text += ": it was healthy, so this is not a hardware fault"
        checks = values(failed, "check") if why == "unhealthy" else []
        return "terminated-by-asg", text + f" ({', '.join(checks)})" * bool(checks)
    if call:
        kind = "terminated-by-asg" if call.keys["actor"] == GROUPS else "terminated-by-aws"
        return kind, f"{call.keys['actor']} {word} {end.name}{at(call)} for an unknown reason"
    by = next((str(row.keys["by"]) for row in end.rows if row.keys.get("by")), "")
    if by in _BY:
        kind, text = _BY[by]
        return kind, f"{end.name} {text}"
    spot, plan = (_announced(evidence, end.name, of) for of in (_SPOT, _PLANS))
    if spot:
        return (
            "terminated-by-aws",
            f"AWS reclaimed the Spot instance of {end.name} after a notice{at(spot)}",
        )
    if plan:
        return "terminated-by-aws", f"AWS {word} {end.name} as it had announced: {plan.keys['event']}"
    return "instance", f"the instance of {end.name} was {word}; the evidence does not show by whom"


def impaired(evidence: Evidence) -> Iterator[Finding]:
    """Instances that fail the checks of AWS, or that it has announced to stop or end: mostly their host is broken.

    ``SystemStatus`` is of the host, which only another start on another host mends; ``InstanceStatus`` may be the
    instance's own system (EC2 user guide, "Status checks").
    """
    over = {end.name for end in ends(evidence)}
    checked = (row for row in evidence.of("unhealthy", by="ec2") if row.keys.get("check"))
    # A passing check has no timestamp, but a later ImpairedSince shows that it passed in between.
    periods = [burst for _, burst in bursts(checked, lambda row: (subject(row), row.keys["check"]))]
    for name, past in bursts(ordered(row for burst in periods if burst.lapsed for row in burst), subject):
        text = f"{name} failed its EC2 status checks ({first(values(past, 'check'))})"
        yield finding("instance-impaired", name, text, past, end=span(past)[1], state=State.DEGRADED)
    failed = list(ordered(row for burst in periods if not burst.lapsed for row in burst))
    planned = [row for row in evidence.of("instance") if _is(row, _PLANS)]
    for name, rows in grouped(
        (row for row in failed + planned if row.component not in over), subject
    ).items():
        checks = values(rows, "check")
        plans = values((row for row in rows if _is(row, _PLANS)), "event")
        text = f"fails its EC2 status checks ({first(checks)})" if checks else "has a scheduled EC2 event"
        text += f"; announced: {first(plans)}" if plans else ""
        state = State.DEGRADED if checks else None
        yield finding("instance-impaired", name, f"{name} {text}", rows[:1], *rows, state=state)


def refused(evidence: Evidence) -> Iterator[Finding]:
    """Instances that AWS does not start for minutes, or at all: nobody ended them.

    Who tries other sizes or zones meets such a refusal often, and gets an instance a moment later.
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
"""What AWS announces of an instance, by the codes of its events."""


def _is(row: Row, what: re.Pattern[str]) -> bool:
    return row.kind == "instance" and what.search(str(row.keys.get("event", ""))) is not None


def _announced(evidence: Evidence, name: str, what: re.Pattern[str]) -> Row | None:
    """Gives the line in which AWS announced something of an instance."""
    return next((row for row in evidence.of("instance") if row.component == name and _is(row, what)), None)


def _successor(evidence: Evidence, end: End, taken: Collection[int]) -> Row | None:
    """Gives the launch of the instance that took the place of another in its group, and of no one else's."""
    group = next((row.keys["group"] for row in end.rows if row.keys.get("group")), None)
    new = (row for row in launches(evidence) if row.component != end.name and id(row) not in taken)
    near = (row for row in new if max(gap(end.gone, row)[0], gap(row, end.gone)[0]) <= TOGETHER_S)
    return next((row for row in near if group and row.keys.get("group") == group), None)


def _in_its_place(evidence: Evidence, new: Row, member: bool) -> str:
    """Says what came instead of a member of etcd, and that it is none: nobody adds it by itself."""
    instance = str(new.keys.get("instance", ""))
    name = new.component
    text = f"; it was replaced by {name if name == instance else f'{name} ({instance})'}"
    told = [row for row in evidence.rows if row.actor == "etcd" and row.dated and gap(new, row)[0] > 0]
    named = values(evidence.of("membership"), "whom", "member", "name", "urls")
    if not member or not told or any(evidence.name(one) == name for one in named):
        return text
    return f"{text}, which the logs do not show joining etcd"


def _was_member(evidence: Evidence, end: End) -> bool:
    """Tells whether a machine was a member of etcd: by the design, or because the others lost a peer as it went."""
    drawn = [group for group in evidence.topology.raft_groups if group.engine == "etcd"]
    if drawn:
        return any(end.name in group.voters for group in drawn)
    lost = [gap(end.gone, row) for row in evidence.of("peer-lost") if row.actor == "etcd" and row.dated]
    return any(least >= -NOTICED_S and most <= NOTICED_S for least, most in lost)
