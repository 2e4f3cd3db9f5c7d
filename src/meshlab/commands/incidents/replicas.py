"""The lines of triage's screens about chain replicas, and about the logs of failing programs."""

from __future__ import annotations

import math
from collections.abc import Iterator

from meshlab.incident.detect.chains.replicas import RUNNING_STATUSES
from meshlab.incident.detect.formatting import format_count
from meshlab.incident.report.from_logs.chain_verdicts import judge_services
from meshlab.incident.report.from_logs.content import Entry, Quote, excerpt
from meshlab.incident.report.from_logs.replicas import format_time, list_chain_pods, list_histories
from meshlab.incident.report.from_logs.summary import Summary, Times
from meshlab.incident.report.log_lines import format_log_line
from meshlab.model.chains.states import ReplicaState
from meshlab.model.units import humanize_duration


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


def summarize_services(summary: Summary) -> list[Summary]:
    """Return the verdict on each chain's Service that lost a replica, as JSON. The longest outage is first."""
    # A summary of 0.5.0 does not record what a Service needs, so it gets no verdict.
    specs = {
        one["service"]: one["service_spec"] for one in summary.get("replicas", ()) if "service_spec" in one
    }
    if not specs:
        return []
    sizes = {name: (spec["replicas"], spec["needed"]) for name, spec in specs.items() if spec}
    services: list[Summary] = []
    for verdict in judge_services(summary, sizes):
        spec, periods = specs[verdict.workload], verdict.periods
        services.append(
            {
                "service": spec["name"] if spec else verdict.workload,
                "verdict": "unavailable" if periods else "served" if verdict.is_served else "unknown",
                "at_least_s": sum(period.at_least_s for period in periods) or None,
                "end_seen": all(period.has_ended for period in periods) if periods else None,
                "replicas": verdict.replica_count,
                "needed": verdict.needed,
                "in_spec": bool(spec),
            }
        )
    return sorted(services, key=lambda one: (-(one["at_least_s"] or 0), one["verdict"] != "unavailable"))


def describe_services(summary: Summary) -> Iterator[Entry]:
    """Yield the verdicts of `summarize_services` in words."""
    for service in summarize_services(summary):
        name = f"Service {service['service']}"
        if service["verdict"] == "unavailable":
            seconds = math.floor(round(service["at_least_s"] or 0, 3))
            duration = f"at least {humanize_duration(seconds)}" if seconds else "an unknown time"
            text = f"{name} was unavailable for {duration}{'' if service['end_seen'] else ', no end logged'}"
        elif service["verdict"] == "served":
            text = f"{name} served throughout"
        else:
            text = f"the evidence does not show whether {name} served"
        basis = "it needs" if service["in_spec"] else "assuming it needs"
        yield Entry(f"{text} ({basis} {service['needed']} of {format_count(service['replicas'], 'replica')})")


def describe_log(digest: Summary) -> Iterator[Entry]:
    """Yield a failing program's most repeated message, its last error and its last line."""
    for line in digest["lines"]:
        text = f"repeats ({line['count']:,} times)" if line["count"] > 1 else "logged"
        if line["is_last"]:
            text = f"{text} and ends with" if line["count"] > 1 else "ends with"
        quote = Quote(line["place"], excerpt(format_log_line(" ".join(line["raw"].split()))))
        yield Entry(f"{digest['name']} {text}:", quotes=(quote,))
