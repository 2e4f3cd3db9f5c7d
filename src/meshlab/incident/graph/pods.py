"""Explain why a pod fails, from its own status, events and logs."""

import math
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_number, as_string, dig
from meshlab.importers.snapshot import Record
from meshlab.importers.snapshot.health import unix_time
from meshlab.incident.catalogue.table import Catalogue
from meshlab.incident.detect.capture import iter_container_statuses
from meshlab.incident.detect.formatting import summarize_names
from meshlab.incident.graph.interface import EVENT, LOG, STATUS, Explanation, Line, explain, refine
from meshlab.incident.graph.logs import LogIndex, Message, ProgramLog, is_stack_frame, quote_messages
from meshlab.incident.graph.objects import ObjectIndex, is_refuted, quote_event, was_ready
from meshlab.incident.parse.parsers.fallback import guess_level
from meshlab.incident.parse.patterns import lazy_regex

RESTART_WINDOW_S = 300.0
"""The kubelet's longest back-off. A container that has run for longer is not in a crash loop."""
_IMAGE_REASONS = ("ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull")
_SIGNAL_EXIT_CODES = (0, 137, 143)
"""The exit codes of a container that the kubelet stopped."""
_UNINFORMATIVE_REASONS = ("BackOff", "Unhealthy", "FailedScheduling", "ProbeWarning", "DNSConfigForming")
_SCHEDULER_REASONS_PATTERN = lazy_regex(
    r"nodes are available: (.+?)(?:\. +(?:preemption:|no new claims).*|\.?)$"
)
_CONTROL_PLANE_REASON_PATTERN = lazy_regex(r"node-role\.kubernetes\.io/(?:control-plane|master)")
_CONTAINER_PATTERN = lazy_regex(r"(?:ontainers\{|Killing: Container )([\w-]+)")
_SEAL_LABELS = ("vault-sealed", "openbao-sealed")
"""The labels that Vault and OpenBao maintain with ``service_registration "kubernetes"``."""
_BAD_PROBE_PATTERN = lazy_regex(
    r"malformed HTTP|HTTP response to HTTPS|statuscode: 40[45]|not found in \$PATH"
)


@dataclass(frozen=True)
class PodExplainer:
    """Finds the explanation of one pod. The checks follow the order in which a pod starts."""

    pod: Record
    objects: ObjectIndex
    logs: LogIndex
    catalogue: Catalogue

    def explain(self) -> Explanation:
        return (
            self._explain_scheduling()
            or self._explain_image()
            or self._explain_memory_limit()
            or self._explain_waiting()
            or self._explain_seal()
            or self._explain_liveness()
            or self._explain_exit()
            or self._explain_readiness()
            or explain("pod-not-ready", self._status_line, source=STATUS, detail=self._reasons[0])
        )

    @cached_property
    def _events(self) -> list[Record]:
        """The pod's Events, without those of a fault that it has been Ready after.

        The kubelet throttles repeated Events to one in five minutes, so their timestamps can lag.
        """
        events = self.objects.list_events(self.pod)
        events = [event for event in events if not is_refuted(event, self.pod, self.objects)]
        changed_s = self.objects.get_age(self.pod.condition("Ready").get("lastTransitionTime"))
        if changed_s is None:
            return events
        limit_s = changed_s + 2 * RESTART_WINDOW_S
        return [event for event in events if not limit_s < self.objects.get_event_age(event) < math.inf]

    @cached_property
    def _statuses(self) -> list[dict[str, Any]]:
        """The container statuses, those that are not ready or restart most often first."""
        return sorted(
            iter_container_statuses(self.pod),
            key=lambda status: (status.get("ready") is True, -as_number(status.get("restartCount"))),
        )

    @cached_property
    def _reasons(self) -> list[str]:
        """The pod's reason in each of its records."""
        return [copy.health.reason.removeprefix("Init:") for copy in self.objects.get_copies(self.pod)]

    @cached_property
    def _status_line(self) -> Line:
        health = self.pod.health
        restarts = int(sum(as_number(status.get("restartCount")) for status in self._statuses))
        text = f"{health.reason}, {restarts} restarts" if restarts else health.reason
        return Line(self.pod.source, f"{text}: {health.message}" if health.message else text)

    @cached_property
    def _termination(self) -> tuple[str, dict[str, Any]]:
        """The name and last termination of the container that fails; empty if none has terminated."""
        for status in self._statuses:
            for key in ("state", "lastState"):
                terminated = as_mapping(dig(status, key, "terminated"))
                if terminated and (terminated.get("exitCode") or status.get("restartCount")):
                    return as_string(status.get("name")), terminated
        return "", {}

    @cached_property
    def _termination_line(self) -> Line:
        container, terminated = self._termination
        if not terminated:
            return self._status_line
        text = f"container {container} terminated: {terminated.get('reason')}, exit code {terminated.get('exitCode')}"
        message = " ".join(as_string(terminated.get("message")).split())
        return Line(self.pod.source, f"{text}: {message}" if message else text)

    @cached_property
    def _is_restarting(self) -> bool:
        """Whether a container keeps exiting. Restarts of a container that has run since then do not count."""
        if {"CrashLoopBackOff", "Error", "OOMKilled"}.intersection(self._reasons):
            return True
        if any(dig(status, "state", "terminated", "exitCode") for status in self._statuses):
            return True
        return get_restart_age(self.pod, self.objects) is not None

    def _explain_cause(self, fault: str, line: Line, source: str, detail: str = "") -> Explanation:
        """Return the explanation by a line that states a reason, with the most specific fault that matches it."""
        explanation = explain(fault, line, source=source, role="cause", detail=detail)
        return refine(explanation, self.catalogue, subject="pod")

    def _find_events(self, pattern: str, container: str = "") -> Iterator[Line]:
        """Yield the matching Events. With `container`, leave out those that name another one."""
        for event in self._events:
            line = quote_event(event)
            named = _CONTAINER_PATTERN.search(f"{event.get('involvedObject', 'fieldPath')} {line.text}")
            if re.search(pattern, line.text) and not (container and named and named[1] != container):
                yield line

    def _explain_scheduling(self) -> Explanation | None:
        if self.objects.get_node(self.pod) or "Pending" not in self._reasons:
            return None
        message = as_string(self.pod.condition("PodScheduled").get("message"))
        line = next(self._find_events("^FailedScheduling: (?!skip schedule)"), None)
        source = STATUS if message else EVENT
        if message:
            line = Line(self.pod.source, message)
        if line is None:
            return None
        explanation = self._explain_cause("no-place", line, source, self._summarize_scheduling(line.text))
        if "persistentvolumeclaim" in explanation.detail:
            resources = ("persistentvolumeclaims", "requests.storage")
            if quota := self.objects.describe_exhausted_quota(self.pod.namespace, *resources):
                return replace(explanation, lines=(line, quota))
        return explanation

    def _summarize_scheduling(self, message: str) -> str:
        """Return the scheduler's reasons, without those that only exclude the control plane."""
        match = _SCHEDULER_REASONS_PATTERN.search(message)
        if match is None:
            return ""
        nodes = self.objects.snapshot.get_records("Node")
        cordoned = [node for node in nodes if self.objects.get(node, "spec", "unschedulable")]
        cordoned_workers = [node.name for node in cordoned if self._may_be_meant_for(node)]
        reasons = re.split(r", (?=\d)", match[1])
        relevant = []
        for reason in reasons:
            if "were unschedulable" in reason and cordoned_workers:
                relevant.append(f"{reason} ({summarize_names(cordoned_workers, 3)} cordoned)")
            elif "untolerated taint(s)" in reason and (taints := self._list_taints(nodes)):
                relevant.append(f"{reason} ({summarize_names(taints, 2)})")
            elif not (
                ("were unschedulable" in reason and cordoned) or _CONTROL_PLANE_REASON_PATTERN.search(reason)
            ):
                relevant.append(reason)
        return ", ".join(relevant or reasons)

    def _may_be_meant_for(self, node: Record) -> bool:
        """Return whether a node is a worker, or a control plane node that the pod selects."""
        selector = as_mapping(self.pod.get("spec", "nodeSelector"))
        is_selected = bool(selector) and selector.items() <= node.labels.items()
        return is_selected or not self.objects.is_control_plane(node)

    def _list_taints(self, nodes: list[Record]) -> list[str]:
        """Return the taints whose keys the pod does not tolerate. Newer schedulers do not name them."""
        tolerated = [toleration.get("key") for toleration in as_mappings(self.pod.get("spec", "tolerations"))]
        return [
            f"{taint.get('key')}:{taint.get('effect')} on {node.name}"
            for node in filter(self._may_be_meant_for, nodes)
            for taint in as_mappings(node.get("spec", "taints"))
            if taint.get("effect") != "PreferNoSchedule"
            if taint.get("key") not in (*tolerated, "node.kubernetes.io/unschedulable")
        ]

    def _explain_image(self) -> Explanation | None:
        if not set(_IMAGE_REASONS).intersection(self._reasons):
            return None
        events = list(self._find_events(r"Failed to pull image|^InspectFailed|^ErrImageNeverPull"))
        secrets = list(self._find_events("^FailedToRetrieveImagePullSecret"))
        if events:
            return explain("image", events[0], *secrets[:1], source=EVENT, role="cause")
        return explain("image", self._waiting_line or self._status_line, source=STATUS)

    @cached_property
    def _waiting_line(self) -> Line | None:
        for status in self._statuses:
            waiting = as_mapping(dig(status, "state", "waiting"))
            if waiting.get("message") and waiting.get("reason") != "CrashLoopBackOff":
                return Line(self.pod.source, f"{waiting.get('reason')}: {waiting['message']}")
        return None

    def _explain_memory_limit(self) -> Explanation | None:
        container, terminated = self._termination
        if not self._is_restarting or "OOMKilled" not in (terminated.get("reason"), *self._reasons):
            return None
        specs = (spec for spec in self.objects.get_containers(self.pod) if spec.get("name") == container)
        limit = dig(next(specs, {}), "resources", "limits", "memory")
        detail = f"OOMKilled at {limit}" if limit else "OOMKilled"
        caveat = "" if limit else "its limit is unknown or unset, so the node may have run out of memory"
        line = self._termination_line
        return explain("container-oom", line, source=STATUS, role="cause", detail=detail, caveat=caveat)

    def _explain_waiting(self) -> Explanation | None:
        """Explain a container that cannot be created, or a pod that waits for its sandbox or volumes."""
        line = self._waiting_line
        source = STATUS
        has_started = self._is_restarting or self.pod.health.reason in ("Running", "NotReady")
        if line is None and not has_started:
            warnings = (
                event
                for event in self._events
                if event.get("type") == "Warning" and event.get("reason") not in _UNINFORMATIVE_REASONS
            )
            # The kubelet's timeout while it waits for volumes only repeats the error of one of them.
            lines = map(quote_event, warnings)
            line = min(lines, key=lambda line: "Unable to attach or mount" in line.text, default=None)
            source = EVENT
        if line is None:
            return None
        # runc reports this if the limit does not even fit its own init process.
        if "OOM-killed" in line.text:
            return explain(
                "container-oom", line, source=source, role="cause", detail="the container cannot start"
            )
        is_volume = re.match("Failed(?:Mount|AttachVolume|MapVolume)", line.text)
        return self._explain_cause("volume" if is_volume else "container-create", line, source)

    def _explain_seal(self) -> Explanation | None:
        # A server that has exited cannot update its labels.
        if self.pod.health.reason not in ("Running", "NotReady") or any(
            dig(status, "state", "terminated", "exitCode") for status in self._statuses
        ):
            return None
        if label := find_seal_label(self.pod, self.objects):
            line = Line(self.pod.source, f"label {label}=true")
            return explain("sealed", line, *self._last_errors[:1], source="its labels", role="cause")
        # The probe of the Helm chart prints the output of `vault status`.
        probe = next(self._find_events(r"^Unhealthy: .*\bSealed true"), None)
        return explain("sealed", probe, source=EVENT, role="cause") if probe else None

    def _explain_liveness(self) -> Explanation | None:
        if not self._is_restarting:
            return None
        container, terminated = self._termination
        kills = list(self._find_events(r"^Killing: .*failed (?:liveness|startup) probe", container))
        probes = list(self._find_events(r"^Unhealthy: (?:Liveness|Startup) probe", container))
        was_stopped = terminated.get("exitCode") in _SIGNAL_EXIT_CODES
        # Without an exit code, a failed startup probe may only show that a sidecar was slow to start.
        may_be_stopped = not terminated and any("Liveness" in probe.text for probe in probes)
        if not (kills or may_be_stopped or (probes and was_stopped)):
            return None
        # A probe also fails while the application is exiting for a reason of its own.
        if not was_stopped and any(map(self.logs.ends_in_error, self._own_logs)):
            return None
        lines = [*probes[:1], *kills[:1]]
        role = "cause" if _BAD_PROBE_PATTERN.search(lines[0].text) else "intermediate"
        return explain("liveness-fails", *lines, *self._last_errors[:1], source=EVENT, role=role)

    @cached_property
    def _own_logs(self) -> list[ProgramLog]:
        """The logs of the failing container, that of its last exit first."""
        failing = self._termination[0] or as_string(next(iter(self._statuses), {}).get("name"))
        names = {status.get("name") for status in self._statuses}
        logs = self.logs.get_logs(self.pod)
        own = [log for log in logs if not failing or log.container == failing or log.container not in names]
        # Until a terminated container is restarted, its current log is that of its last run.
        is_terminated = any(dig(status, "state", "terminated") for status in self._statuses[:1])
        if not self._is_restarting:
            own = [log for log in own if not log.exited] or own
        return sorted(own, key=lambda log: log.exited == is_terminated)

    @cached_property
    def _last_errors(self) -> tuple[Line, ...]:
        return quote_messages(next(filter(None, map(self.logs.find_last_errors, self._own_logs)), []))

    def _explain_exit(self) -> Explanation | None:
        if not self._is_restarting:
            return None
        fault = "api-server-exits" if self.pod.name.startswith("kube-apiserver-") else "container-exits"
        if self._last_errors:
            is_final = any(map(self.logs.ends_in_error, self._own_logs))
            caveat = "" if is_final else "the log continues after this error"
            return explain(fault, *self._last_errors, source=LOG, role="cause", caveat=caveat)
        if self._termination[1].get("message"):
            explanation = explain(fault, self._termination_line, source=STATUS, role="cause")
            return refine(explanation, self.catalogue, subject="pod", event="crash")
        if start_error := next(self._find_events("^Failed(?:PostStartHook)?: (?!.*(?:Pull|pull))"), None):
            return self._explain_cause(fault, start_error, EVENT)
        last_messages = next(filter(None, map(self.logs.get_messages, self._own_logs)), [])
        if last_messages and self._is_parting_message(last_messages[-1]):
            return explain(fault, *quote_messages(last_messages[-1:]), self._termination_line, source=LOG)
        return explain(
            "ends-again", self._termination_line, *quote_messages(last_messages[-1:]), source=STATUS
        )

    def _is_parting_message(self, message: Message) -> bool:
        """Return whether a line without a level came at the moment when the program chose to exit with an error."""
        terminated = self._termination[1]
        delay_s = (unix_time(terminated.get("finishedAt")) or math.nan) - message.times[-1]
        is_own_exit = 0 < as_number(terminated.get("exitCode")) < 128
        if not (is_own_exit and abs(delay_s) <= 2):
            return False
        return not (guess_level(message.template.example) or is_stack_frame(message))

    def _explain_readiness(self) -> Explanation | None:
        probe = next(self._find_events(r"^Unhealthy: (?:Readiness|Startup) probe"), None)
        if probe is not None:
            is_misconfigured = _BAD_PROBE_PATTERN.search(probe.text) and not was_ready(self.pod)
            role = "cause" if is_misconfigured else "intermediate"
            return explain("probes-fail", probe, *self._last_errors[:2], source=EVENT, role=role)
        if self._last_errors:
            caveat = "no event shows which probe fails"
            return explain("probes-fail", *self._last_errors, source=LOG, role="intermediate", caveat=caveat)
        return None


def find_seal_label(pod: Record, objects: ObjectIndex) -> str:
    """Return the label with which a Vault pod reports that it is sealed, or an empty string."""
    labels = objects.get_labels(pod)
    return next((label for label in _SEAL_LABELS if labels.get(label) == "true"), "")


def get_restart_age(pod: Record, objects: ObjectIndex) -> float | None:
    """Return the seconds since a container of a pod last exited, if that was within `RESTART_WINDOW_S`."""
    age_s = objects.get(pod, "status", "restartAgeSeconds")
    if age_s is None:
        exits = (
            dig(status, "lastState", "terminated", "finishedAt") for status in iter_container_statuses(pod)
        )
        age_s = min(
            (age for age in map(objects.get_age, filter(None, exits)) if age is not None), default=None
        )
    return as_number(age_s) if age_s is not None and as_number(age_s) < RESTART_WINDOW_S else None
