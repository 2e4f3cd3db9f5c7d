"""The state of every component of a spec according to a snapshot."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from functools import cached_property

from meshlab.api.live.applications import desired_pods
from meshlab.api.live.capture.cluster import used_systems
from meshlab.api.live.capture.kubernetes import LEASES
from meshlab.api.live.coverage import coverage_notes
from meshlab.api.live.groups import group_state
from meshlab.api.live.inventory import APP_LABEL, Inventory
from meshlab.api.live.readings import UNKNOWN, Reading, joined, machine_state
from meshlab.importers.configs.kubernetes.controllers import PodSet
from meshlab.model import Topology
from meshlab.model.components import Service, Workload
from meshlab.model.parsing.coercion import number, text
from meshlab.model.snapshot import Record, Snapshot
from meshlab.model.snapshot.health import unix_time

TIMEOUT_S = 15.0
STATUS_KINDS = (
    "Node",
    "Pod",
    "Lease",
    "Deployment",
    "StatefulSet",
    "DaemonSet",
    "ReplicaSet",
    "ReplicationController",
)
"""The Kubernetes kinds that an assessment uses."""
CLOCK_SKEW_S = 60.0
"""How far this computer's clock may be ahead before a renewed Lease looks expired."""


class Assessment:
    """The state of every component that can be observed. Sites, zones and links cannot."""

    def __init__(self, topology: Topology, snapshot: Snapshot) -> None:
        self._snapshot = snapshot
        self.inventory = Inventory(topology, snapshot)
        self.notes = coverage_notes(snapshot, STATUS_KINDS, used_systems(topology) | self.inventory.contacted)
        self.machines = {m.name: machine_state(self.inventory, m) for m in topology.machines}
        self.groups = {g.name: group_state(self.inventory, g, self.machines) for g in topology.raft_groups}
        self.applications = {
            application.name: self._application(application) for application in topology.applications
        }
        self.readings = {
            **self.machines,
            **{name: group.reading for name, group in self.groups.items()},
            **{service.name: self._service(service) for service in topology.services},
            **{workload.name: self._workload(workload) for workload in topology.workloads},
            **self.applications,
        }

    @cached_property
    def other_applications(self) -> dict[str, Reading]:
        """The running applications that the spec does not list, by ``namespace/name``."""
        readings = {}
        for group in self.inventory.extra_applications():
            name = f"{group.namespace}/{group.name}"
            if name in readings:
                name += f" ({group.kind})"
            readings[name] = self._pod_set(group, desired_pods(group))
        return readings

    @property
    def all_readings(self) -> dict[str, Reading]:
        """The rows of a status report: the spec's components, then the other running applications."""
        return self.readings | self.other_applications

    def _service(self, service: Service) -> Reading:
        if service.role == "api":
            return self._api(service)
        if service.role == "controller":
            return self._controller(service)
        if service.role == "mesh":
            return self._mesh()
        if reason := self.inventory.why_unread("OmniMachine"):
            return Reading(UNKNOWN, "omni", reason)
        return Reading("up", "omni", "the Omni API responds")

    def _api(self, service: Service) -> Reading:
        servers = self._snapshot.of("ApiServer")
        if servers and servers[0].health.state == "down":
            return Reading("down", "kubernetes", servers[0].health.reason)
        if not servers and not self._snapshot.covers("Node"):
            return Reading(UNKNOWN, "kubernetes", self.inventory.why_unread("ApiServer"))
        members = {name: reading for name, reading in self.machines.items() if name in service.members}
        lost = [f"{name} {reading.state}" for name, reading in members.items() if reading.failed]
        unobserved = [f"{name} not observed" for name, reading in members.items() if reading.state == UNKNOWN]
        if lost:
            state = "degraded"
        else:
            state = UNKNOWN if unobserved else "up"
        return Reading(state, "kubernetes", joined(["the API responds", *lost, *unobserved]))

    def _controller(self, service: Service) -> Reading:
        lease = self._snapshot.find("Lease", "kube-system", LEASES.get(service.name, ""))
        renewed_at = unix_time(lease.get("spec", "renewTime")) if lease else None
        if lease is None or renewed_at is None:
            reason = self.inventory.why_unread("Lease", "kube-system")
            return Reading(UNKNOWN, "kubernetes", reason or "no leader election Lease found")
        read_at = next((read.at for read in self._snapshot.reads if read.kind == "Lease"), None)
        if read_at is None:
            return Reading(UNKNOWN, "kubernetes", "the source does not say when the Lease was read")
        age_s = read_at - renewed_at
        holder = text(lease.get("spec", "holderIdentity")).partition("_")[0]
        if not holder or age_s > number(lease.get("spec", "leaseDurationSeconds")) + CLOCK_SKEW_S:
            return Reading("no-leader", "kubernetes", f"Lease last renewed {age_s:.0f} s ago")
        return Reading("up", "kubernetes", f"leader {self.inventory.machine_at(holder) or holder}")

    def _mesh(self) -> Reading:
        peers = [peer.health.state for peer in self._snapshot.of("KubeSpanPeer")]
        failure = self.inventory.first_failure("TalosMachine", "KubeSpanPeer")
        if not set(peers) - {UNKNOWN}:
            return Reading(UNKNOWN, "talos", failure or "no machine reports KubeSpan peers")
        up = peers.count("up")
        detail = f"{up} of {len(peers)} KubeSpan peer connections up"
        if up < len(peers):
            return Reading("degraded" if up else "down", "talos", detail)
        return Reading(UNKNOWN if failure else "up", "talos", joined([detail, failure]))

    def pod_state(self, pod: Record) -> tuple[str, str]:
        """Return the state of a pod and its reason. A pod stays Ready for a while after its machine has failed."""
        host = self.inventory.host_of(pod)
        if host and self.machines[host].failed:
            return "down", f"{host} is {self.machines[host].state}"
        if pod.get("metadata", "deletionTimestamp"):
            return "down", "Terminating"
        health = self._snapshot.health(pod)
        if health.state == "up" and not self._snapshot.find("Node", "", pod.node):
            return UNKNOWN, "the pod's Node was not read"
        return health.state, health.reason

    def _workload(self, workload: Workload) -> Reading:
        pods = self.inventory.pods(workload)
        if not pods:
            unlabelled = f"no pod has the label {APP_LABEL}={workload.role} or a known {workload.role} image"
            return Reading(UNKNOWN, "kubernetes", self.inventory.why_unread("Pod") or unlabelled)
        return self._replicas(pods, workload.replicas)

    def _application(self, application: Workload) -> Reading:
        group = self.inventory.applications.matches.get(application.name)
        if group is None:
            if reason := self.inventory.applications.why_unobserved(application):
                return Reading(UNKNOWN, "kubernetes", reason)
            if application.controller == "job":
                return Reading(UNKNOWN, "kubernetes", "the job is not running now")
            return Reading("down", "kubernetes", "not found in the cluster")
        desired = desired_pods(group)
        if group.controller != "daemonset" and (group.owner is None or not desired):
            desired = max(desired, application.replicas)
        return self._pod_set(group, desired, application.min_ready)

    def _pod_set(self, group: PodSet, desired: int, min_ready: int = 1) -> Reading:
        if reason := self.inventory.why_unread("Pod", group.namespace):
            return Reading(UNKNOWN, "kubernetes", reason)
        reading = self._replicas(group.pods, desired, min_ready)
        if reading.state == "up" and (reason := self.inventory.applications.why_count_unknown(group)):
            return Reading(UNKNOWN, "kubernetes", joined([reading.detail, reason]))
        return reading

    def _replicas(self, pods: Sequence[Record], desired: int, min_ready: int = 1) -> Reading:
        states = [self.pod_state(pod) for pod in pods]
        counts = Counter(state for state, _ in states)
        at_best = counts["up"] + counts[UNKNOWN]
        if counts["up"] >= desired:
            state = "up"
        elif at_best >= desired:
            state = UNKNOWN
        else:
            state = "degraded" if at_best >= max(1, min_ready) else "down"
        reasons = sorted({reason for pod_state, reason in states if pod_state != "up"})
        return Reading(state, "kubernetes", joined([f"{counts['up']} of {desired} pods Ready", *reasons[:3]]))
