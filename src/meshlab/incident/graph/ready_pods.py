"""Find the Ready pods that keep failing at their work. Ready proves only what the probe tests."""

from __future__ import annotations

from collections.abc import Container, Iterator
from dataclasses import replace

from meshlab.incident.catalogue.table import Catalogue
from meshlab.incident.detect.capture import StatusCheck
from meshlab.incident.graph.clients import REMOTE_ERROR_PATTERN, Clients
from meshlab.incident.graph.interface import ERRORS, LOG, Failure, explain
from meshlab.incident.graph.logs import (
    ERROR_LEVELS,
    MAX_ERRORS,
    LogIndex,
    Message,
    ProgramLog,
    is_fatal,
    is_stack_frame,
    quote_messages,
)
from meshlab.incident.graph.repeats import (
    MAX_PAUSE_S,
    fills_tail,
    find_failed_requests,
    find_status,
    is_repeating,
    is_sustained,
    select_last_period,
)
from meshlab.incident.parse.parsers.fallback import describes_failure
from meshlab.model.parsing.coercion import as_mappings
from meshlab.model.snapshot import Record
from meshlab.model.snapshot.health import unix_time

MAX_DURATION_S = 7200.0
"""An error that a Ready pod has logged for longer is a normal part of its log."""
PRELUDE_S = 15.0


def find_erring_pods(
    clients: Clients, explained: Container[Record | None], catalogue: Catalogue
) -> Iterator[Failure]:
    """Yield the Ready pods that repeat an error or fail requests until capture, except in `explained` workloads."""
    objects = clients.objects
    for check in objects.capture.checks:
        pod = check.record
        if check.kind != "pod" or not check.healthy or pod is None or pod.health.state != "up":
            continue
        # System components log errors about other objects, which have checks of their own.
        if pod.namespace == "kube-system" or objects.is_static(pod) or objects.get_workload(pod) in explained:
            continue
        errors = [
            message
            for log in clients.logs.get_logs(pod)
            for message in _find_ongoing_errors(clients.logs, log, objects.capture.at)
            if not catalogue.is_harmless(message.template.example, message.template.program)
        ]
        if errors:
            yield _build_failure(check, pod, errors, clients)


def _find_ongoing_errors(logs: LogIndex, log: ProgramLog, captured_at: float) -> Iterator[Message]:
    if log.exited or not captured_at - logs.get_end_time(log) <= MAX_PAUSE_S:
        return
    messages = logs.get_messages(log)
    start = min(message.times[0] for message in messages)
    errors = (select_last_period(message) for message in messages if _is_error(message, start))
    for message in (*errors, *find_failed_requests(logs, log)):
        if is_repeating(logs, log, message, captured_at) and is_sustained(message):
            yield message


def _is_error(message: Message, log_start: float) -> bool:
    """Return whether a message is an error, or a new warning about a failure."""
    template = message.template
    if message.times[-1] - template.times[0] > MAX_DURATION_S or is_stack_frame(message):
        return False
    if template.level == "warning":
        return message.times[0] - log_start > MAX_PAUSE_S and describes_failure(template.example)
    return template.level in ERROR_LEVELS or is_fatal(message)


def _build_failure(check: StatusCheck, pod: Record, errors: list[Message], clients: Clients) -> Failure:
    def is_request(message: Message) -> bool:
        return bool(find_status(message.template.example))

    errors = sorted(
        errors, key=lambda message: (is_request(message), not is_fatal(message), -message.lines[-1])
    )
    first = min(errors, key=lambda message: message.times[0])
    since = first.times[0]
    is_cut = any(map(fills_tail, errors))
    prelude = [] if is_cut else find_prelude(clients.logs, pod, since)
    lines = tuple(dict.fromkeys(quote_messages((*errors[: MAX_ERRORS - len(prelude)], *prelude))))
    explanation = explain("requests-fail" if is_request(errors[0]) else "errors-repeat", *lines, source=LOG)
    if service := _find_recreated_service(pod, explanation.text, clients):
        detail = (
            f"Service {service.name} was recreated with the cluster IP {service.get('spec', 'clusterIP')}"
        )
        doubt = "the Service's earlier cluster IP is not recorded"
        explanation = explain("stale-address", *lines, source=LOG, detail=detail, doubt=doubt)
    check = replace(
        check,
        kind=ERRORS,
        healthy=False,
        status="logs errors",
        since=since,
        proof=f"{first.template.file}:{first.lines[0]}",
        other_proofs=(lines[0].place,),
    )
    return Failure("Pod", check, explanation, clients.objects.get_workload(pod))


def _find_recreated_service(pod: Record, error: str, clients: Clients) -> Record | None:
    """Return a Service that is younger than a pod, which fails on that Service's port at an unknown IP address."""
    hosts = clients.find_external_hosts(error, pod) if REMOTE_ERROR_PATTERN.search(error) else []
    ports = {host.partition(":")[2] for host in hosts if host[0].isdigit()}
    configured = list(filter(None, map(clients.find_service, clients.list_configured(pod))))
    for service in configured or clients.objects.snapshot.get_records("Service"):
        created = unix_time(service.get("metadata", "creationTimestamp")) or 0.0
        offered = {str(port.get("port")) for port in as_mappings(service.get("spec", "ports"))}
        if ports & offered and created > clients.objects.get_start(pod):
            return service
    return None


def find_prelude(logs: LogIndex, pod: Record, onset: float) -> list[Message]:
    """Return the most severe message that a running pod logged only around an onset, such as a changed setting."""
    messages = [
        message
        for log in logs.get_logs(pod)
        for message in reversed(logs.get_messages(log))
        if onset - PRELUDE_S <= message.times[0] <= message.times[-1] <= onset + 2
        if not (is_stack_frame(message) or find_status(message.template.example))
    ]
    return sorted(messages, key=lambda message: message.template.level not in (*ERROR_LEVELS, "warning"))[:1]
