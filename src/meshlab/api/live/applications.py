"""Match the workloads of a spec to what runs in a cluster snapshot, for status and drift reports.

A "pod set" is the pods of one controller, such as a Deployment.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from meshlab.importers.configs.kubernetes.controllers import PodSet, pod_sets
from meshlab.importers.configs.kubernetes.objects import Index
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.health import replica_counts
from meshlab.model import Topology, Workload

CONTROLLER_KINDS = {"deployment": "Deployment", "statefulset": "StatefulSet", "daemonset": "DaemonSet"}
"""For each controller type, the Kubernetes kind of the object that holds the desired number of pods."""
_IMPORT_SUFFIX = re.compile(r"-(?:\d+|application)$")
"""The suffix that the importer adds to a duplicate name."""


class ApplicationMatcher:
    """The running pod sets, and which of them each workload of the spec describes."""

    def __init__(self, topology: Topology, snapshot: Snapshot) -> None:
        self._snapshot = snapshot
        self.pod_sets = [pod_set for pod_set in pod_sets(Index(snapshot)) if not self._is_deleted(pod_set)]
        self._pod_sets_by_name: dict[str, list[PodSet]] = {}
        for pod_set in self.pod_sets:
            for name in {normalize_name(pod_set.name), normalize_name(f"{pod_set.namespace}-{pod_set.name}")}:
                self._pod_sets_by_name.setdefault(name, []).append(pod_set)
        self.matches: dict[str, PodSet] = {}
        """The pod set of each workload, by workload name.

        Several workloads share a pod set if the pods of one controller have different resource requests.
        """
        workloads = (*topology.workloads, *topology.applications)
        for workload in workloads:
            self._match(workload, self._pod_sets_by_name.get(workload.name, ()))
        matched_ids = {id(pod_set) for pod_set in self.matches.values()}
        for workload in workloads:
            if workload.name not in self.matches:
                # The importer's notes (`gaps`) mark the workloads that it split from one controller.
                is_variant = any(gap.startswith("variants") for gap in workload.gaps)
                candidates = self._pod_sets_by_name.get(_IMPORT_SUFFIX.sub("", workload.name), ())
                self._match(
                    workload,
                    (candidate for candidate in candidates if is_variant or id(candidate) not in matched_ids),
                )

    def _is_deleted(self, pod_set: PodSet) -> bool:
        """Return whether the pods have outlived their controller."""
        has_controller = pod_set.kind in CONTROLLER_KINDS.values()
        if not (has_controller and self._snapshot.covers(pod_set.kind, pod_set.namespace)):
            return False
        return all(pod.get("metadata", "deletionTimestamp") for pod in pod_set.pods) and not pod_set.owner

    def _match(self, workload: Workload, candidates: Iterable[PodSet]) -> None:
        name_matches = list(candidates)
        namespace_matches = [pod_set for pod_set in name_matches if pod_set.namespace == workload.namespace]
        best_matches = [pod_set for pod_set in namespace_matches if pod_set.controller == workload.controller]
        if not get_namespace_scope(workload):
            unique_name_match = name_matches if len(name_matches) == 1 else []
            best_matches = best_matches or namespace_matches or unique_name_match
        if best_matches:
            self.matches[workload.name] = best_matches[0]

    def explain_unobserved(self, workload: Workload) -> str:
        """Return why a workload without a pod set may exist nevertheless; empty if it is known to be missing."""
        scope = get_namespace_scope(workload)
        if not scope and workload.name in self._pod_sets_by_name:
            return "several namespaces have a workload of this name: set `namespace` in the spec"
        return self._snapshot.why_unread("Pod", scope)

    def explain_unknown_count(self, pod_set: PodSet) -> str:
        """Return why the desired number of pods of a pod set is unknown; empty if it is known."""
        if pod_set.owner and pod_set.kind in CONTROLLER_KINDS.values():
            return ""
        if pod_set.kind in CONTROLLER_KINDS.values():
            read_failure = self._snapshot.why_unread(pod_set.kind, pod_set.namespace)
            return read_failure or f"the {pod_set.kind} does not exist"
        return self._snapshot.why_unread("Pod", pod_set.namespace)


def get_namespace_scope(workload: Workload) -> str:
    """Return the workload's namespace; empty for one written by hand, which has neither a namespace nor labels."""
    return "" if workload.namespace == "default" and not workload.labels else workload.namespace


def count_desired_pods(pod_set: PodSet) -> int:
    """Return how many pods the controller wants, or without one how many pods exist."""
    if pod_set.owner is None or pod_set.controller == "job" or pod_set.owner.kind != pod_set.kind:
        return len(pod_set.pods)
    if pod_set.kind == "DaemonSet":
        _ready, desired = replica_counts(pod_set.kind, pod_set.owner.data)
        return max(len(pod_set.pods), desired)
    _ready, desired = replica_counts(pod_set.kind, {"spec": pod_set.spec})
    return desired
