"""Find the failing pods, controllers and claims, including those that their own status shows as healthy."""

import math
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import Any

from meshlab.base.parsing.coercion import as_mappings, as_number, as_string, dig
from meshlab.importers.snapshot import Detail, Record
from meshlab.importers.snapshot.health import replica_counts, unix_time
from meshlab.incident.catalogue.table import Catalogue
from meshlab.incident.detect.capture import (
    STARTUP_GRACE_S,
    StatusCheck,
    is_shutting_down,
    iter_container_statuses,
)
from meshlab.incident.detect.formatting import format_count, summarize_names
from meshlab.incident.graph.interface import EVENT, LOG, STATUS, Failure, Line, explain, refine
from meshlab.incident.graph.logs import LogIndex, ProgramLog, quote_messages
from meshlab.incident.graph.objects import (
    CONTROL_PLANE_PODS,
    ObjectIndex,
    get_event_subject,
    get_namespace,
    quote_event,
)
from meshlab.incident.graph.pods import RESTART_WINDOW_S, PodExplainer, find_seal_label, get_restart_age

MIN_RESTARTS = 2
"""A ready pod with fewer restarts is not in a crash loop, unless it reached its memory limit."""
EXIT_WINDOW_S = 3 * RESTART_WINDOW_S
"""A container that exited earlier than this before capture is not being restarted."""
BOOT_S = 120.0
"""Applications can exit for this long after their node became Ready, until its network is up."""
MAX_BACK_OFF_INTERVAL_S = 60.0
"""The kubelet counts a BackOff Event several times a minute. A lower rate means that the pod recovered in between."""


@dataclass(frozen=True)
class WorkloadFailures:
    """Explains the failing checks of workloads, and finds further failures."""

    objects: ObjectIndex
    logs: LogIndex
    catalogue: Catalogue

    def explain_pod(self, check: StatusCheck) -> Failure:
        pod = check.record
        assert pod is not None
        if check.status == "NodeNotReady":
            explanation = explain("unhealthy", Line(check.proof, "its node is not Ready"), source=STATUS)
        else:
            explanation = PodExplainer(pod, self.objects, self.logs, self.catalogue).explain()
        age_s = self.objects.get_object_age(pod)
        is_probed = explanation.fault.id == "probes-fail" and explanation.role != "cause"
        if is_probed and age_s is not None and age_s < STARTUP_GRACE_S / 5:
            explanation = replace(explanation, caveat="the pod may still be starting")
        # A pod in a crash loop may become ready after every restart, so its Ready condition is recent.
        back_offs = (event for event in self.objects.list_events(pod) if event.get("reason") == "BackOff")
        starts = (
            unix_time(event.get("firstTimestamp") or event.get("eventTime"))
            for event in back_offs
            if self.objects.get_event_age(event) < EXIT_WINDOW_S and not _has_pauses(event)
        )
        since = min(filter(None, (check.since, *starts)), default=None)
        check = replace(check, node=check.node or self.objects.get_node(pod), since=since)
        return Failure("Pod", check, explanation, self.objects.get_workload(pod), self.objects.is_static(pod))

    def explain_controller(self, check: StatusCheck) -> Failure:
        controller = check.record
        assert controller is not None
        line = self._find_rejection(controller)
        if line is None:
            explanation = explain("replicas-unavailable", Line(check.proof, check.status), source=STATUS)
        else:
            explanation = refine(explain("pods-rejected", line, source=EVENT), self.catalogue, subject="pod")
        namespaces = (get_namespace(record) for record in self.objects.get_replica_sets(controller))
        check = replace(check, namespace=check.namespace or next(filter(None, namespaces), ""))
        return Failure(controller.kind, check, explanation, controller)

    def _find_rejection(self, controller: Record) -> Line | None:
        """Return why a controller cannot create its pods, unless it has created one since."""
        condition = controller.condition("ReplicaFailure")
        if condition.get("message"):
            return Line(controller.source, f"{condition.get('reason')}: {condition['message']}")
        replica_sets = self.objects.get_replica_sets(controller)
        events = [
            event for record in (controller, *replica_sets) for event in self.objects.list_events(record)
        ]
        if not replica_sets and controller.kind == "Deployment":
            pattern = re.compile(rf"{re.escape(controller.name)}-\w{{5,10}}")
            events += [
                event
                for event in self.objects.list_records("Event", controller.namespace)
                if event.get("reason") in ("FailedCreate", "SuccessfulCreate")
                if pattern.fullmatch(get_event_subject(event)[1])
            ]
        has_all_pods = (
            len(self.objects.get_pods(controller)) >= replica_counts(controller.kind, controller.data)[1]
        )
        rejections = [event for event in events if event.get("reason") == "FailedCreate"]
        if has_all_pods or not rejections:
            return None
        latest = min(rejections, key=self.objects.get_event_age)
        creations = (event for event in events if event.get("reason") == "SuccessfulCreate")
        if any(self.objects.get_event_age(event) < self.objects.get_event_age(latest) for event in creations):
            return None
        return quote_event(latest)

    def find_restarting_pods(self) -> Iterator[Failure]:
        """Yield the pods that are ready at capture, but only between two restarts."""
        for check in self.objects.capture.checks:
            pod = check.record
            if check.kind == "pod" and check.healthy and pod and self._is_in_crash_loop(pod):
                restarts = format_count(_count_restarts(pod), "restart")
                failure = self.explain_pod(
                    replace(check, kind="container", healthy=False, status=restarts, since=None)
                )
                if not self._has_failing_copy(pod):
                    failure = replace(failure, is_dormant=True).with_caveat(
                        "the pod is ready again since its last restart"
                    )
                yield failure

    def find_sealed_pods(self) -> Iterator[Failure]:
        """Yield the Vault pods that are sealed, although their readiness probe passes."""
        for check in self.objects.capture.checks:
            pod = check.record
            if check.kind == "pod" and check.healthy and pod and find_seal_label(pod, self.objects):
                yield self.explain_pod(
                    replace(check, kind="sealed", healthy=False, status="sealed", since=None)
                )

    def _has_failing_copy(self, pod: Record) -> bool:
        return any(copy.health.state == "down" for copy in self.objects.get_copies(pod))

    def _has_outlasted_last_run(self, pod: Record, restart_age_s: float) -> bool:
        """Return whether every restarted container has now run for clearly longer than before its last exit."""
        for status in iter_container_statuses(pod):
            exit_age_s = self.objects.get_age(dig(status, "lastState", "terminated", "finishedAt")) or 0.0
            is_settled = exit_age_s > RESTART_WINDOW_S + restart_age_s or dig(status, "state", "terminated")
            if is_settled or not status.get("restartCount"):
                continue
            running_s = self.objects.get_age(dig(status, "state", "running", "startedAt")) or 0.0
            last_run_s = _measure_last_run(status)
            if last_run_s is None or min(running_s, restart_age_s) <= 2 * last_run_s + 10:
                return False
        return not self._has_failing_copy(pod)

    def _is_in_crash_loop(self, pod: Record) -> bool:
        restarts = max(map(_count_restarts, self.objects.get_copies(pod)))
        if not restarts or pod.health.state == "finished" or is_shutting_down(pod, self.objects.capture.at):
            return False
        restart_age_s = get_restart_age(pod, self.objects)
        if restart_age_s is None or self._has_outlasted_last_run(pod, restart_age_s):
            return False
        statuses = list(iter_container_statuses(pod))
        if any(dig(status, "lastState", "terminated", "reason") == "OOMKilled" for status in statuses):
            return True
        node = self.objects.find("Node", "", self.objects.get_node(pod))
        ready_s = self.objects.get_age(node.condition("Ready").get("lastTransitionTime")) if node else None
        # While a node boots, its containers exit until the API server and the network are up.
        boot_s = 2 * RESTART_WINDOW_S if pod.namespace == "kube-system" else BOOT_S + restart_age_s
        is_probed = any(
            "failed liveness" in quote_event(event).text for event in self.objects.list_events(pod)
        )
        if ready_s is not None and ready_s < boot_s and (self.objects.is_static(pod) or not is_probed):
            return False
        runs_s = [run_s for run_s in map(_measure_last_run, statuses) if run_s is not None]
        mean_run_s = (self.objects.get_object_age(pod) or math.inf) / restarts
        is_system_pod = self.objects.is_static(pod) and ready_s is None
        return (
            restarts >= MIN_RESTARTS
            and min(runs_s, default=mean_run_s) < RESTART_WINDOW_S
            and not is_system_pod
        )

    def find_exited_containers(self) -> Iterator[Failure]:
        """Yield the containers that only their logs show: exited with an error, and without a running successor.

        A support bundle has no pod list while the API server is down.
        """
        running = {(log.machine, log.namespace, log.container) for log in self.logs.logs if not log.exited}
        for log in self.logs.logs:
            if not (log.exited and log.machine) or (log.machine, log.namespace, log.container) in running:
                continue
            has_status = log.owner is not None and self.objects.snapshot.health(log.owner).state != "unknown"
            age_s = self.objects.capture.at - self.logs.get_end_time(log)
            if not has_status and not age_s > EXIT_WINDOW_S and self.logs.ends_in_error(log):
                yield self._explain_exited_container(log)

    def _explain_exited_container(self, log: ProgramLog) -> Failure:
        lines = quote_messages(self.logs.find_last_errors(log))
        is_static = log.container.startswith(CONTROL_PLANE_PODS)
        name = f"{log.container}-{log.machine}" if log.container in CONTROL_PLANE_PODS else log.container
        fault = "api-server-exits" if name.startswith("kube-apiserver-") else "container-exits"
        check = StatusCheck(
            "container", name, log.machine, False, "exited", None, lines[0].place, log.namespace
        )
        return Failure("Pod", check, explain(fault, *lines, source=LOG, role="cause"), is_static=is_static)

    def find_unbound_claims(self, pods: list[Failure]) -> Iterator[Failure]:
        """Yield the claims that are lost, or that failing pods wait for."""
        users: dict[Record, list[Failure]] = {}
        for failure in pods:
            for claim in list_claims(failure, self.objects):
                users.setdefault(claim, []).append(failure)
        for claim in self.objects.snapshot.get_records("PersistentVolumeClaim"):
            phase = claim.health.reason
            events = self.objects.list_events(claim) if phase in ("Pending", "Lost") else []
            problems = [event for event in events if event.get("reason") != "WaitForFirstConsumer"]
            problems.sort(key=lambda event: event.get("type") != "Warning")
            waiting = users.get(claim, [])
            is_blamed = any("unbound" in failure.explanation.lines[0].text for failure in waiting)
            if phase != "Lost" and not (phase == "Pending" and waiting and (problems or is_blamed)):
                continue
            workloads = sorted({(failure.workload or claim).name for failure in waiting})
            explanation = explain(
                "claim-unbound",
                quote_event(problems[0]) if problems else Line(claim.source, phase),
                source=EVENT if problems else STATUS,
                role="cause" if problems else "intermediate",
                detail=f"needed by {summarize_names(workloads, 3)}" if workloads else "",
            )
            since = min(filter(None, (failure.check.since for failure in waiting)), default=None)
            check = replace(build_check("claim", claim, phase), since=since)
            yield Failure("PersistentVolumeClaim", check, explanation, claim)

    def find_idle_schedulers(self, pods: list[Failure]) -> Iterator[Failure]:
        """Yield each scheduler that has neither assigned a pod nor reported why it cannot."""
        ignored: dict[str, Failure] = {}
        for failure in pods:
            if failure.record and is_ignored_by_scheduler(failure.record, self.objects):
                ignored.setdefault(get_scheduler(failure.record), failure)
        nodes = self.objects.snapshot.get_records("Node")
        control_plane = [node.name for node in nodes if self.objects.is_control_plane(node)]
        for scheduler, pod in ignored.items():
            is_default = scheduler == "kube-scheduler" and control_plane
            name = f"{scheduler} on {summarize_names(control_plane, 3)}" if is_default else scheduler
            line = Line(
                pod.check.proof, f"{pod.label} has no node, no PodScheduled condition and no scheduling event"
            )
            node = control_plane[0] if is_default and len(control_plane) == 1 else ""
            check = StatusCheck("scheduler", name, node, False, "idle", pod.check.since, pod.check.proof)
            yield Failure("", check, explain("scheduler-down", line, source="the status of a pod"))


def build_check(kind: str, record: Record, status: str) -> StatusCheck:
    """Return a failing check of an object that `capture_state` does not check."""
    return StatusCheck(
        kind, record.name, "", False, status, None, record.source, get_namespace(record), record
    )


def get_scheduler(pod: Record) -> str:
    name = as_string(pod.get("spec", "schedulerName"))
    return "kube-scheduler" if name in ("", "default-scheduler") else name


def is_ignored_by_scheduler(pod: Record, objects: ObjectIndex) -> bool:
    """Return whether a pod's own record shows that no scheduler has looked at it."""
    if pod.detail < Detail.DESCRIBED or pod.health.reason != "Pending" or objects.get_node(pod):
        return False
    if pod.condition("PodScheduled") or objects.list_events(pod):
        return False
    age_s = objects.get_object_age(pod)
    return age_s is None or age_s >= 10


def list_claims(failure: Failure, objects: ObjectIndex) -> list[Record]:
    """Return the claims of a failing pod. If only its table row is known, any unbound claim may be one of them."""
    pod = failure.record
    if pod is None:
        return []
    if pod.detail < Detail.DESCRIBED and "unbound" in failure.explanation.lines[0].text:
        claims = objects.list_records("PersistentVolumeClaim", pod.namespace)
        return [claim for claim in claims if claim.health.reason == "Pending"]
    names = (
        dig(volume, "persistentVolumeClaim", "claimName")
        for volume in as_mappings(pod.get("spec", "volumes"))
    )
    records = (
        objects.find("PersistentVolumeClaim", pod.namespace, as_string(name)) for name in names if name
    )
    return [record for record in records if record]


def _count_restarts(pod: Record) -> int:
    return int(
        max((as_number(status.get("restartCount")) for status in iter_container_statuses(pod)), default=0)
    )


def _measure_last_run(status: dict[str, Any]) -> float | None:
    """Return the seconds for which a container ran before its last exit."""
    started = unix_time(dig(status, "lastState", "terminated", "startedAt"))
    finished = unix_time(dig(status, "lastState", "terminated", "finishedAt"))
    return finished - started if started and finished else None


def _has_pauses(event: Record) -> bool:
    first = unix_time(event.get("firstTimestamp"))
    last = unix_time(event.get("lastTimestamp"))
    return bool(first and last and last - first > MAX_BACK_OFF_INTERVAL_S * as_number(event.get("count")))
