"""Match instances, Nodes, pods and Raft members to the machines of the spec, by address or name."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any
from urllib.parse import urlsplit

from meshlab.api.live.survey import APP_LABEL, Survey, addresses, app_names, aws_regions
from meshlab.model import Machine, Workload

Object = dict[str, Any]


class Inventory:
    """Which live object belongs to which machine. No meshlab tag or label is required."""

    def __init__(self, survey: Survey) -> None:
        self.survey = survey
        self.topology = survey.topology
        self.regions = aws_regions(self.topology)
        self.nodes: dict[str, Object] = {}
        """The Node of each machine that has one."""
        self.extra_nodes: list[Object] = list(survey.get("kubernetes", "nodes") or ())
        # A replaced machine can leave a stale Node with the same address.
        self.extra_nodes.sort(key=lambda node: ready_condition(node).get("status") != "True")
        for matches in (_same_address, _same_name):
            for machine in self.topology.machines:
                node = next((node for node in self.extra_nodes if matches(machine, node)), None)
                if node is not None and machine.name not in self.nodes:
                    self.nodes[machine.name] = node
                    self.extra_nodes.remove(node)
        self._by_node = {node["metadata"]["name"]: name for name, node in self.nodes.items()}
        self._aliases = {a: name for name, node in self.nodes.items() for a in node_addresses(node)}
        self._aliases |= {a: m.name for m in self.topology.machines for a in (m.name, *addresses(m))}
        self._aliases |= self._by_node
        for workload in self.topology.workloads:
            for pod in self.pods(workload):
                for alias in filter(None, (pod["metadata"]["name"], pod.get("status", {}).get("podIP"))):
                    self._aliases.setdefault(alias, self.host_of(pod))

    def machine_at(self, *names: str) -> str:
        """Return the machine for the first known machine, Node or pod name, address or URL; else an empty string."""
        for name in names:
            try:
                host = urlsplit(name if "//" in name else f"//{name}").hostname or ""
            except ValueError:
                host = ""
            for alias in (name, host, host.partition(".")[0]):
                if self._aliases.get(alias):
                    return self._aliases[alias]
        return ""

    def host_of(self, pod: Object) -> str:
        """Return the machine that a pod is scheduled on, or an empty string."""
        return self.machine_at(pod["spec"].get("nodeName", ""), pod.get("status", {}).get("hostIP", ""))

    def pods(self, workload: Workload) -> list[Object]:
        """Return the pods of a workload, without those of Jobs."""
        names = app_names(workload)
        shared = sum(other.role == workload.role for other in self.topology.workloads) > 1
        return [
            pod
            for pod in self.survey.get("kubernetes", "pods") or ()
            if pod["metadata"]["labels"][APP_LABEL] in names
            and not any(owner["kind"] == "Job" for owner in pod["metadata"].get("ownerReferences", ()))
            and (not shared or self.host_of(pod) in workload.machines)
        ]

    def instances(self, machine: Machine) -> list[Object] | None:
        """Return the EC2 instances that could be this machine; None if they could not be looked up.

        Private addresses repeat across VPCs, so several candidates are narrowed by provider ID and tags.
        """
        listed = self.survey.get("aws", "instances", self.regions[machine.name])
        if listed is None or not addresses(machine):
            return None
        cluster = self.topology.name
        found = [
            one
            for one in listed
            if one.get("PrivateIpAddress") in addresses(machine)
            and _tags(one).get("meshlab:cluster", cluster) == cluster
        ]
        provider = self.nodes.get(machine.name, {}).get("spec", {}).get("providerID", "").rpartition("/")[2]
        ours = {"meshlab:cluster", f"kubernetes.io/cluster/{cluster}"}
        found = [one for one in found if one["State"]["Name"] != "terminated"] or found[:1]
        found = [one for one in found if one["InstanceId"] == provider] or found
        found = [one for one in found if ours & _tags(one).keys()] or found
        return [one for one in found if _tags(one).get("Name") == machine.name] or found

    def in_omni(self, machine: Machine) -> Any:
        """Return Omni's status of a machine, or None. Machines of other clusters are ignored."""
        found = [
            one.spec
            for one in self.survey.get("omni", "machines") or ()
            if one.spec.cluster in ("", self.topology.name)
            and addresses(machine) & {address.partition("/")[0] for address in one.spec.network.addresses}
        ]
        return max(found, key=lambda spec: (bool(spec.cluster), spec.connected), default=None)


def ready_condition(item: Object) -> Object:
    """Return the Ready condition of a Node or pod; empty if it has none."""
    conditions: Iterable[Object] = item.get("status", {}).get("conditions") or ()
    return next((one for one in conditions if one["type"] == "Ready"), {})


def node_addresses(node: Object) -> set[str]:
    """Return the IP addresses of a Node."""
    return {
        one["address"] for one in node.get("status", {}).get("addresses") or () if one["type"].endswith("IP")
    }


def _same_address(machine: Machine, node: Object) -> bool:
    return bool(addresses(machine) & node_addresses(node))


def _same_name(machine: Machine, node: Object) -> bool:
    return machine.name in (node["metadata"]["name"], node["metadata"]["name"].partition(".")[0])


def _tags(instance: Object) -> dict[str, str]:
    return {tag["Key"]: tag["Value"] for tag in instance.get("Tags", ())}
