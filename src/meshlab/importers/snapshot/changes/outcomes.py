"""Evaluate how a revision or change turned out, from the pods and Events of its workload.

A revision is the `Record` of a ReplicaSet or ControllerRevision. Times are Unix seconds, and 0 if unknown.
"""

import math
from collections import defaultdict
from functools import cached_property
from typing import Any, NamedTuple

from meshlab.base.parsing.coercion import as_mappings, as_number, as_string, dig
from meshlab.importers.snapshot.health import unix_time
from meshlab.importers.snapshot.records import Key, Record
from meshlab.importers.snapshot.snapshot import Snapshot

MIN_PROBE_FAILURES = 3
"""The default `failureThreshold`. Fewer failures are usual while a container starts or stops."""
SYNC_S = 15.0
"""The estimated time in which the kubelet repeats a warning or updates a condition."""
THROTTLED_COUNT, THROTTLED_S = 20, 330.0
"""After 25 Events about one object, client-go sends one in five minutes."""
_PROGRESS_REASONS = ("SuccessfulCreate", "Scheduled", "Started")


class _EventSeries(NamedTuple):
    """An Event that occurred `repeats` times between the times `first` and `last`."""

    reason: str
    first: float
    last: float
    repeats: int

    @property
    def is_failure(self) -> bool:
        if self.reason == "Unhealthy":
            return self.repeats >= MIN_PROBE_FAILURES
        return self.reason.startswith(("Failed", "BackOff", "Evicted", "ErrImage", "InspectFailed"))

    def repeats_until(self, time: float) -> bool:
        """Return whether the Event was still recurring at a time, given its usual interval."""
        if self.repeats < 2:
            return False
        interval_s = (self.last - self.first) / (self.repeats - 1)
        pause_s = THROTTLED_S if self.repeats >= THROTTLED_COUNT else max(SYNC_S, 2 * interval_s)
        return time - self.last <= min(pause_s, THROTTLED_S)


def get_creation(record: Record) -> float:
    """Return the Unix time at which an object was created, or 0."""
    return unix_time(record.get("metadata", "creationTimestamp")) or 0.0


def get_event_time(event: Record, captured_at: float) -> float:
    """Return the Unix time of an Event's last occurrence, or 0."""
    if (age_s := event.get("metadata", "ageSeconds")) is not None and math.isfinite(captured_at):
        return captured_at - as_number(age_s)
    return unix_time(event.event_timestamp) or 0.0


class Outcomes:
    """What a snapshot shows about the pods of each revision, including pods that have been deleted."""

    def __init__(self, snapshot: Snapshot, captured_at: float = math.nan) -> None:
        self.snapshot = snapshot
        self._captured_at = captured_at

    def is_serving(self, revision: Record) -> bool:
        """Return whether a revision has a Ready pod that is not just between two crashes."""
        pods = self._list_pods(revision)
        if not pods:
            return bool(revision.status.get("readyReplicas"))
        return any(pod.health.state == "up" and not self._is_between_crashes(pod) for pod in pods)

    def has_failed(self, revision: Record, start: float, end: float) -> bool:
        """Return whether a revision fails now, or was failing when another replaced it at `end`."""
        if self.is_serving(revision):
            return False
        if any(pod.health.state in ("up", "down") for pod in self._list_pods(revision)):
            return True
        events = [event for event in self._list_events(revision) if start <= event.last and event.first < end]
        earlier = [event for event in events if event.last < end]
        last_progress = max(
            (event.last for event in earlier if event.reason in _PROGRESS_REASONS), default=0.0
        )
        # A later pod that had the time to fail, and did not, clears its predecessors.
        placements = (event.last for event in earlier if event.reason == "Scheduled")
        last_placement = max((time for time in placements if end - time > SYNC_S), default=0.0)
        for event in events:
            if not event.is_failure or event.last < last_placement:
                continue
            if event.repeats_until(end):
                return True
            # No Event reports that a probe passes again, so a probe failure counts only while it recurs.
            if event.reason != "Unhealthy" and event.last > last_progress:
                return True
        return False

    def measure_quiet_period(self, revision: Record, start: float, onset: float) -> float:
        """Return the longest time from `start` to `onset`, in seconds, with all pods Ready and without warnings."""
        pods = self._list_pods(revision)
        failures = [
            event for event in self._list_events(revision) if event.is_failure and event.last >= start
        ]
        for pod in pods:
            for status in as_mappings(pod.status.get("containerStatuses")):
                exited = unix_time(dig(status, "lastState", "terminated", "finishedAt")) or 0.0
                if exited >= start:
                    is_dated = any(event.reason == "BackOff" for event in failures)
                    first = exited if is_dated else _estimate_first_exit(status, exited)
                    failures.append(_EventSeries("BackOff", first, last=exited, repeats=1))
        ready = max(map(_estimate_ready_time, pods), default=math.inf)
        workload = self.snapshot.find(*revision.owners[0])
        progressing = workload.condition("Progressing") if workload else {}
        completed = unix_time(progressing.get("lastUpdateTime")) or 0.0
        if progressing.get("reason") == "NewReplicaSetAvailable" and completed >= start:
            ready = completed
        quiet_since, longest_s = max(ready, start), 0.0
        for event in sorted(failures, key=lambda event: event.first):
            longest_s = max(longest_s, min(event.first, onset) - quiet_since)
            quiet_since = max(quiet_since, event.last)
        return max(longest_s, onset - quiet_since)

    def _is_between_crashes(self, pod: Record) -> bool:
        for status in as_mappings(pod.status.get("containerStatuses")):
            started = unix_time(dig(status, "state", "running", "startedAt")) or 0.0
            if status.get("restartCount") and self._captured_at - started < 2 * SYNC_S:
                return True
        return False

    def _list_pods(self, revision: Record) -> list[Record]:
        if revision.kind == "ReplicaSet":
            return self._pods_by_owner.get(revision.key, [])
        # A StatefulSet labels its pods with the revision's name, and a DaemonSet with its hash.
        _, _, revision_hash = revision.name.rpartition("-")
        hashes = (revision.name, revision_hash)
        pods = self._pods_by_owner.get(revision.owner, [])
        return [pod for pod in pods if pod.labels.get("controller-revision-hash") in hashes]

    def _list_events(self, revision: Record) -> list[_EventSeries]:
        """The ControllerRevisions of a workload share their Events, because their pods have the same names."""
        _, namespace, name = revision.key if revision.kind == "ReplicaSet" else revision.owners[0]
        return self._events_by_owner.get((namespace, name), [])

    @cached_property
    def _pods_by_owner(self) -> dict[Key | None, list[Record]]:
        pods = defaultdict(list)
        for pod in self.snapshot.get_records("Pod"):
            if not pod.get("metadata", "deletionTimestamp"):
                pods[pod.owner].append(pod)
        return pods

    @cached_property
    def _events_by_owner(self) -> dict[tuple[str, str], list[_EventSeries]]:
        events = defaultdict(list)
        for event in self.snapshot.get_records("Event"):
            subject = event.event_subject
            name = as_string(subject.get("name"))
            if subject.get("kind") == "Pod":
                pod = self.snapshot.find("Pod", event.namespace, name)
                if pod and pod.owner:
                    _, _, name = pod.owner
                else:  # A pod's name is that of its owner with a suffix.
                    name, _, _ = name.rpartition("-")
            elif subject.get("kind") not in ("ReplicaSet", "StatefulSet", "DaemonSet"):
                continue
            last = get_event_time(event, self._captured_at)
            first = unix_time(event.get("firstTimestamp") or event.get("eventTime")) or last
            repeats = int(as_number(event.get("count") or event.get("series", "count")))
            events[event.namespace, name].append(
                _EventSeries(as_string(event.get("reason")), first, last, repeats)
            )
        return events


def _estimate_first_exit(status: dict[str, Any], last_exit: float) -> float:
    """Assume that each run was as long as the last. The kubelet's back-off doubles from 10 s up to five minutes."""
    run_s = last_exit - (unix_time(dig(status, "lastState", "terminated", "startedAt")) or 0.0)
    earlier_exits = int(as_number(status.get("restartCount")))
    if dig(status, "state", "running"):  # The last exit has already been counted as a restart.
        earlier_exits -= 1
    doublings = min(earlier_exits, 5)
    back_off_s = 10 * (math.pow(2, doublings) - 1) + 300 * (earlier_exits - doublings)
    return last_exit - back_off_s - earlier_exits * (run_s + SYNC_S)


def _estimate_ready_time(pod: Record) -> float:
    """Return when a pod became Ready; infinity if it never did. For one that no longer is, return its start."""
    changed = unix_time(pod.condition("Ready").get("lastTransitionTime"))
    if changed is None:
        return math.inf
    if pod.health.state == "up":
        return changed
    started = unix_time(pod.condition("Initialized").get("lastTransitionTime")) or get_creation(pod)
    return started if changed - started > SYNC_S else math.inf
