"""Match the instances, Nodes, pods and Raft members of a snapshot to the machines of the spec.

A "pod set" is the pods of one controller. A workload has a "profile" if meshlab has a built-in model of it, as
for Vault or a blockchain node. All other workloads are "applications".
"""

from __future__ import annotations

from collections.abc import Callable
from urllib.parse import urlsplit

from meshlab.api.live.addresses import get_addresses, get_aws_regions
from meshlab.api.live.applications import ApplicationMatcher
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, as_strings
from meshlab.importers.configs.kubernetes.controllers import PodSet
from meshlab.importers.configs.kubernetes.software import detect_profile
from meshlab.importers.snapshot import Outcome, Record, Snapshot
from meshlab.importers.snapshot.kinds import get_reporting_system
from meshlab.live.chains import get_pinned_machine
from meshlab.live.clients import SYSTEMS
from meshlab.model import Machine, Topology, Workload

APP_LABEL = "app.kubernetes.io/name"
VAULT_APPS = ("vault", "openbao")


class Inventory:
    """Maps snapshot records to machines, by address or name. No meshlab tag or label is required."""

    def __init__(self, topology: Topology, snapshot: Snapshot) -> None:
        self.snapshot = snapshot
        self.topology = topology
        self.regions = get_aws_regions(topology)
        self.contacted_systems = {read.system for read in snapshot.reads if read.outcome != Outcome.ABSENT}
        """The systems that were read, or that failed to answer."""
        self.nodes = _match_nodes(topology, snapshot)
        """The Node of each machine that has one."""
        machine_by_node = {node.name: name for name, node in self.nodes.items()}
        self.extra_nodes = [node for node in snapshot.get_records("Node") if node.name not in machine_by_node]
        # Later entries win: the spec's addresses over those of Nodes, and the names of Nodes over both.
        self._machine_by_alias = {
            address: name for name, node in self.nodes.items() for address in get_node_addresses(node)
        }
        for machine in topology.machines:
            self._machine_by_alias |= dict.fromkeys((machine.name, *get_addresses(machine)), machine.name)
        self._machine_by_alias |= machine_by_node
        self.applications = ApplicationMatcher(topology, snapshot)
        self._profile_pods = {workload.name: self._find_pods(workload) for workload in topology.workloads}
        for pods in self._profile_pods.values():
            for pod in pods:
                for alias in filter(None, (pod.name, as_string(pod.status.get("podIP")))):
                    self._machine_by_alias.setdefault(alias, self.find_pod_host(pod))
        self.talos = {
            self.find_machine(record.name): record for record in snapshot.get_records("TalosMachine")
        }
        """The Talos status of each machine that has one."""

    def explain_unread(self, kind: str, scope: str = "") -> str:
        """Return why a kind was not read, starting with its system; empty if it was."""
        reason = self.snapshot.why_unread(kind, scope)
        system = SYSTEMS[get_reporting_system(kind)]
        return reason if not reason or reason.startswith(system) else f"{system}: {reason}"

    def find_first_failure(self, *kinds: str) -> str:
        """Return the reason of the first incomplete read of these kinds; empty if there is none."""
        for kind in kinds:
            if any(read.kind == kind and not read.complete for read in self.snapshot.reads):
                return self.explain_unread(kind)
        return ""

    def find_machine(self, *names: str) -> str:
        """Return the machine for the first known machine, Node or pod name, address or URL; else an empty string."""
        for name in names:
            if self._machine_by_alias.get(name):
                return self._machine_by_alias[name]
            try:
                host = urlsplit(name if "//" in name else f"//{name}").hostname or ""
            except ValueError:
                host = ""
            for alias in (host, host.partition(".")[0]):
                if self._machine_by_alias.get(alias):
                    return self._machine_by_alias[alias]
        return ""

    def find_pod_host(self, pod: Record) -> str:
        """Return the machine that a pod is scheduled on, or an empty string."""
        return self.find_machine(pod.node, as_string(pod.status.get("hostIP")))

    def get_pods(self, workload: Workload) -> list[Record]:
        """Return the unfinished pods of a workload or application."""
        if workload.name in self._profile_pods:
            return self._profile_pods[workload.name]
        pod_set = self.applications.matches.get(workload.name)
        return pod_set.pods if pod_set else []

    def find_stateful_sets(self, workload: Workload) -> list[Record]:
        """Return the StatefulSets that have the label of a workload with a profile."""
        names = _get_app_names(workload)
        records = self.snapshot.get_records("StatefulSet")
        return [record for record in records if as_string(record.labels.get(APP_LABEL)) in names]

    def find_extra_applications(self) -> list[PodSet]:
        """Return the pod sets that no workload of the spec describes, without Jobs."""
        matched_ids = {id(pod_set) for pod_set in self.applications.matches.values()}
        profile_pods = {pod for pods in self._profile_pods.values() for pod in pods}
        unmatched_pod_sets = [
            pod_set
            for pod_set in self.applications.pod_sets
            if id(pod_set) not in matched_ids
            and pod_set.controller != "job"
            and profile_pods.isdisjoint(pod_set.pods)
        ]
        return sorted(unmatched_pod_sets, key=lambda pod_set: (pod_set.namespace, pod_set.name, pod_set.kind))

    def _find_pods(self, workload: Workload) -> list[Record]:
        """Find the pods of a workload with a profile by their label, their controller's name, or their image."""
        pods = [
            pod
            for pod_set in self.applications.pod_sets
            if pod_set.controller != "job"
            for pod in pod_set.pods
        ]
        if workload.labels and workload.namespace:  # imported, so its namespace is known
            pods = [pod for pod in pods if pod.namespace == workload.namespace]
        if sum(other.role == workload.role for other in self.topology.workloads) > 1:
            pods = [pod for pod in pods if self._find_assigned_machine(pod) in workload.machines]
        names = _get_app_names(workload)
        if labelled_pods := [pod for pod in pods if as_string(pod.labels.get(APP_LABEL)) in names]:
            return labelled_pods
        if pod_set := self.applications.matches.get(workload.name):
            return pod_set.pods
        return [pod for pod in pods if detect_profile(as_mapping(pod.get("spec")))[0] == workload.role]

    def _find_assigned_machine(self, pod: Record) -> str:
        """Return the machine that a pod runs on, or that it is pinned to and waits for."""
        return self.find_pod_host(pod) or self.find_machine(get_pinned_machine(as_mapping(pod.get("spec"))))

    def find_instances(self, machine: Machine) -> list[Record] | None:
        """Return the EC2 instances that could be this machine; None if that is unknown.

        Private addresses repeat across VPCs, so a provider ID, a tag or the VPC must confirm a match.
        """
        region = self.regions[machine.name]
        machine_addresses = get_addresses(machine)
        if not self.snapshot.covers("EC2Instance", region) or not machine_addresses:
            return None
        cluster = self.topology.name
        instance_id = self._get_node_value(machine, "spec", "providerID").rpartition("/")[2]
        verdicts = [
            (instance, self._is_machine(instance, machine, instance_id))
            for instance in self.snapshot.get_records("EC2Instance")
            if instance.status.get("address") in machine_addresses
            and region in ("", instance.status.get("region"))
        ]
        candidates = [instance for instance, verdict in verdicts if verdict]
        if not candidates and any(verdict is None for _, verdict in verdicts):
            return None
        existing = [instance for instance in candidates if instance.status.get("phase") != "terminated"]
        candidates = existing or candidates[:1]
        cluster_tags = {"meshlab:cluster", f"kubernetes.io/cluster/{cluster}"}
        candidates = _prefer(candidates, lambda instance: instance.name == instance_id)
        candidates = _prefer(candidates, lambda instance: not cluster_tags.isdisjoint(_get_tags(instance)))
        return _prefer(candidates, lambda instance: _get_tags(instance).get("Name") == machine.name)

    def _is_machine(self, instance: Record, machine: Machine, node_instance_id: str) -> bool | None:
        """Return whether an instance with a machine's private address is that machine; None if nothing tells."""
        if instance.name == node_instance_id:
            return True
        tags = _get_tags(instance)
        if "meshlab:cluster" in tags:
            return bool(tags["meshlab:cluster"] == self.topology.name)
        vpc_ids = {site.vpc_id for site in self.topology.sites if site.name == machine.site} - {""}
        if vpc_ids and (vpc_id := instance.status.get("vpc")):
            return vpc_id in vpc_ids
        # A replacement has another ID than the Node until it joins, so a tag that names the machine outweighs that.
        if tags.get("Name") == machine.name:
            return True
        if node_instance_id.startswith("i-"):
            return False
        return True if f"kubernetes.io/cluster/{self.topology.name}" in tags else None

    def find_omni_machine(self, machine: Machine) -> Record | None:
        """Return Omni's status of a machine, by UUID or address. Addresses in other clusters are ignored."""
        uuid = self._get_node_value(machine, "status", "nodeInfo", "systemUUID")
        if uuid_match := self.snapshot.find("OmniMachine", "", uuid):
            return uuid_match
        candidates = [
            record
            for record in self.snapshot.get_records("OmniMachine")
            if record.status.get("cluster") in ("", self.topology.name)
            and get_addresses(machine).intersection(as_strings(record.status.get("addresses")))
        ]
        return max(
            candidates,
            key=lambda record: (bool(record.status["cluster"]), record.health.state == "up"),
            default=None,
        )

    def _get_node_value(self, machine: Machine, *keys: str) -> str:
        node = self.nodes.get(machine.name)
        return as_string(node.get(*keys)) if node else ""


def _prefer(records: list[Record], condition: Callable[[Record], bool]) -> list[Record]:
    """Return the records that meet a condition, or all of them if none does."""
    return list(filter(condition, records)) or records


def get_node_addresses(node: Record) -> set[str]:
    """Return the IP addresses of a Node."""
    entries = as_mappings(node.status.get("addresses"))
    return {
        as_string(entry.get("address")) for entry in entries if as_string(entry.get("type")).endswith("IP")
    }


def _match_nodes(topology: Topology, snapshot: Snapshot) -> dict[str, Record]:
    """Assign each Node to at most one machine: by address first, and then by name."""
    nodes_by_address: dict[str, list[Record]] = {}
    nodes_by_name: dict[str, list[Record]] = {}
    for node in snapshot.get_records("Node"):
        for address in get_node_addresses(node):
            nodes_by_address.setdefault(address, []).append(node)
        # A machine may be named after its Node, cut to the 63 characters of a DNS label or to the first dot.
        for name in {node.name[:63], node.name.partition(".")[0]}:
            nodes_by_name.setdefault(name, []).append(node)
    node_by_machine: dict[str, Record] = {}
    assigned_nodes: set[Record] = set()

    def assign(name: str, candidates: list[Record]) -> None:
        unassigned_nodes = [node for node in candidates if node not in assigned_nodes]
        if unassigned_nodes and name not in node_by_machine:
            # A replaced machine can leave a stale Node with the same address.
            node_by_machine[name] = min(
                unassigned_nodes,
                key=lambda node: (names_another_machine(node, name), node.health.state != "up"),
            )
            assigned_nodes.add(node_by_machine[name])

    def names_another_machine(node: Record, name: str) -> bool:
        return node.name != name and node.name in topology

    for machine in topology.machines:
        addresses = sorted(get_addresses(machine))
        assign(machine.name, [node for address in addresses for node in nodes_by_address.get(address, ())])
    for machine in topology.machines:
        assign(machine.name, nodes_by_name.get(machine.name, []))
    return node_by_machine


def _get_app_names(workload: Workload) -> set[str]:
    """Return the values of `APP_LABEL` that identify the pods of a workload with a profile."""
    if workload.role == "vault":
        return {workload.name, *VAULT_APPS}
    return {workload.name, workload.role, *(f"{workload.name}-{n}" for n in range(len(workload.machines)))}


def _get_tags(instance: Record) -> dict[str, str]:
    return as_mapping(instance.status.get("tags"))
