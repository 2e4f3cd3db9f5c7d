"""Find the Ready pods that keep failing at their work. Ready proves only what the probe tests.

The evidence is each pod's log up to the capture, the moment at which the cluster's state was read. A `Message` is
all lines of a log that share a template. There are two passes:

1. Any application pod is failing if it still repeats an error, or still fails requests, at the capture.
2. A server that such a pod needs is failing on weaker evidence: a complaint that began with the client's errors.
   A complaint is a recurring message about a failure or a wait, at any log level.

Healthy pods log errors too. Known harmless messages and long-standing errors therefore do not count.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace

from meshlab.base.parsing.coercion import as_mappings
from meshlab.importers.snapshot import Record
from meshlab.importers.snapshot.health import unix_time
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
from meshlab.incident.graph.objects import ObjectIndex
from meshlab.incident.graph.repeats import (
    MAX_PAUSE_S,
    fills_tail,
    find_failed_requests,
    is_repeating,
    is_sustained,
    select_last_period,
)
from meshlab.incident.parse.parsers.fallback import describes_failure, find_status
from meshlab.incident.parse.patterns import lazy_regex

MAX_DURATION_S = 7200.0
"""An error that a Ready pod has logged for longer is a normal part of its log."""
PRELUDE_S = 15.0
"""How long before the onset (the first error) a message may begin and still be related to it."""
_WAIT_PATTERN = lazy_regex(r"\b(?:still waiting|blocked|deadlock|lock wait|stalled)\b")


def find_erring_pods(
    clients: Clients, failures: Sequence[Failure], catalogue: Catalogue, following: Collection[str] = ()
) -> list[Failure]:
    """Return the Ready pods that repeat an error or fail requests until capture, in workloads without `failures`.

    `following` names the pods of blockchain nodes that keep up with their chain. They evidently work, so only the
    second pass considers them.
    """
    objects, logs = clients.objects, clients.logs
    checks = dict(_iter_ready_applications(objects, failures))

    def select_harmful(messages: Iterable[Message]) -> list[Message]:
        return [
            one for one in messages if not catalogue.is_harmless(one.template.example, one.template.program)
        ]

    # First pass: each pod's own errors and failed requests.
    errors = {
        pod: select_harmful(
            message
            for log in logs.get_logs(pod)
            if pod.name not in following
            for message in _find_ongoing_errors(logs, log, objects.capture.at)
        )
        for pod in checks
    }
    # Second pass. A server's onset is the earliest error of any failing pod that needs it.
    onsets: dict[Record, float] = {}
    for pod in filter(errors.get, checks):
        onset = min(message.times[0] for message in errors[pod])
        for address in clients.list_needed(pod):
            for server in clients.list_servers(address):
                onsets[server] = min(onset, onsets.get(server, onset))
    for server, onset in onsets.items():
        # Look for complaints only if the server has no errors, or only failed requests, which give no reason.
        if server in errors and all(map(_is_request, errors[server])):
            errors[server] += select_harmful(_find_new_complaints(logs, server, onset, objects.capture.at))
    return [_build_failure(check, pod, errors[pod], clients) for pod, check in checks.items() if errors[pod]]


def _iter_ready_applications(
    objects: ObjectIndex, failures: Sequence[Failure]
) -> Iterator[tuple[Record, StatusCheck]]:
    """Yield the Ready application pods, except in workloads that have a failure with an impact now."""
    explained = {failure.workload for failure in failures if not failure.is_dormant}
    for check in objects.capture.checks:
        pod = check.record
        if check.kind != "pod" or not check.healthy or pod is None or pod.health.state != "up":
            continue
        # System components log errors about other objects, which have checks of their own.
        if not (
            pod.namespace == "kube-system" or objects.is_static(pod) or objects.get_workload(pod) in explained
        ):
            yield pod, check


def _find_new_complaints(logs: LogIndex, pod: Record, onset: float, captured_at: float) -> Iterator[Message]:
    """Yield the errors and waits, at any level, that began around an onset and still recur."""
    for log in logs.get_logs(pod):
        for message in logs.get_messages(log):
            is_new = message.times[0] >= onset - PRELUDE_S
            # The silence since its last line must be short, both in seconds and compared with how long it ran.
            recurs = captured_at - message.times[-1] < min(MAX_PAUSE_S, 2 * message.duration_s)
            if not (is_new and recurs) or is_stack_frame(message) or _is_request(message):
                continue
            text = message.template.example
            is_error = message.template.level in ERROR_LEVELS
            if is_error or describes_failure(text) or _WAIT_PATTERN.search(text):
                yield message


def _is_request(message: Message) -> bool:
    """Return whether a message is a line of an access log, with an HTTP status."""
    return bool(find_status(message.template.example))


def _find_ongoing_errors(logs: LogIndex, log: ProgramLog, captured_at: float) -> Iterator[Message]:
    """Yield the errors and failed requests that a running program still repeats at the capture."""
    # `not ... <=` also rejects a log without timestamps, whose end time is NaN.
    if log.exited or not captured_at - logs.get_end_time(log) <= MAX_PAUSE_S:
        return
    messages = logs.get_messages(log)
    start = min(message.times[0] for message in messages)
    # Only the lines since a message's last pause count.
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
        # A warning that has been there since the start of the log is not new.
        return message.times[0] - log_start > MAX_PAUSE_S and describes_failure(template.example)
    return template.level in ERROR_LEVELS or is_fatal(message)


def _build_failure(check: StatusCheck, pod: Record, errors: list[Message], clients: Clients) -> Failure:
    """Return the failure of a pod. It quotes the most informative errors, and the message that led up to them."""
    # Errors come before failed requests, fatal errors before others, and then the latest first.
    errors = sorted(
        errors, key=lambda message: (_is_request(message), not is_fatal(message), -message.lines[-1])
    )
    first = min(errors, key=lambda message: message.times[0])
    since = first.times[0]
    # If the errors fill the captured log, their real onset and its prelude have been cut off.
    is_cut = any(map(fills_tail, errors))
    prelude = [] if is_cut else find_prelude(clients.logs, pod, since)
    lines = tuple(dict.fromkeys(quote_messages((*errors[: MAX_ERRORS - len(prelude)], *prelude))))
    explanation = explain("requests-fail" if _is_request(errors[0]) else "errors-repeat", *lines, source=LOG)
    if service := _find_recreated_service(pod, explanation.text, clients):
        detail = (
            f"Service {service.name} was recreated with the cluster IP {service.get('spec', 'clusterIP')}"
        )
        caveat = "the Service's earlier cluster IP is not recorded"
        explanation = explain("stale-address", *lines, source=LOG, detail=detail, caveat=caveat)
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
    """Return a Service whose former cluster IP the pod may still be using.

    The error must name an unknown IP address with one of the Service's ports. The Service must be younger than the pod.
    """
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
    # The cause may be logged up to two seconds after the first error.
    messages = [
        message
        for log in logs.get_logs(pod)
        for message in reversed(logs.get_messages(log))
        if onset - PRELUDE_S <= message.times[0] <= message.times[-1] <= onset + 2
        if not (is_stack_frame(message) or find_status(message.template.example))
    ]
    return sorted(messages, key=lambda message: message.template.level not in (*ERROR_LEVELS, "warning"))[:1]
