"""Find the failures among pods that will not run again: failed Jobs and repeated evictions.

Such pods stay in the API for months, so they count only if they are recent and nothing has succeeded since.
"""

import math
import re
from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from meshlab.base.parsing.coercion import as_string
from meshlab.importers.snapshot import Record
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.bursts import group_by
from meshlab.incident.detect.formatting import format_count
from meshlab.incident.graph.interface import EVENT, STATUS, Failure, Line, explain
from meshlab.incident.graph.objects import ObjectIndex, get_event_subject, guess_workload_name, quote_event
from meshlab.incident.graph.pods import RESTART_WINDOW_S
from meshlab.incident.graph.workloads import EXIT_WINDOW_S, WorkloadFailures, build_check

RECENT_JOB_S = 6 * 3600.0
EVICTION_WINDOW_S = 3600.0
OWN_LIMIT_PATTERN = re.compile(r"exceeds the (?:total )?limit|exceeded its local")
"""The kubelet's words for an eviction that needs no pressure on the node."""
_SCHEDULED_JOB_PATTERN = re.compile(r"(.+)-\d{8,10}")
"""A CronJob appends the scheduled time to its name."""


class _Run(NamedTuple):
    """A Job and its pods, the latest first. The evidence may lack either."""

    namespace: str
    name: str
    job: Record | None
    pods: list[Record]

    @property
    def record(self) -> Record:
        return self.job or self.pods[0]

    @property
    def cron_job(self) -> str:
        if self.job and self.job.owner and self.job.owner[0] == "CronJob":
            return self.job.owner[2]
        scheduled = _SCHEDULED_JOB_PATTERN.fullmatch(self.name)
        return scheduled[1] if scheduled else ""

    @property
    def has_failed(self) -> bool | None:
        """None while it is running."""
        if self.job and self.job.health.state == "finished":
            return str(self.job.condition("Failed").get("status")) == "True"
        phases = {as_string(pod.status.get("phase")) for pod in self.pods}
        if phases == {"Failed"} and self.pods[0].health.reason in ("Failed", "Error", "DeadlineExceeded"):
            return True
        return False if "Succeeded" in phases else None


def find_failed_jobs(workloads: WorkloadFailures) -> Iterator[Failure]:
    """Yield the Jobs that failed recently or are the latest run of a CronJob, each with its last failed pod."""
    objects = workloads.objects
    finished = (run for run in _list_runs(objects) if run.has_failed is not None)
    for runs in group_by(finished, lambda run: (run.namespace, run.cron_job or run.name)).values():
        run = max(runs, key=lambda run: (-_get_end_age(run.record, objects), run.name))
        age_s = _get_end_age(run.record, objects)
        if run.has_failed and _is_current(run, age_s, objects):
            for failure in _explain_run(run, workloads):
                yield replace(failure, is_dormant=age_s > EXIT_WINDOW_S)


def _list_runs(objects: ObjectIndex) -> Iterator[_Run]:
    pods_by_job: dict[tuple[str, str], list[Record]] = {
        (job.namespace, job.name): [] for job in objects.snapshot.get_records("Job")
    }
    for pod in objects.snapshot.get_records("Pod"):
        if pod.owner and pod.owner[0] == "Job":
            pods_by_job.setdefault((pod.namespace, pod.owner[2]), []).append(pod)
        elif not pod.owner and not objects.get_controller(pod):
            # A table row has no owner references.
            name = pod.name if guess_workload_name(pod.name) == pod.name else _strip_suffix(pod.name)
            pods_by_job.setdefault((pod.namespace, name), []).append(pod)
    for (namespace, name), pods in pods_by_job.items():
        pods.sort(key=lambda pod: _get_end_age(pod, objects))
        yield _Run(namespace, name, objects.find("Job", namespace, name), pods)


def _is_current(run: _Run, age_s: float, objects: ObjectIndex) -> bool:
    if run.record.get("metadata", "deletionTimestamp"):
        return False
    cron_job = objects.find("CronJob", run.namespace, run.cron_job)
    if cron_job is None or cron_job.get("spec", "suspend"):
        return age_s < RECENT_JOB_S
    # Successful Jobs may have been deleted.
    success_age_s = objects.get_age(cron_job.status.get("lastSuccessfulTime"))
    return success_age_s is None or success_age_s > age_s


def _explain_run(run: _Run, workloads: WorkloadFailures) -> Iterator[Failure]:
    since = run.record.health.since
    job_lines: tuple[Line, ...] = ()
    if run.job and run.job.health.state == "finished":
        health = run.job.health
        job_lines = (Line(run.job.source, ": ".join(filter(None, (health.reason, health.message)))),)
        check = replace(build_check("job", run.job, health.reason), since=since)
        yield Failure("Job", check, explain("job-failed", *job_lines, source=STATUS), run.job)
    if pod := next((pod for pod in run.pods if pod.status.get("phase") == "Failed"), None):
        failure = workloads.explain_pod(replace(build_check("run", pod, pod.health.reason), since=since))
        explanation = failure.explanation
        if explanation.fault.id in ("container-exits", "ends-again", "pod-not-ready", "probes-fail"):
            explanation = replace(
                explanation,
                fault=FAULTS["job-failed"],
                lines=(*explanation.lines, *job_lines),
                detail=f"Job {run.name} has not completed" if run.job or pod.owner else "",
            )
        yield replace(failure, explanation=explanation, workload=run.job or pod)


class _Eviction(NamedTuple):
    """`record` is the evicted pod, or its Event if the pod is gone."""

    record: Record
    pod_name: str
    age_s: float
    line: Line


def find_repeated_evictions(objects: ObjectIndex) -> Iterator[Failure]:
    """Yield the workloads whose current revision keeps being evicted."""
    recent = (eviction for eviction in _list_evictions(objects) if eviction.age_s < EVICTION_WINDOW_S)
    by_owner = group_by(recent, lambda one: (one.record.namespace, _strip_suffix(one.pod_name)))
    for (namespace, owner), evictions in by_owner.items():
        latest = min(evictions, key=lambda eviction: eviction.age_s)
        first_age_s = max(eviction.age_s for eviction in evictions)
        # One eviction is enough if the pod exceeded its own limit, which its replacement has too.
        if len(evictions) == 1 and not OWN_LIMIT_PATTERN.search(latest.line.text):
            continue
        interval_s = (first_age_s - latest.age_s) / max(len(evictions) - 1, 1)
        if latest.age_s > max(3 * interval_s, RESTART_WINDOW_S):
            continue
        name = guess_workload_name(latest.pod_name)
        controller = objects.find_controller_named(namespace, name)
        revision = objects.find("ReplicaSet", namespace, owner) or controller
        is_deleted = controller is None and objects.snapshot.covers("Deployment", namespace)
        if is_deleted or (revision and revision.get("spec", "replicas") == 0):
            continue
        status = format_count(len(evictions), "eviction")
        since = objects.capture.at - first_age_s
        check = replace(
            build_check("eviction", controller or latest.record, status),
            name=name,
            node=latest.record.node,
            since=since if math.isfinite(since) else None,
        )
        role = "intermediate" if latest.line.text == "Evicted" else "cause"
        explanation = explain("evicted-repeatedly", latest.line, source=EVENT, role=role, detail=status)
        yield Failure(controller.kind if controller else "workload", check, explanation, controller)


def _list_evictions(objects: ObjectIndex) -> list[_Eviction]:
    """Return one eviction per pod. The UID tells the successive pods of a StatefulSet apart."""
    evictions = {}
    for event in objects.snapshot.get_records("Event"):
        if event.get("reason") == "Evicted" and event.get("type") == "Warning":
            name = get_event_subject(event)[1]
            record = objects.find("Pod", event.namespace, name) or event
            key = event.namespace, name, event.get("involvedObject", "uid")
            evictions[key] = _Eviction(record, name, objects.get_event_age(event), quote_event(event))
    reported = {eviction.record for eviction in evictions.values()}
    for pod in objects.snapshot.get_records("Pod"):
        if pod.health.reason == "Evicted" and pod not in reported:
            line = Line(pod.source, f"Evicted: {as_string(pod.status.get('message'))}".strip(": "))
            evictions[pod.namespace, pod.name, None] = _Eviction(
                pod, pod.name, _get_end_age(pod, objects), line
            )
    return list(evictions.values())


def _strip_suffix(pod_name: str) -> str:
    return pod_name.rpartition("-")[0] or pod_name


def _get_end_age(record: Record, objects: ObjectIndex) -> float:
    """Return the seconds since a pod or Job finished, else since it started; zero if both are unknown."""
    if record.health.since is not None and math.isfinite(objects.capture.at):
        return objects.capture.at - record.health.since
    return objects.get_object_age(record) or objects.get_age(record.status.get("startTime")) or 0.0
