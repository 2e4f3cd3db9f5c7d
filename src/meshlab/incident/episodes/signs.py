"""The signs of a failure that are too brief or too vague to form an episode, but that a headline must not deny."""

from collections.abc import Iterator

from meshlab.incident.parse.parsers.fallback import guess_level
from meshlab.incident.summary.records import Summary
from meshlab.model.chains.states import ReplicaState

_KILL_KINDS = ("killed", "oom-kill", "crash")


def describe_without_episode(summary: Summary) -> str:
    """Return the conclusion for evidence in which no episode was found."""
    sign = find_failure_sign(summary)
    return f"No cause was identified, but {sign}." if sign else "No known failure pattern was found."


def find_failure_sign(summary: Summary) -> str:
    """Return the clearest sign as a clause, or an empty string."""
    return next(_iter_signs(summary), "")


def _iter_signs(summary: Summary) -> Iterator[str]:
    for error in (*summary.active_errors, *summary.other_errors):
        if error.severity == "critical":
            yield f"{error.proof[0]} reports a fatal error"
    background = (summary.findings[entry.finding] for entry in summary.background)
    kills = [place for finding in background if finding.kind in _KILL_KINDS for place in finding.proof]
    if len(kills) > 1:
        yield f"a process was killed or crashed repeatedly, as in {kills[0]}"
    states = _find_last_states(summary)
    yield from (f"{name} is {state}" for name, state in states.items() if state is not ReplicaState.FOLLOWING)
    for log in summary.failing_logs:
        if any(line.is_last and guess_level(line.raw) in ("error", "critical") for line in log.lines):
            yield f"the log of {log.name} ends with an error"
        # A digest has more than the last line only if a message repeats or is an error.
        is_stuck = any(line.count > 1 or not line.is_last for line in log.lines)
        if is_stuck and log.is_replica and log.name not in states:
            yield f"the log of {log.name} shows no progress on its chain"
    for entry in summary.timeline_entries:
        if entry.kind == "alert":
            yield entry.text


def _find_last_states(summary: Summary) -> dict[str, ReplicaState]:
    """Return the last known state of each replica that has one."""
    return {
        interval.replica: interval.state
        for interval in summary.intervals
        if interval.state is not ReplicaState.UNKNOWN
    }
