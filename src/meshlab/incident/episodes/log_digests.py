"""Select the repeated and last lines of a failing program's log, at any level."""

from collections.abc import Sequence
from typing import Any

from meshlab.incident.detect.chains.nodes import POD_PATTERN
from meshlab.incident.detect.chains.readings import ReplicaReadings
from meshlab.incident.detect.chains.replicas import ReplicaHistory
from meshlab.incident.graph.interface import ObjectDiagnosis
from meshlab.incident.graph.logs import MAX_TRACE_LINES, LogIndex, Message, ProgramLog, is_stack_frame
from meshlab.incident.store.lines import SEVERITY_RANKS
from meshlab.model.chains.states import ReplicaState

MAX_LOGS = 12
MIN_REPEATS = 3


def digest_failing_logs(
    logs: LogIndex,
    sources: Sequence[ReplicaReadings],
    histories: Sequence[ReplicaHistory],
    failing: ObjectDiagnosis,
) -> list[dict[str, Any]]:
    """Return, as JSON, the logs of the replicas that are not seen to follow their chain, and of the root causes."""
    selected: dict[ProgramLog, tuple[str, bool, int]] = {}
    for source in sources:
        history = next((one for one in histories if one.source is source), None)
        for file in sorted(source.files):
            since = _find_last_progress(history, file) if history else 0
            for log in logs.get_file_logs(file, source.name):
                has_late_error = any(error.lines[-1] > since for error in logs.find_last_errors(log))
                if log.exited and history and history.intervals[-1].state is not ReplicaState.DOWN:
                    continue
                if has_late_error or not (history and history.is_following):
                    selected[log] = source.name, True, since
    for cause in failing.causes:
        name = cause.lead.check.name
        for log in logs.get_logs(cause.lead.record) if cause.lead.record else ():
            selected.setdefault(log, (name, bool(POD_PATTERN.fullmatch(name)), 0))
    digests: list[dict[str, Any]] = [
        {"name": name, "is_replica": is_replica, "lines": lines}
        for log, (name, is_replica, since) in list(selected.items())[:MAX_LOGS]
        if (lines := _select_lines(logs, log, since))
    ]
    lines = [line for digest in digests for line in digest["lines"]]
    originals = logs.read_lines([line["place"] for line in lines])
    for line in lines:
        line["raw"] = originals.get(line["place"]) or line["raw"]
    return digests


def _find_last_progress(history: ReplicaHistory, file: str) -> int:
    """Return the last line of a file at which a replica gained a block while it followed its chain, or 0."""
    end = history.progress_time
    heads = (one for readings in history.source.heads.values() for one in readings if one.time <= end)
    places = (one.evidence.rpartition(":") for one in heads)
    return max((int(line) for name, _, line in places if name == file), default=0)


def _select_lines(logs: LogIndex, log: ProgramLog, since: int) -> list[dict[str, Any]]:
    """Return the last line of the most repeated message after line `since`, of the last error, and of the log."""
    messages = [
        message
        for message in logs.get_messages(log)
        if any(map(str.isalpha, message.template.text)) and not is_stack_frame(message)
    ]
    if not messages:
        return []

    def count(message: Message) -> int:
        lines = message.template.lines
        return int(((lines > max(since, log.first_line)) & (lines <= log.last_line)).sum())

    last = messages[-1]
    repeats = [
        message
        for message in messages
        if message.lines[-1] > last.lines[-1] - MAX_TRACE_LINES and count(message) >= MIN_REPEATS
        if not message.template.text.startswith("datapoint: ")
    ]
    repeats.sort(key=lambda message: (message.template.level in SEVERITY_RANKS, count(message)))
    chosen = {message.place: message for message in (*repeats[-1:], *logs.find_last_errors(log)[:1], last)}
    return [
        {"place": place, "raw": message.template.example, "count": count(message), "is_last": message is last}
        for place, message in chosen.items()
    ]
