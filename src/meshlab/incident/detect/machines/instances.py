"""Instances of AWS that were ended or stopped: who did it, why, and what came in their place."""

from __future__ import annotations

import math
import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from meshlab.incident.detect.interface import (
    Evidence,
    Finding,
    distinct,
    gap,
    moment,
    places,
    span,
)
from meshlab.incident.detect.words import at, first, times
from meshlab.incident.store.rows import Row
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
        decided = _decisions(evidence, end)
        start, until = span([*decided, *end.rows])
        proof = places([row for row in (end.activity, end.call, end.gone, new) if row])
        yield Finding(kind, name, text, start, until, None, tuple(dict.fromkeys((*proof, *places(end.rows)))))
        if end.gone.actor == "termination-handler":  # it speaks before the end
            continue
        back = _back(evidence, end)
        word = "stopped" if end.gone.keys["became"] == "stopped" else "terminated"
        until = moment(back) if back else None
        off = f"{name} is off: its instance was {word}"
        yield Finding("instance", name, off, moment(end.gone), until, State.DOWN, places([end.gone]))


def ends(evidence: Evidence) -> list[End]:
    """Gives the ends of instances; what is told of one machine much later is of another end."""
    found: dict[str, list[list[Row]]] = defaultdict(list)
    for row in evidence.of("instance"):
        if row.keys.get("became") in ("ended", "stopped"):
            ends = found[row.component]
            if ends and gap(ends[-1][-1], row)[0] <= TOGETHER_S:
                ends[-1].append(row)
            else:
                ends.append([row])
    return [End(name, rows) for name, ends in sorted(found.items()) for rows in ends]


def who(evidence: Evidence, end: End) -> tuple[str, str]:
    """Gives the kind of an end, and who did it and why."""
    activity, call = end.activity, end.call
    why = str(activity.keys.get("why", "")) if activity else ""
    word = "stopped" if end.gone.keys["became"] == "stopped" else "terminated"
    if call and not call.keys.get("service") and why in ("", "request"):
        return (
            "terminated-by-person",
            f"{call.keys['actor']} {word} {end.name} ({call.keys['event']}){at(call)}",
        )
    failed = [row for row in evidence.of("unhealthy") if row.component == end.name and "instance" in row.keys]
    if activity:
        reason = _WHY.get(why, "").format(group=activity.keys["group"])
        text = f"{GROUPS} {word} {end.name}{at(activity)}" + (f" {reason}" if reason else "")
        if why in _HEALTHY and not failed:
            text += ": it was healthy, so this is not a hardware fault"
        checks = sorted({str(row.keys["check"]) for row in failed if row.keys.get("check")})
        return "terminated-by-asg", text + (
            f" ({', '.join(checks)})" if checks and why == "unhealthy" else ""
        )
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
    of: dict[str, list[Row]] = defaultdict(list)
    for row in evidence.of("unhealthy", "instance"):
        failed = row.kind == "unhealthy" and row.keys.get("check") and row.actor == "ec2"
        if row.component not in over and (failed or _is(row, _PLANS)):
            of[row.component].append(row)
    for name, rows in sorted(of.items()):
        checks = sorted({str(row.keys["check"]) for row in rows if row.keys.get("check")})
        plans = sorted({str(row.keys["event"]) for row in rows if _is(row, _PLANS)})
        text = (
            f"{name} fails its EC2 status checks ({first(checks)})"
            if checks
            else f"{name} has a scheduled EC2 event"
        )
        text += f"; announced: {first(plans)}" if plans else ""
        start, _ = span([row for row in rows if row.kind == "unhealthy"] or rows)
        state = State.DEGRADED if checks else None
        yield Finding("instance", name, text, start, None, state, places(rows), "instance-impaired")


def refused(evidence: Evidence) -> Iterator[Finding]:
    """Instances that AWS does not start, and none after them: nobody ended them.

    Who tries other sizes or zones meets such a refusal often, and gets an instance a moment later.
    """
    rows = [row for row in distinct(evidence.rows) if row.keys.get("launch")]
    got = [row for row in evidence.of("instance") if row.keys.get("became") == "launched" and row.dated]
    if rows and not any(rows[-1].dated and gap(rows[-1], row)[0] > 0 for row in got):
        why = sorted({str(row.keys["launch"]) for row in rows})
        groups = sorted({str(row.keys["group"]) for row in rows if row.keys.get("group")})
        text = f"AWS cannot launch an instance{f' for {first(groups)}' * bool(groups)}"
        text += f" ({times(len(rows))}): {first(why)}"
        start, end = span(rows)
        name = groups[0] if len(groups) == 1 else "the cluster"
        yield Finding("pending", name, text, start, end, State.DEGRADED, places(rows), "no-instance")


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


def _decisions(evidence: Evidence, end: End) -> list[Row]:
    """Gives what a group decided before: it stands in the same record as what it did."""
    if end.activity is None:
        return []
    return [row for row in evidence.of("change") if row.evidence == end.activity.evidence]


def _successor(evidence: Evidence, end: End, taken: Collection[int]) -> Row | None:
    """Gives the launch of the instance that took the place of another in its group, and of no one else's."""
    group = next((row.keys["group"] for row in end.rows if row.keys.get("group")), None)
    for row in evidence.of("instance"):
        new = row.keys.get("became") == "launched" and row.component != end.name and id(row) not in taken
        if new and group and row.keys.get("group") == group:
            near = max(gap(end.gone, row)[0], gap(row, end.gone)[0]) <= TOGETHER_S
            if near:
                return row
    return None


def _in_its_place(evidence: Evidence, new: Row, member: bool) -> str:
    """Says what came instead of a member of etcd, and that it is none: nobody adds it by itself."""
    instance, name = str(new.keys.get("instance", "")), new.component
    text = f"; it was replaced by {name if name == instance else f'{name} ({instance})'}"
    told = [row for row in evidence.rows if row.actor == "etcd" and row.dated and gap(new, row)[0] > 0]
    keys = ("whom", "member", "name", "urls")
    named = (row.keys[key] for row in evidence.of("membership") for key in keys if row.keys.get(key))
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


def _back(evidence: Evidence, end: End) -> Row | None:
    """Gives when a stopped instance was started again."""
    for row in evidence.of("instance"):
        if row.component == end.name and row.keys.get("became") == "launched" and gap(end.gone, row)[0] > 0:
            return row
    return None
