"""Derive the health of each component of a spec from a snapshot of the running cluster.

Status reports, drift reports and simulations all start from this assessment. A "reading" is one component's
state, with the system that reported it and an explanation.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from functools import cached_property
from typing import NamedTuple

from meshlab.api.live.applications import count_desired_pods
from meshlab.api.live.capture.cluster import find_used_systems
from meshlab.api.live.capture.kubernetes import LEASES
from meshlab.api.live.coverage import describe_coverage_gaps
from meshlab.api.live.groups import assess_group
from meshlab.api.live.inventory import APP_LABEL, Inventory
from meshlab.api.live.readings import UNKNOWN, HealthReading, assess_machine, is_unresponsive, join_distinct
from meshlab.base.parsing.coercion import as_number, as_string
from meshlab.importers.configs.kubernetes.controllers import PodSet
from meshlab.importers.snapshot import Record, Snapshot
from meshlab.importers.snapshot.health import unix_time
from meshlab.model import Topology
from meshlab.model.components import Service, Workload
from meshlab.model.platform.profiles import UNKNOWN_STATEFUL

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


class PodHealth(NamedTuple):
    """The state of a pod, and the reason for it."""

    state: str
    reason: str


class Assessment:
    """The state of every component that can be observed. Sites, zones and links cannot."""

    def __init__(self, topology: Topology, snapshot: Snapshot) -> None:
        self._snapshot = snapshot
        self.inventory = Inventory(topology, snapshot)
        self.notes = describe_coverage_gaps(
            snapshot, STATUS_KINDS, find_used_systems(topology) | self.inventory.contacted_systems
        )
        self.machines = {
            machine.name: assess_machine(self.inventory, machine) for machine in topology.machines
        }
        self.groups = {
            raft_group.name: assess_group(self.inventory, raft_group, self.machines)
            for raft_group in topology.raft_groups
        }
        self.applications = {
            application.name: self._assess_application(application) for application in topology.applications
        }
        self.readings = dict(self.machines)
        self.readings |= {name: group_state.reading for name, group_state in self.groups.items()}
        self.readings |= {service.name: self._assess_service(service) for service in topology.services}
        self.readings |= {workload.name: self._assess_workload(workload) for workload in topology.workloads}
        self.readings |= self.applications

    @cached_property
    def other_applications(self) -> dict[str, HealthReading]:
        """The running applications that the spec does not list, by ``namespace/name``."""
        readings = {}
        for pod_set in self.inventory.find_extra_applications():
            name = f"{pod_set.namespace}/{pod_set.name}"
            if name in readings:
                name += f" ({pod_set.kind})"
            readings[name] = self._assess_pod_set(pod_set, count_desired_pods(pod_set))
        return readings

    @property
    def all_readings(self) -> dict[str, HealthReading]:
        """The rows of a status report: the spec's components, then the other running applications."""
        return self.readings | self.other_applications

    def _assess_service(self, service: Service) -> HealthReading:
        if service.role == "api":
            return self._assess_api(service)
        if service.role == "controller":
            return self._assess_controller(service)
        if service.role == "mesh":
            return self._assess_mesh()
        if reason := self.inventory.explain_unread("OmniMachine"):
            return HealthReading(UNKNOWN, "omni", reason)
        return HealthReading("up", "omni", "the Omni API responds")

    def _assess_api(self, service: Service) -> HealthReading:
        servers = self._snapshot.get_records("ApiServer")
        if servers and servers[0].health.state == "down":
            return HealthReading("down", "kubernetes", servers[0].health.reason)
        if not servers and not self._snapshot.covers("Node"):
            return HealthReading(UNKNOWN, "kubernetes", self.inventory.explain_unread("ApiServer"))
        members = {name: reading for name, reading in self.machines.items() if name in service.members}
        failed_members = [f"{name} {reading.state}" for name, reading in members.items() if reading.failed]
        unobserved_members = [
            f"{name} not observed" for name, reading in members.items() if reading.state == UNKNOWN
        ]
        if failed_members:
            state = "degraded"
        else:
            state = UNKNOWN if unobserved_members else "up"
        return HealthReading(
            state, "kubernetes", join_distinct(["the API responds", *failed_members, *unobserved_members])
        )

    def _assess_controller(self, service: Service) -> HealthReading:
        # A controller is healthy while its leader keeps renewing the Lease, whose holder is "HOSTNAME_UUID".
        lease = self._snapshot.find("Lease", "kube-system", LEASES.get(service.name, ""))
        renewed_at = unix_time(lease.get("spec", "renewTime")) if lease else None
        if lease is None or renewed_at is None:
            reason = self.inventory.explain_unread("Lease", "kube-system")
            return HealthReading(UNKNOWN, "kubernetes", reason or "no leader election Lease found")
        read_at = next((read.at for read in self._snapshot.reads if read.kind == "Lease"), None)
        if read_at is None:
            return HealthReading(UNKNOWN, "kubernetes", "the source does not say when the Lease was read")
        age_s = read_at - renewed_at
        holder = as_string(lease.get("spec", "holderIdentity")).partition("_")[0]
        if not holder or age_s > as_number(lease.get("spec", "leaseDurationSeconds")) + CLOCK_SKEW_S:
            return HealthReading("no-leader", "kubernetes", f"Lease last renewed {age_s:.0f} s ago")
        return HealthReading("up", "kubernetes", f"leader {self.inventory.find_machine(holder) or holder}")

    def _assess_mesh(self) -> HealthReading:
        peer_states = [peer.health.state for peer in self._snapshot.get_records("KubeSpanPeer")]
        failure = self.inventory.find_first_failure("TalosMachine", "KubeSpanPeer")
        if all(state == UNKNOWN for state in peer_states):
            return HealthReading(UNKNOWN, "talos", failure or "no machine reports KubeSpan peers")
        up_count = peer_states.count("up")
        detail = f"{up_count} of {len(peer_states)} KubeSpan peer connections up"
        if up_count < len(peer_states):
            return HealthReading("degraded" if up_count else "down", "talos", detail)
        return HealthReading(UNKNOWN if failure else "up", "talos", join_distinct([detail, failure]))

    def assess_pod(self, pod: Record) -> PodHealth:
        """Return a pod's health. Its machine counts too, as a pod stays Ready for a while after that fails."""
        host = self.inventory.find_pod_host(pod)
        if host and self.machines[host].failed:
            return PodHealth("down", f"{host} is {self.machines[host].state}")
        if pod.get("metadata", "deletionTimestamp"):
            return PodHealth("down", "Terminating")
        health = self._snapshot.health(pod)
        if health.state == "up" and not self._snapshot.find("Node", "", pod.node):
            return PodHealth(UNKNOWN, "the pod's Node was not read")
        if health.state == "up" and host and is_unresponsive(self.inventory, host):
            return PodHealth(UNKNOWN, f"{host} does not respond")
        return PodHealth(health.state, health.reason)

    def _assess_workload(self, workload: Workload) -> HealthReading:
        """Return the state of Vault's pods, or of a chain's whole Service."""
        group = self.inventory.topology.platform.get_group(workload)
        pods = list(dict.fromkeys(pod for member in group.members for pod in self.inventory.get_pods(member)))
        if not pods:
            no_pods_reason = (
                f"no pod has the label {APP_LABEL}={workload.role} or a known {workload.role} image"
            )
            return HealthReading(
                UNKNOWN, "kubernetes", self.inventory.explain_unread("Pod") or no_pods_reason
            )
        desired_count = sum(member.replicas for member in group.members)
        reading = self._assess_replicas(pods, desired_count, group.chain.needed if group.chain else 1)
        if others := [member.name for member in group.members if member.name != workload.name]:
            return reading._replace(detail=f"{reading.detail}; shares a Service with {', '.join(others)}")
        return reading

    def _assess_application(self, application: Workload) -> HealthReading:
        pod_set = self.inventory.applications.matches.get(application.name)
        if pod_set is None:
            if reason := self.inventory.applications.explain_unobserved(application):
                return HealthReading(UNKNOWN, "kubernetes", reason)
            if application.controller == "job":
                return HealthReading(UNKNOWN, "kubernetes", "the job is not running now")
            return HealthReading("down", "kubernetes", "not found in the cluster")
        desired_count = count_desired_pods(pod_set)
        if pod_set.controller != "daemonset" and (pod_set.owner is None or not desired_count):
            desired_count = max(desired_count, application.replicas)
        return self._assess_pod_set(pod_set, desired_count, self._count_required_pods(application))

    def _count_required_pods(self, application: Workload) -> int:
        """Return how many Ready pods an application needs. An assumed quorum does not count."""
        group = self.inventory.topology.platform.get_group(application)
        is_known = group.profile is not None and group.profile.name != UNKNOWN_STATEFUL
        # The quorum of a group with several members counts the pods of all of them.
        return group.min_ready if is_known and len(group.members) == 1 else application.min_ready

    def _assess_pod_set(self, pod_set: PodSet, desired_count: int, min_ready: int = 1) -> HealthReading:
        if reason := self.inventory.explain_unread("Pod", pod_set.namespace):
            return HealthReading(UNKNOWN, "kubernetes", reason)
        reading = self._assess_replicas(pod_set.pods, desired_count, min_ready)
        if reading.state == "up" and (reason := self.inventory.applications.explain_unknown_count(pod_set)):
            return HealthReading(UNKNOWN, "kubernetes", join_distinct([reading.detail, reason]))
        return reading

    def _assess_replicas(
        self, pods: Sequence[Record], desired_count: int, min_ready: int = 1
    ) -> HealthReading:
        states = [self.assess_pod(pod) for pod in pods]
        counts = Counter(state for state, _ in states)
        max_ready_count = counts["up"] + counts[UNKNOWN]
        if counts["up"] >= desired_count:
            state = "up"
        elif max_ready_count >= desired_count:
            state = UNKNOWN
        else:
            state = "degraded" if max_ready_count >= max(1, min_ready) else "down"
        reasons = sorted({reason for pod_state, reason in states if pod_state != "up"})
        return HealthReading(
            state,
            "kubernetes",
            join_distinct([f"{counts['up']} of {desired_count} pods Ready", *reasons[:3]]),
        )
