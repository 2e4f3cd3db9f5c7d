"""Stop a wait early when a pod that it depends on crash-loops or cannot pull its image, and quote the cause."""

import re
import time
from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from meshlab.model import LiveError
from meshlab.provision.plan.outcome import Found, Probe, Result, StepFailed
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import Operation
from meshlab.provision.systems.kubernetes.redaction import redact
from meshlab.provision.systems.permissions import Permission, allow_kubernetes

Pod = Mapping[str, Any]
SYSTEM_NAMESPACE = "kube-system"
MAX_BACKOFF_S = 300.0
"""The longest the kubelet waits between two attempts to pull or start."""
_PULL_FAILURES = (
    "ErrImagePull",
    "ImagePullBackOff",
    "ErrImageNeverPull",
    "InvalidImageName",
    "RegistryUnavailable",
)
_START_FAILURES = ("CreateContainerConfigError", "CreateContainerError", "RunContainerError")
_BACKOFF_REASONS = ("CrashLoopBackOff", "ImagePullBackOff")
_READ_LINES = 200
_QUOTED_LINES = 15
_LINE_LENGTH = 300
_PULL_HINT = "Check it with `meshlab doctor`. A running node uses a new registry login only after a reboot"
_FATAL_LINE_PATTERN = re.compile(r"panicked at|^panic:|^Fatal|^Exception in thread")
_LISTINGS_PER_GRACE_PERIOD = 24


@dataclass(frozen=True)
class ContainerState:
    """One entry of a pod's container statuses."""

    pod: Pod
    status: Mapping[str, Any]

    @property
    def name(self) -> str:
        return str(self.status["name"])

    @property
    def restarts(self) -> int:
        return int(self.status.get("restartCount", 0))

    @property
    def waiting(self) -> Mapping[str, str]:
        return dict((self.status.get("state") or {}).get("waiting") or {})

    @property
    def terminated(self) -> Mapping[str, Any]:
        return dict((self.status.get("state") or {}).get("terminated") or {})

    @property
    def failure(self) -> str:
        """The kubelet's reason why it cannot run; empty if it runs, is starting or has completed."""
        if self.terminated.get("exitCode") and self.restarts:
            return "CrashLoopBackOff"
        reason = self.waiting.get("reason", "")
        return reason if reason in (*_PULL_FAILURES, *_START_FAILURES, *_BACKOFF_REASONS) else ""


def iter_containers(pods: Iterable[Pod]) -> Iterator[ContainerState]:
    """Yield the init and regular containers of the pods that are neither terminating nor finished."""
    for pod in pods:
        status = pod.get("status") or {}
        if "deletionTimestamp" not in pod["metadata"] and status.get("phase") not in ("Succeeded", "Failed"):
            for key in ("initContainerStatuses", "containerStatuses"):
                yield from (ContainerState(pod, entry) for entry in status.get(key) or ())


@dataclass
class _ContainerHistory:
    initial_restarts: int
    """The restart count when first seen, or when the container was last Ready for a whole grace period."""
    restarts: int
    backoff_predates_watch: bool
    """Whether it has been in back-off since the first listing, with no new attempt by the kubelet."""
    failing_since: float | None = None
    ready_since: float | None = None


class FailureWatch:
    """Decides from successive pod listings which containers have kept failing for `grace_s` seconds.

    A back-off from before the first listing counts only once the kubelet has tried again, because the user may have
    fixed its cause just before resuming.
    """

    def __init__(self, grace_s: float) -> None:
        self._grace_s = grace_s
        self._history: dict[tuple[str, str, str], _ContainerHistory] = {}

    def find_stuck(self, pods: Iterable[Pod], now: float) -> list[ContainerState]:
        """Record a listing taken at `now` (monotonic seconds), and return the containers that are stuck."""
        return [container for container in iter_containers(pods) if self._is_stuck(container, now)]

    def _is_stuck(self, container: ContainerState, now: float) -> bool:
        metadata = container.pod["metadata"]
        restarts = container.restarts
        key = metadata["name"], metadata.get("uid", ""), container.name
        if key not in self._history:
            self._history[key] = _ContainerHistory(
                initial_restarts=restarts, restarts=restarts, backoff_predates_watch=True
            )
        history = self._history[key]
        restarted = restarts > history.restarts
        history.restarts = restarts
        if restarted or container.failure not in _BACKOFF_REASONS:
            history.backoff_predates_watch = False
        if restarted or not container.status.get("ready"):
            history.ready_since = None
        elif history.ready_since is None:
            history.ready_since = now
        elif now - history.ready_since >= self._grace_s:
            history.failing_since = None
            history.initial_restarts = restarts
        # A container that runs for ten minutes before each crash is restarted without any back-off.
        looping = restarted and restarts - history.initial_restarts > 1 and not container.status.get("ready")
        if history.failing_since is None and (container.failure or restarted):
            history.failing_since = now
        if history.failing_since is None or not (container.failure or looping):
            return False
        next_attempt_s = MAX_BACKOFF_S if history.backoff_predates_watch else 0.0
        return now - history.failing_since >= self._grace_s + next_attempt_s


def read_container_log(context: OperationContext, container: ContainerState) -> str:
    """Return the end of the log of a container's last failed run; raise `LiveError` if it is unavailable."""
    metadata = container.pod["metadata"]
    previous = bool(container.restarts) and not container.terminated
    return context.connections.kubernetes.pod_logs(
        metadata["namespace"], metadata["name"], container=container.name, tail=_READ_LINES, previous=previous
    )


def describe_failure(
    context: OperationContext,
    container: ContainerState,
    log: Callable[[OperationContext, ContainerState], str] = read_container_log,
) -> str:
    """Explain a container's failure with the kubelet's message or the end of its log, without secrets."""
    metadata = container.pod["metadata"]
    reason = container.failure
    subject = f"container {container.name} of pod {metadata['namespace']}/{metadata['name']}"
    if reason in (*_PULL_FAILURES, *_START_FAILURES):
        message = redact(context, container.waiting.get("message", "no message"))[: 3 * _LINE_LENGTH]
        if reason in _START_FAILURES:
            return f"{subject} cannot start ({reason}): {message}"
        image = container.status.get("image", "its image")
        return f"{subject} cannot pull {image} ({reason}): {message}. {_PULL_HINT}"
    termination = container.terminated or (container.status.get("lastState") or {}).get("terminated") or {}
    exit_detail = (
        f", last exit code {int(termination['exitCode'])} ({termination.get('reason', 'Error')})"
        if termination
        else ""
    )
    headline = f"{subject} keeps crashing: {container.restarts} restarts{exit_detail}"
    try:
        text = log(context, container).strip() or termination.get("message", "")
    except LiveError as error:
        return f"{headline}; its log could not be read: {redact(context, str(error))}"
    lines = [line[:_LINE_LENGTH] for line in redact(context, text).splitlines() if line.strip()]
    if not lines:
        return f"{headline}; its log is empty"
    return "\n  | ".join([f"{headline}. Its log ends with:", *_excerpt_log(lines)])


def _excerpt_log(lines: list[str]) -> list[str]:
    """Return the last lines, preceded by a panic message that its stack trace has pushed out of them."""
    earlier_lines = lines[:-_QUOTED_LINES]
    last_lines = lines[-_QUOTED_LINES:]
    for index, line in enumerate(earlier_lines):
        if _FATAL_LINE_PATTERN.search(line):
            return [*earlier_lines[index : index + 2], "...", *last_lines]
    return last_lines


def get_pod_read_permissions(namespace: str) -> set[Permission]:
    """Return the permissions needed to find and describe the failing containers of a namespace."""
    return allow_kubernetes("list", "pods", namespace) | allow_kubernetes("get", "pods/log", namespace)


def wait_for_pods(
    context: OperationContext,
    check: Callable[[], Probe],
    deadline_s: float,
    description: str,
    pods: Callable[[], Iterable[Pod]],
    *,
    log: Callable[[OperationContext, ContainerState], str] = read_container_log,
    tolerated: int = 0,
) -> Result:
    """Wait like `OperationContext.wait_until`, but fail if over `tolerated` containers of `pods` are stuck.

    The grace period is the target's ``timeouts.retries``. Pods that cannot be listed do not end the wait.
    """
    grace_s = context.target.timeouts.retries
    watch = FailureWatch(grace_s)
    last_listed_at = time.monotonic()

    def check_and_watch_pods() -> Probe:
        nonlocal last_listed_at
        probe = check()
        now = time.monotonic()
        is_done = isinstance(probe, Found) and not probe.differs
        was_just_listed = now - last_listed_at < grace_s / _LISTINGS_PER_GRACE_PERIOD
        if is_done or was_just_listed:
            return probe
        last_listed_at = now
        try:
            stuck = watch.find_stuck(pods(), now)
        except LiveError:
            return probe
        if len(stuck) > tolerated:
            raise StepFailed(f"{description}: {describe_failure(context, stuck[0], log)}")
        return probe

    return context.wait_until(check_and_watch_pods, deadline_s, description)


class PodWatchingOperation(Operation):
    """An operation whose `wait_until` cannot succeed while one of the pods that it `watches` keeps failing."""

    namespace: str = SYSTEM_NAMESPACE

    @abstractmethod
    def watches(self, pod: Pod) -> bool:
        """Return whether the wait depends on this pod of the `namespace`."""

    def permissions(self) -> set[Permission]:
        return super().permissions() | get_pod_read_permissions(self.namespace)

    def wait_until(self, context: OperationContext, check: Callable[[], Probe], deadline_s: float) -> Result:
        def pods() -> Iterable[Pod]:
            return filter(self.watches, context.connections.kubernetes.list("v1", "Pod", self.namespace))

        return wait_for_pods(context, check, deadline_s, self.step.title, pods)
