"""Find clients whose requests to a service kept failing. That is impact, even if no line reports the service down.

It works on message templates, so it costs one pattern match per distinct message. A template is attributed to the
service that its first line names.
"""

import math
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.bursts import group_overlapping
from meshlab.incident.detect.formatting import format_count, summarize_names
from meshlab.incident.episodes.scope import period, seconds
from meshlab.incident.store.events import format_rfc3339
from meshlab.incident.store.templates import LogTemplate
from meshlab.incident.summary.evidence import ClientFailure
from meshlab.incident.summary.records import Summary

MIN_DURATION_S = 60.0
MIN_ERRORS = 5
MAX_GAP_S = 120.0
"""A longer pause ends a period of failures. client-go waits up to a minute between retries."""
MAX_PERIODS = 200
LEAD_S = 600.0
"""Failures of an application endpoint that began this long before an episode are not part of it."""

_LEVELS = ("warning", "error", "critical")
_FAILURE_PATTERN = re.compile(
    r"connection refused|connection reset by peer|no route to host|network is unreachable|i/o timeout|: EOF\b"
    r"|context deadline exceeded|TLS handshake timeout|Client\.Timeout exceeded|client connection lost"
    r"|server misbehaving|Vault is sealed"
    r"|etcdserver: (?:request timed out|no leader|mvcc: database space exceeded)"
)
_SERVICE_PATTERNS = {
    "dns": re.compile(r"\blookup \S+ on \S+:53\b"),
    # 7445 is KubePrism, and 10.96.0.1 the default address of the `kubernetes` Service.
    "kubernetes-api": re.compile(r":(?:6443|7445)\b|\b10\.96\.0\.1:443\b|//kubernetes\.default\b"),
    "etcd": re.compile(r":2379\b|etcdserver: "),
    "vault": re.compile(r":8200\b|Vault is sealed"),
}
_SERVERS = {"kubernetes-api": ("kube-apiserver",), "etcd": ("etcd",), "vault": ("vault", "bao")}
"""The programs of each service. Their errors about their own peers are not client failures."""
_SYSTEM_PROGRAMS = ("kernel", "talos", "kubelet", "containerd", "etcd", "kube-apiserver", "vault", "bao")
_ENDPOINT_PATTERN = re.compile(r"\bdial tcp (?!127\.|localhost)([\w.-]{1,253}:\d{1,5})\b")
_PROBE_PATTERN = re.compile(r"probe (?:failed|errored)|health check failed", re.IGNORECASE)


def find_client_failures(templates: Iterable[LogTemplate]) -> list[dict[str, Any]]:
    """Return, as JSON, each period in which a program's requests to a service failed repeatedly, longest first."""
    by_client: dict[tuple[str, str, str], list[LogTemplate]] = defaultdict(list)
    for template in templates:
        if template.level in _LEVELS and (service := _identify_service(template)):
            by_client[service, template.program, template.component].append(template)
    failures = [
        {"service": service, "program": program, "component": component, **failure}
        for (service, program, component), messages in by_client.items()
        for failure in _split_into_periods(messages)
    ]
    return sorted(failures, key=lambda failure: -failure["duration_s"])[:MAX_PERIODS]


def select_client_failures(
    summary: Summary, within: tuple[float, float] | None = None
) -> list[ClientFailure]:
    """Return the failures in a period or the selected episode, each with whether it was ``ongoing`` at the end."""
    if not (within or summary.selected.start):
        return []
    start, end = within or period(summary)
    return [
        replace(failure, ongoing=seconds(summary.end) - seconds(failure.end) <= MAX_GAP_S)
        for failure in summary.client_failures
        if seconds(failure.start) <= end and seconds(failure.end) >= start
        if failure.service in _SERVICE_PATTERNS or seconds(failure.start) >= start - LEAD_S
    ]


def describe_failures(failures: Sequence[ClientFailure]) -> str:
    """Describe the failures of one service's clients."""
    clients = dict.fromkeys(
        " on ".join(dict.fromkeys(filter(None, (failure.program, failure.component)))) or "a client"
        for failure in failures
    )
    errors = format_count(sum(failure.errors for failure in failures), "error")
    ongoing = ", until the logs end" * any(failure.ongoing for failure in failures)
    duration = humanize_duration(math.floor(measure_duration(failures)))
    return f"requests from {summarize_names(list(clients), 2)} failed for {duration}{ongoing} ({errors})"


def measure_duration(failures: Iterable[ClientFailure]) -> float:
    """Return a lower bound on the seconds in which some client was failing. Overlapping periods count once."""
    groups = group_overlapping(failures, lambda failure: (seconds(failure.start), seconds(failure.end)))
    return sum(max(failure.duration_s for failure in group) for group in groups)


def _identify_service(template: LogTemplate) -> str:
    text = template.example
    if not _FAILURE_PATTERN.search(text) or _PROBE_PATTERN.search(text):
        return ""
    for service, pattern in _SERVICE_PATTERNS.items():
        if pattern.search(text):
            if template.program in _SERVERS.get(service, ()):
                return ""
            # The API server passes etcd's errors on to its own clients.
            is_relayed = "etcdserver: " in text and template.program != "kube-apiserver"
            return "kubernetes-api" if is_relayed else service
    endpoint = _ENDPOINT_PATTERN.search(text)
    return endpoint[1] if endpoint and template.program not in _SYSTEM_PROGRAMS else ""


def _split_into_periods(messages: Sequence[LogTemplate]) -> Iterator[dict[str, Any]]:
    import numpy as np

    times = np.concatenate([message.times for message in messages])
    lines = np.concatenate([message.lines for message in messages])
    owners = np.repeat(np.arange(len(messages)), [len(message.times) for message in messages])
    order = np.argsort(times, kind="stable")[: np.isfinite(times).sum()]  # NaN sorts last
    for run in np.split(order, np.flatnonzero(np.diff(times[order]) > MAX_GAP_S) + 1):
        if len(run) >= MIN_ERRORS and (duration_s := float(times[run[-1]] - times[run[0]])) >= MIN_DURATION_S:
            yield {
                "from": format_rfc3339(float(times[run[0]])),
                "to": format_rfc3339(float(times[run[-1]])),
                "duration_s": round(duration_s, 3),
                "errors": len(run),
                "proof": [f"{messages[owners[index]].file}:{lines[index]}" for index in (run[0], run[-1])],
            }
