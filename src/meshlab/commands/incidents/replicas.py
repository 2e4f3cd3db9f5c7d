"""The lines of triage's screens about chain replicas, and about the logs of failing programs."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.incident.detect.chains.replicas import RUNNING_STATUSES
from meshlab.incident.report.from_logs.content import Entry, Quote, excerpt
from meshlab.incident.report.from_logs.replicas import format_time, list_chain_pods, list_histories
from meshlab.incident.report.from_logs.summary import Summary, Times
from meshlab.incident.report.log_lines import format_log_line
from meshlab.model.chains.states import ReplicaState


def describe_replicas(summary: Summary) -> list[Entry]:
    """Return the last state of each replica, its start and the height. Those that follow their chain come last."""
    entries = []
    histories = list_histories(summary)
    for *earlier, last in sorted(histories, key=lambda one: one[-1].state is ReplicaState.FOLLOWING):
        machine = f" on {last.machine}" if last.machine not in ("", last.replica) else ""
        text = f"{last.replica}{machine}: {last.state} since {format_time(summary, last, last.start)}"
        if earlier and last.state is ReplicaState.UNKNOWN:
            text += f" ({earlier[-1].state} until then)"
        if last.reason:
            text += f" ({last.reason})"
        heights = [one.height for one in (*earlier, last) if one.height is not None]
        entries.append(Entry(f"{text}, height {heights[-1] if heights else 'unknown'}"))
    names = {digest["name"] for digest in summary.get("failing_logs", ()) if digest["is_replica"]}
    others = dict.fromkeys(sorted(names), "unknown, because its log shows no height")
    for name, pod in list_chain_pods(summary).items():
        state = (
            ReplicaState.UNKNOWN if pod["healthy"] or pod["status"] in RUNNING_STATUSES else ReplicaState.DOWN
        )
        since = (
            f" since {Times(summary)(pod['since'])}" if pod["since"] and state is ReplicaState.DOWN else ""
        )
        others[name] = f"{state}{since}; its pod is {excerpt(pod['status'], 40)}, and no height was read"
    known = {history[0].replica for history in histories}
    return [*entries, *(Entry(f"{name}: {text}") for name, text in others.items() if name not in known)]


def describe_log(digest: Summary) -> Iterator[Entry]:
    """Yield a failing program's most repeated message, its last error and its last line."""
    for line in digest["lines"]:
        text = f"repeats ({line['count']:,} times)" if line["count"] > 1 else "logged"
        if line["is_last"]:
            text = f"{text} and ends with" if line["count"] > 1 else "ends with"
        quote = Quote(line["place"], excerpt(format_log_line(" ".join(line["raw"].split()))))
        yield Entry(f"{digest['name']} {text}:", quotes=(quote,))
