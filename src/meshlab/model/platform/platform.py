"""Apply the platform profiles to the workloads of one cluster: their quorums, leaders, storage and dependencies.

A `PlatformProfile` describes how one kind of software or storage driver, such as CoreDNS or Ceph, behaves when its pods
fail. A `ChainService` is the Kubernetes Service in front of the workloads of one blockchain.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from meshlab.model.components import Machine, Workload
from meshlab.model.constraints import DisruptionBudget, Volume
from meshlab.model.platform.chain_service import ChainService, group_workloads
from meshlab.model.platform.profiles import UNKNOWN_STATEFUL, PlatformProfile, ProfileRegistry

WORKERS = "workers"
"""The entry of a profile's `stored_on` that stands for every node that runs ordinary pods."""


@dataclass(frozen=True, eq=False)
class ServingGroup:
    """The workloads whose pods provide one service together. Every member has the state of the whole group.

    Most groups have one member. Rook runs each Ceph monitor as a Deployment of its own, and an import splits a
    controller whose pods have different requests. The group of a chain has the workloads of its `ChainService`.
    """

    members: tuple[Workload, ...]
    profile: PlatformProfile | None
    chain: ChainService | None = None

    @property
    def name(self) -> str:
        """The name of the first member, which stands for the group in dependencies."""
        return self.members[0].name

    @cached_property
    def replicas(self) -> int:
        return sum(max(member.replicas, len(member.machines)) for member in self.members)

    @cached_property
    def min_ready(self) -> int:
        """How many of the group's pods must be ready: the stated number or the quorum, whichever is larger."""
        if self.chain:
            return self.chain.needed
        stated = max(member.min_ready for member in self.members)
        if self.profile is None:
            return stated
        quorum = self.profile.count_required_pods(self.replicas)
        if self.profile.name == UNKNOWN_STATEFUL and stated > 1:
            return stated
        if self.profile.name == UNKNOWN_STATEFUL and (budget := self.members[0].disruption_budget):
            # The owner's budget shows how many pods the software can do without.
            quorum = min(quorum, self.replicas - budget.count_allowed_evictions(self.replicas))
        return max(stated, quorum)

    def count_required_pods(self, pods: int) -> int:
        """Return `min_ready`, given how many pods exist. A DaemonSet that selects no node needs none."""
        return 0 if self.members[0].controller == "daemonset" and not pods else self.min_ready

    @property
    def has_leader(self) -> bool:
        """Whether one pod serves, and another takes over after a delay."""
        profile = self.profile
        return profile is not None and bool(profile.failover or profile.operator) and self.replicas > 1

    @property
    def needs_promotion(self) -> bool:
        """Whether only an operator can replace the leader, once Kubernetes has noticed its failure."""
        return self.has_leader and self.profile is not None and bool(self.profile.operator)

    @property
    def needs_peers(self) -> bool:
        """Whether a pod serves only while it reaches a quorum of the group."""
        return self.profile is not None and self.profile.quorum != "one" and self.min_ready > 1

    @property
    def has_primary(self) -> bool:
        """Whether clients must reach one particular pod. The members of a quorum forward requests instead."""
        if self.needs_promotion:
            return True
        return bool(self.stated_leader) and not self.has_leader and not self.needs_peers

    @property
    def stated_leader(self) -> str:
        """The machine of the leading pod; empty if the spec does not say."""
        leaders = (member.leader for member in self.members if member.leader in member.machines)
        return next(leaders, "")

    def find_leader_node(self, nodes: Iterable[str]) -> str:
        """Return the leader's machine among the machines of the pods. An unstated leader is the first pod."""
        return self.stated_leader or next(filter(None, nodes), "")


@dataclass(frozen=True, eq=False)
class ReplicatedStorage:
    """Volumes that a driver copies to `replicas` of the cluster's own `nodes`. Which nodes hold one is not known.

    `daemons` has the workloads that serve the data on each node, if they are tied to it.
    """

    profile: PlatformProfile
    replicas: int
    nodes: tuple[Machine, ...]
    daemons: dict[str, list[Workload]]

    @property
    def placed_replicas(self) -> int:
        """The number of copies that exist, since no node holds two."""
        return min(self.replicas, len(self.nodes))

    @property
    def tolerated_nodes(self) -> int:
        """How many nodes can fail, whichever they are, without blocking a volume."""
        replicas = self.placed_replicas
        return replicas // 2 if self.profile.min_replicas == "half" else replicas - 1

    @cached_property
    def zones(self) -> tuple[tuple[str, ...], ...]:
        """The nodes of each zone that the copies are spread over; one entry if the driver ignores zones."""
        nodes_by_zone: dict[str, list[str]] = {}
        for node in self.nodes:
            zone = node.zone if self.profile.spreads_over_zones else ""
            nodes_by_zone.setdefault(zone, []).append(node.name)
        return tuple(map(tuple, nodes_by_zone.values()))

    @property
    def tolerated_zones(self) -> int:
        """How many of the `zones` can lose any number of nodes without blocking a volume."""
        most_replicas_per_zone = math.ceil(self.placed_replicas / len(self.zones))
        return self.tolerated_nodes // most_replicas_per_zone

    def __str__(self) -> str:
        noun = "replicas" if self.replicas > 1 else "replica"
        return f"{self.profile.name} volumes with {self.replicas} {noun}"


class Platform:
    """What the profiles imply for each workload of a cluster. Get it from `Topology.platform`."""

    def __init__(
        self,
        workloads: Sequence[Workload],
        workers: Sequence[Machine],
        machines: Sequence[Machine],
        user_profiles: Iterable[PlatformProfile],
        files_folder: Path = Path(),
    ) -> None:
        self.chain_services = group_workloads(workloads, files_folder)
        self._service_by_workload = {
            name: service for service in self.chain_services for name in service.workload_names
        }
        self.registry = ProfileRegistry(user_profiles)
        self._workloads = workloads
        self._workers = workers
        self._machines = machines
        self.groups = _build_groups(workloads, self.registry, self._service_by_workload)
        self._group_by_workload = {member.name: group for group in self.groups for member in group.members}
        self._storage: dict[tuple[str, int], ReplicatedStorage | None] = {}
        self._implied_dependencies: dict[str, list[str]] = {}
        self._running_groups: dict[str, list[ServingGroup]] = {}
        for group in self.groups:
            is_scaled_to_zero = not group.replicas and group.members[0].controller != "daemonset"
            if group.profile and not is_scaled_to_zero:
                self._running_groups.setdefault(group.profile.name, []).append(group)

    def get_group(self, workload: Workload | str) -> ServingGroup:
        return self._group_by_workload[workload if isinstance(workload, str) else workload.name]

    def get_service(self, workload: Workload | str) -> ChainService:
        """Return the Service of a chain workload."""
        return self._service_by_workload[workload if isinstance(workload, str) else workload.name]

    def list_service_members(self, name: str) -> tuple[str, ...]:
        """Return the workloads of a chain's Service, the main one first. Any other component is alone."""
        service = self._service_by_workload.get(name)
        return service.workload_names if service else (name,)

    def find_groups(self, profile: str) -> Sequence[ServingGroup]:
        """Return the groups that run the software of a profile, without those scaled to zero."""
        return self._running_groups.get(profile, ())

    def list_operators(self, group: ServingGroup) -> Sequence[ServingGroup]:
        """Return the operators of which one must run to replace a group's leader; empty if none is in the spec."""
        return self.find_groups(group.profile.operator) if group.profile else ()

    def list_implied_dependencies(self, workload: Workload) -> list[str]:
        """Return the workloads that one needs without stating it: the daemons behind its volumes, and cluster DNS."""
        if workload.name not in self._implied_dependencies:
            self._implied_dependencies[workload.name] = self._find_implied_dependencies(workload)
        return self._implied_dependencies[workload.name]

    def _find_implied_dependencies(self, workload: Workload) -> list[str]:
        groups: list[ServingGroup] = []
        for volume in workload.claims:
            if profile := self.registry.find_driver(volume.driver):
                for needed in profile.needs:
                    groups += _select_installation(self.find_groups(needed), volume.driver)
        if self._cluster_services and self._is_application(workload):
            groups += self._cluster_services
        own_group = self.get_group(workload)
        return list(dict.fromkeys(group.name for group in groups if group is not own_group))

    @cached_property
    def _cluster_services(self) -> list[ServingGroup]:
        """The services that every application needs. A second CoreDNS, such as an external one, is not among them."""
        services = []
        for name, groups in self._running_groups.items():
            if self.registry.profiles[name].dependents == "applications":
                in_kube_system = [group for group in groups if group.members[0].namespace == "kube-system"]
                services.append(in_kube_system[0] if in_kube_system else groups[0])
        return services

    def _is_application(self, workload: Workload) -> bool:
        profile = self.get_group(workload).profile
        return (
            workload.cluster_dns
            and not workload.is_managed  # A running chain node keeps its peers without DNS.
            and workload.controller not in ("daemonset", "static")
            and workload.namespace != "kube-system"
            and not (profile and profile.system)
        )

    def get_budget(self, workload: Workload) -> DisruptionBudget | None:
        """Return the disruption budget of a workload's pods: the stated one, or that of a chain's Service."""
        return self.get_service(workload).budget if workload.is_blockchain else workload.disruption_budget

    def list_budget_members(self, workload: Workload) -> Sequence[Workload]:
        """Return the workloads whose pods count towards this one's disruption budget, itself included."""
        if workload.is_designed_chain:
            return self.get_service(workload).workloads
        budget = workload.disruption_budget
        if budget and budget.name:
            return self._budget_members[workload.namespace, budget.name]
        return (workload,)

    @cached_property
    def _budget_members(self) -> dict[tuple[str, str], list[Workload]]:
        members: dict[tuple[str, str], list[Workload]] = {}
        for workload in self._workloads:
            if budget := self.get_budget(workload):
                members.setdefault((workload.namespace, budget.name), []).append(workload)
        return members

    @cached_property
    def webhook_servers(self) -> tuple[Workload, ...]:
        """The workloads that serve a fail-closed admission webhook for pods."""
        return tuple(workload for workload in self._workloads if workload.webhooks)

    def list_webhook_servers(self, workload: Workload) -> tuple[str, ...]:
        """Return the workloads that must have a ready pod before a pod of this one can be created."""
        if workload.controller == "static":
            return ()
        labels = dict(workload.labels) or {"app": workload.name}
        return tuple(
            server.name
            for server in self.webhook_servers
            if any(webhook.applies_to(workload.namespace, labels) for webhook in server.webhooks)
        )

    def list_storage(self, workload: Workload) -> list[ReplicatedStorage]:
        """Return the replicated storage that a workload's volumes are on."""
        storages = (self.find_storage(volume) for volume in workload.claims)
        return list(dict.fromkeys(storage for storage in storages if storage))

    def find_storage(self, volume: Volume) -> ReplicatedStorage | None:
        """Return the nodes behind a volume; None if it is local or stored outside the cluster."""
        if not volume.driver or volume.type == "local":
            return None
        key = volume.driver, volume.replicas
        if key not in self._storage:
            profile = self.registry.find_driver(volume.driver)
            self._storage[key] = self._build_storage(profile, volume) if profile else None
        return self._storage[key]

    def _build_storage(self, profile: PlatformProfile, volume: Volume) -> ReplicatedStorage | None:
        """Return the storage on the first entry of the profile's `stored_on` that has nodes in this cluster."""
        replicas = volume.replicas or profile.replicas
        for holder in profile.stored_on:
            daemons: dict[str, list[Workload]] = {}
            for group in _select_installation(self.find_groups(holder), volume.driver):
                for member in group.members:
                    for machine in member.machines:
                        daemons.setdefault(machine, []).append(member)
            nodes = self._workers if holder == WORKERS else [m for m in self._machines if m.name in daemons]
            if nodes:
                return ReplicatedStorage(profile, replicas, tuple(nodes), daemons)
        return None


def _select_installation(groups: Sequence[ServingGroup], driver: str) -> Sequence[ServingGroup]:
    """Return the groups in the namespace that a driver's name starts with, as Rook's do, or else all of them."""
    return [group for group in groups if driver.startswith(f"{group.members[0].namespace}.")] or groups


def _build_groups(
    workloads: Sequence[Workload], registry: ProfileRegistry, services: Mapping[str, ChainService]
) -> tuple[ServingGroup, ...]:
    """Group the workloads by their main workload, or by software and namespace if the profile spans workloads."""
    by_name = {workload.name: workload for workload in workloads}
    profiles = {workload.name: registry.find_software(workload) for workload in workloads}
    members: dict[tuple[str, ...], list[Workload]] = {}
    profile_by_key = {}
    for workload in workloads:
        service = services.get(workload.name)
        main_workload = service.main if service else by_name.get(workload.part_of, workload)
        profile = profiles[main_workload.name]
        key: tuple[str, ...] = (main_workload.name,)
        if profile and profile.spans_workloads and (workload.replicas or workload.machines):
            key = profile.name, main_workload.namespace
        members.setdefault(key, []).append(workload)
        profile_by_key[key] = profile
    groups = []
    for key, group_members in members.items():
        if service := services.get(group_members[0].name):
            groups.append(ServingGroup(service.workloads, None, service))
        else:
            groups.append(ServingGroup(tuple(group_members), profile_by_key[key]))
    return tuple(groups)
