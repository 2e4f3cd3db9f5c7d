"""Find the errors and failed requests that a log is still repeating when it ends."""

import math
from collections import defaultdict
from collections.abc import Iterator

from meshlab.incident.graph.logs import LogIndex, Message, ProgramLog
from meshlab.incident.parse.parsers.fallback import REQUEST_PATTERN, find_status

MIN_ONGOING_LINES, MIN_ONGOING_S = 5, 20.0
"""Clients that start before their servers log connection errors for less long than this."""
MAX_PAUSE_S = 30.0
"""A longer pause separates two periods of a frequent message."""
FLOOD_LINES = 400
"""A message that spans this many lines can have pushed its own beginning out of a log's tail."""
MAX_REQUESTS = 500
MIN_FAILED_SHARE = 0.2


def is_repeating(logs: LogIndex, log: ProgramLog, message: Message, captured_at: float) -> bool:
    """Return whether a message is still being repeated when its log ends."""
    if len(message.lines) < MIN_ONGOING_LINES:
        return False
    intervals = len(message.lines) - 1
    if math.isnan(message.times[0]):
        lines_after = logs.get_messages(log)[-1].lines[-1] - message.lines[-1]
        return lines_after <= 3 * (message.lines[-1] - message.lines[0]) / intervals
    interval_s = message.duration_s / intervals
    if captured_at - message.times[-1] > max(3 * MIN_ONGOING_S, 3 * interval_s):
        return False
    return logs.get_end_time(log) - message.times[-1] <= max(MIN_ONGOING_S / 4, 3 * interval_s)


def is_sustained(message: Message) -> bool:
    """Return whether a message has lasted longer than a start does, or has no times that would show otherwise."""
    return not message.duration_s < MIN_ONGOING_S or fills_tail(message)


def fills_tail(message: Message) -> bool:
    """Return whether a message spans nearly all of a long log, so that its beginning is unknown."""
    return message.lines[-1] >= FLOOD_LINES and message.lines[0] <= message.lines[-1] / 4


def select_last_period(message: Message) -> Message:
    """Return the lines of a message since its last pause."""
    times = message.times
    start = len(times) - 1
    while start and times[start] - times[start - 1] <= MAX_PAUSE_S:
        start -= 1
    return Message(message.template, message.lines[start:], times[start:])


def find_failed_requests(logs: LogIndex, log: ProgramLog) -> Iterator[Message]:
    """Yield the failed requests of each route. A template masks the status, so this reads the original lines.

    A 4xx status counts only if it has replaced success on its route, or if the log has no success at all.
    """
    routes = _read_requests(logs, log)
    has_success = any(status < 400 for requests in routes.values() for status, _ in requests)
    for requests in routes.values():
        failed = [line for status, line in requests if status >= 499]  # nginx logs 499 if the client gave up.
        last_success = max((line.lines for status, line in requests if status < 400), default=[])
        if len(failed) < MIN_ONGOING_LINES and (last_success or not has_success):
            failed = [line for _, line in requests if line.lines > last_success]
        if not failed:
            continue
        message = select_last_period(
            Message(failed[-1].template, [one.lines[0] for one in failed], [one.times[0] for one in failed])
        )
        total = sum(line.lines[0] >= message.lines[0] for _, line in requests)
        if len(message.lines) >= MIN_FAILED_SHARE * total:
            yield message


def _read_requests(logs: LogIndex, log: ProgramLog) -> dict[object, list[tuple[int, Message]]]:
    """Return the status and line of the last requests, by method and first path segment. Probes are left out."""
    lines = [
        Message(message.template, [number], [time])
        for message in logs.get_messages(log)
        if find_status(message.template.example)
        for number, time in zip(message.lines, message.times, strict=True)
    ]
    lines = sorted(lines, key=lambda line: line.lines)[-MAX_REQUESTS:]
    texts = logs.read_lines([line.place for line in lines])
    routes: dict[object, list[tuple[int, Message]]] = defaultdict(list)
    for line in lines:
        text = texts.get(line.place, "")
        request = REQUEST_PATTERN.search(text)
        if request and "kube-probe/" not in text and request[2] != "/metrics":
            routes[request.groups()].append((find_status(text), line))
    return routes
