"""The entries about chain replicas, their Services and the logs of failing programs."""

from collections.abc import Iterator
from typing import Any

from meshlab.incident.detect.chains.replicas import RUNNING_STATUSES
from meshlab.incident.detect.formatting import format_count
from meshlab.incident.impact.assessment import assess_monitored
from meshlab.incident.impact.chains import (
    derive_service_states,
    list_chain_pods,
    list_histories,
    map_services,
)
from meshlab.incident.impact.spans import Source
from meshlab.incident.report.from_logs.content import Entry, Quote, excerpt
from meshlab.incident.report.from_logs.replicas import format_time, list_outages
from meshlab.incident.report.from_logs.summary import Times
from meshlab.incident.report.log_lines import format_log_line
from meshlab.incident.summary.evidence import LogDigest
from meshlab.incident.summary.records import Summary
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
    names = {digest.name for digest in summary.failing_logs if digest.is_replica}
    others = dict.fromkeys(sorted(names), "unknown, because its log shows no height")
    for name, pod in list_chain_pods(summary).items():
        state = ReplicaState.UNKNOWN if pod.healthy or pod.status in RUNNING_STATUSES else ReplicaState.DOWN
        since = f" since {Times(summary)(pod.since)}" if pod.since and state is ReplicaState.DOWN else ""
        others[name] = f"{state}{since}; its pod is {excerpt(pod.status, 40)}, and no height was read"
    known = {history[0].replica for history in histories}
    return [*entries, *(Entry(f"{name}: {text}") for name, text in others.items() if name not in known)]


def summarize_services(summary: Summary) -> list[dict[str, Any]]:
    """Return the verdict on each chain's Service that lost a replica, as JSON. The longest outage is first."""
    # A summary of 0.5.0 does not record what a Service needs, so it gets no verdict.
    specs = {one.service: one.service_spec for one in summary.replicas if one.service}
    names = map_services(summary)
    affected = {names[outage.states[0].workload] for outage in list_outages(summary)} & specs.keys()
    states = derive_service_states(summary)
    services = []
    for impact in (one for one in assess_monitored(summary) if one.service in affected):
        spec = specs[impact.service]
        service = {
            "service": spec.name if spec else impact.service,
            "workload": impact.service,
            "verdict": "followed" if impact.has_served else "unknown",
            "at_least_s": impact.at_least_s or None,
            "end_seen": None,
            "replicas": states[impact.service].replica_count,
            "needed": states[impact.service].needed,
            "in_spec": bool(spec),
        }
        if impact.periods:
            service |= {"verdict": "unavailable", "end_seen": not impact.is_ongoing}
        services.append(service)
    return services


def describe_services(summary: Summary) -> Iterator[Entry]:
    """Yield the failed requests, the verdicts of `summarize_services`, and other outages in metrics or alerts."""
    measured = summary.failing_requests
    yield from (Entry(f"{name}: {text}") for name, text in measured.items())
    chains = {service["workload"]: service for service in summarize_services(summary)}
    for impact in (one for one in assess_monitored(summary) if one.service not in measured):
        if service := chains.get(impact.service):
            name = f"Service {service['service']}"
            text = f"{name} was {impact.text}" if impact.periods else f"{name} {impact.text}"
            if service["verdict"] == "unknown":
                text = f"the evidence does not show whether {name} served"
            basis = "it needs" if service["in_spec"] else "assuming it needs"
            yield Entry(
                f"{text} ({basis} {service['needed']} of {format_count(service['replicas'], 'replica')})"
            )
        elif impact.periods and Source.HEIGHTS not in impact.sources:
            yield Entry(f"{impact.service} was {impact.text} (from {impact.basis})")


def describe_log(digest: LogDigest) -> Iterator[Entry]:
    """Yield a failing program's most repeated message, its last error and its last line."""
    for line in digest.lines:
        text = f"repeats ({line.count:,} times)" if line.count > 1 else "logged"
        if line.is_last:
            text = f"{text} and ends with" if line.count > 1 else "ends with"
        quote = Quote(line.place, excerpt(format_log_line(" ".join(line.raw.split()))))
        yield Entry(f"{digest.name} {text}:", quotes=(quote,))
