"""Read the chain replicas that a cluster runs, from its API, a snapshot or exported manifests.

A replica is one blockchain node: a StatefulSet with one pod, pinned to one machine. Its role is its chain, such as
``ethereum``, and its programs are the clients in its containers. Its mode, such as ``full`` or ``archive``, says how
much history it keeps. "This state" is the local journal and secret store, which record what meshlab owns.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

from meshlab.base.parsing.coercion import dig
from meshlab.base.units import parse_kubernetes_quantity
from meshlab.importers.snapshot import Snapshot
from meshlab.live.chains import get_chain_role, get_pinned_machine
from meshlab.live.kubernetes import KubernetesApi
from meshlab.model import Workload
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.hardware.volume_layout import DATA_VOLUME
from meshlab.model.platform.chain_data import ChainData, detect_mode, read_data
from meshlab.model.platform.chain_names import get_pod_name, name_replicas
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.clients import compose
from meshlab.model.profiles.deployment import MAINNET, ROLE_LABEL, WORKLOAD_LABEL, ChainClient
from meshlab.model.profiles.options import parse_options
from meshlab.provision.manifests import chain_files
from meshlab.provision.manifests.chains import (
    CLIENTS_ANNOTATION,
    MODE_ANNOTATION,
    NETWORK_ANNOTATION,
    REPLICA_LABEL,
)
from meshlab.provision.plan.field_diff import FieldDiff
from meshlab.provision.state.ownership import OWNER_ANNOTATION
from meshlab.provision.systems.chains.pods import get_pinned_hosts, is_serving
from meshlab.provision.systems.kubernetes.statefulset_rollout import diff_pod_images, is_up_to_date
from meshlab.provision.systems.permissions import allow_kubernetes

Object = Mapping[str, Any]
EARLIER_LIMITS_ANNOTATION = "meshlab/earlier-limits"
"""On a pod template, `ChainData.earlier_limits` as JSON. A resync removes it."""
_NAMESPACED_KINDS = {
    "StatefulSet": "apps/v1",
    "Pod": "v1",
    "PersistentVolumeClaim": "v1",
    "PodDisruptionBudget": "policy/v1",
    "Service": "v1",
}
READ_PERMISSIONS = frozenset(
    allow_kubernetes("list", "persistentvolumes").union(
        allow_kubernetes("get", "configmaps", NAMESPACE),
        *(
            allow_kubernetes("list", resource, NAMESPACE)
            for resource in (
                "statefulsets.apps",
                "pods",
                "persistentvolumeclaims",
                "poddisruptionbudgets.policy",
                "services",
            )
        ),
    )
)
"""The permissions that `fetch_chains` needs."""


@dataclass(frozen=True)
class DeployedVolume:
    """The claim of one of a replica's volumes, and the PersistentVolume that it is bound to, if any."""

    name: str
    claim: Object
    volume: Object | None

    @property
    def claim_name(self) -> str:
        return str(self.claim["metadata"]["name"])

    @property
    def local_volume(self) -> str:
        """The name of its PersistentVolume if meshlab provides that; otherwise empty."""
        metadata = (self.volume or {}).get("metadata", {})
        is_applied = any(entry.get("manager") == "meshlab" for entry in metadata.get("managedFields", ()))
        has_owner = OWNER_ANNOTATION in metadata.get("annotations", {})
        return str(metadata["name"]) if is_applied or has_owner else ""

    @property
    def capacity(self) -> float:
        """In bytes; 0 if the claim is not bound."""
        return parse_kubernetes_quantity(dig(self.volume, "spec", "capacity", "storage")) or 0.0


@dataclass(frozen=True)
class DeployedReplica:
    """A replica's objects.

    Attributes
    ----------
    is_owned
        Whether this meshlab state created or adopted its StatefulSet.
    config_map
        The ConfigMap with its files, if that was read.
    """

    stateful_set: Object
    pod: Object | None = None
    volumes: tuple[DeployedVolume, ...] = ()
    is_owned: bool = False
    config_map: Object | None = None

    @property
    def name(self) -> str:
        return str(self.stateful_set["metadata"]["name"])

    @property
    def role(self) -> str:
        return str(self.stateful_set["metadata"]["labels"][ROLE_LABEL])

    @property
    def workload(self) -> str:
        """The name that its workload had when it was deployed. Releases before 0.5 recorded only the role."""
        return self.template_labels.get(WORKLOAD_LABEL, self.role)

    @property
    def pod_name(self) -> str:
        return get_pod_name(self.name)

    @property
    def template_labels(self) -> Mapping[str, str]:
        return dig(self.stateful_set, "spec", "template", "metadata", "labels") or {}

    @property
    def labels(self) -> Mapping[str, str]:
        """The labels of its pod, or of its pod template while there is no pod."""
        return dig(self.pod, "metadata", "labels") or self.template_labels

    @property
    def programs(self) -> tuple[str, ...]:
        """The clients whose data it has."""
        recorded = dig(self.stateful_set, "metadata", "annotations", CLIENTS_ANNOTATION)
        return tuple(recorded.split()) if recorded else CHAINS[self.role].deployment.programs

    def find_image(self, client: ChainClient) -> str:
        """Return the image with which the replica runs a client; empty if it does not run that client."""
        containers = dig(self.stateful_set, "spec", "template", "spec", "containers") or ()
        images = {container.get("name"): container.get("image", "") for container in containers}
        return images.get(client.name, "") if client.program in self.programs else ""

    @property
    def stated_mode(self) -> str:
        """The mode as a spec would state it: empty for the chain's default mode."""
        return "" if self.data.mode == CHAINS[self.role].deployment.mode else self.data.mode

    @cached_property
    def data(self) -> ChainData:
        """What its clients store, as their arguments and files show. Its annotations supply the rest."""
        annotations = self.stateful_set["metadata"].get("annotations") or {}
        network, _, network_id = annotations.get(NETWORK_ANNOTATION, MAINNET).partition(" ")
        deployment = compose(self.role, self.programs)
        files = chain_files.read_files(self.config_map or {})
        generated = b" ".join(content for name, content in files.items() if name.startswith("meshlab-"))
        mode = annotations.get(MODE_ANNOTATION) or detect_mode(self.role, generated.decode(errors="replace"))
        recorded = ChainData(self.role, network, mode or deployment.mode, network_id)
        if deployment.programs != self.programs:  # It runs a client whose plug-in is not installed.
            return recorded

        containers = dig(self.stateful_set, "spec", "template", "spec", "containers") or ()
        options = {item.get("name"): parse_options(item.get("args") or ()) for item in containers}
        try:
            data = read_data(recorded, deployment, options, files)
        except ValueError:  # The client cannot read that file either, so it has not changed its data.
            return recorded
        has_unread_files = self.config_map is None and chain_files.mounts_files(self.stateful_set)
        if mode and has_unread_files:  # A file may set the mode, so the arguments alone do not show it.
            return replace(data, mode=mode)
        return data

    @cached_property
    def gapless_data(self) -> ChainData:
        """The part of its `data` that it surely has. A higher limit does not bring back what it has pruned."""
        metadata = dig(self.stateful_set, "spec", "template", "metadata")
        recorded = dig(metadata, "annotations", EARLIER_LIMITS_ANNOTATION)
        return replace(self.data, earlier_limits=json.loads(recorded)) if recorded else self.data

    def to_workload(self) -> Workload:
        """Return a workload of this replica alone, for one that the spec no longer has."""
        fields: dict[str, Any] = {"chain_network": self.data.network, "mode": self.stated_mode}
        if self.programs != CHAINS[self.role].deployment.programs:
            fields |= dict(zip(("client", "consensus_client"), self.programs, strict=False))
        return Workload(name=self.workload, role=self.role, machines=(self.machine,), **fields)

    @cached_property
    def machine(self) -> str:
        """The machine that has its data, or else the one that it is pinned to."""
        hosts = (host for volume in self.volumes for host in get_pinned_hosts(volume.volume or {}))
        return next(hosts, get_pinned_machine(self.stateful_set["spec"]["template"]["spec"]))

    @property
    def grace_s(self) -> int:
        """How long its pod may take to stop."""
        return int(self.stateful_set["spec"]["template"]["spec"]["terminationGracePeriodSeconds"])

    @property
    def is_started(self) -> bool:
        return bool(self.stateful_set["spec"].get("replicas", 1))

    @property
    def is_ready(self) -> bool:
        return is_serving(self.pod)

    @property
    def is_settled(self) -> bool:
        """Whether it is Ready, and its controller is not about to stop or replace the pod."""
        return self.is_ready and self.is_started and is_up_to_date(self.stateful_set, self.pod or {})

    @property
    def image_edits(self) -> list[FieldDiff]:
        """The images that were set by hand on its pod."""
        return diff_pod_images(self.stateful_set, self.pod or {})

    @property
    def has_data(self) -> bool:
        return any(volume.volume for volume in self.volumes)


@dataclass(frozen=True)
class DeployedChains:
    """The chain objects of a cluster.

    Attributes
    ----------
    budgets, services
        The PodDisruptionBudgets and Services that this state owns.
    unverified
        The replicas that a run has created or changed since the last one that finished.
    read_error
        Why the cluster could not be read. The other fields are then empty.
    down_machines
        The Nodes whose kubelet does not respond. Only a plan reads them.
    """

    replicas: tuple[DeployedReplica, ...] = ()
    budgets: tuple[Object, ...] = ()
    unverified: frozenset[str] = frozenset()
    read_error: str = ""
    services: tuple[Object, ...] = ()
    down_machines: frozenset[str] = frozenset()

    def get(self, name: str) -> DeployedReplica | None:
        return next((replica for replica in self.replicas if replica.name == name), None)

    def find(self, role: str, machine: str) -> DeployedReplica | None:
        """Return the replica of a role on a machine.

        Release 0.4 could leave two there, by renaming one. The replica is then the one with the data.
        """
        candidates = [item for item in self.replicas if (item.role, item.machine) == (role, machine)]
        return max(candidates, key=lambda item: (item.has_data, item.is_ready), default=None)

    def get_service(self, name: str) -> Object:
        """Return a Service's object; empty if there is none."""
        return next((item for item in self.services if item["metadata"]["name"] == name), {})

    def get_selector(self, service: str) -> Mapping[str, str]:
        return dig(self.get_service(service), "spec", "selector") or {}

    def list_members(self, service: str) -> list[DeployedReplica]:
        """Return the replicas that a Service selects now, whether or not they are Ready."""
        selector = self.get_selector(service).items()
        return [replica for replica in self.replicas if selector and selector <= replica.labels.items()]

    def list_service_names(self, replica: DeployedReplica) -> set[str]:
        """Return the Services that select a replica now."""
        names = (item["metadata"]["name"] for item in self.services)
        return {name for name in names if any(item is replica for item in self.list_members(name))}

    def can_take_requests(self, other: DeployedReplica, replica: DeployedReplica) -> bool:
        """Return whether `other` shares a Service with `replica`, or no Service sends requests to `replica`."""
        services = self.list_service_names(replica)
        return not services or not services.isdisjoint(self.list_service_names(other))

    def list_copies(self, replica: DeployedReplica) -> list[DeployedReplica]:
        """Return the replicas on other machines that hold a replica's data once they are synced."""
        others = (other for other in self.replicas if other.machine != replica.machine)
        return [other for other in others if other.gapless_data.holds(replica.data)]

    def list_spares(self, replica: DeployedReplica) -> list[DeployedReplica]:
        """Return the replicas that answer a replica's requests while they are Ready."""
        others = (other for other in self.replicas if other.machine != replica.machine)
        suitable = (other for other in others if other.data.covers_mode(replica.data))
        return [other for other in suitable if self.can_take_requests(other, replica)]

    def name_replicas(self, workload: Workload) -> dict[str, str]:
        """Return the name of each of a workload's replicas by machine. Those that exist keep theirs."""
        existing = {machine: self.find(workload.role, machine) for machine in workload.machines}
        names = {machine: replica.name for machine, replica in existing.items() if replica}
        return name_replicas(workload, names, [replica.name for replica in self.replicas])

    def list_departing(self, workloads: Iterable[Workload]) -> list[DeployedReplica]:
        """Return the owned replicas that the workloads no longer have, the unready ones first."""
        staying = [self.find(item.role, machine) for item in workloads for machine in item.machines]
        departing = [replica for replica in self.replicas if replica.is_owned and replica not in staying]
        return sorted(departing, key=lambda replica: (replica.is_ready, replica.name))


def parse_chains(objects: Iterable[Object]) -> DeployedChains:
    """Find the replicas among Kubernetes objects or exported manifests."""
    by_name = {(item["kind"], item["metadata"]["name"]): item for item in objects}
    claims = [item for (kind, _), item in by_name.items() if kind == "PersistentVolumeClaim"]

    def list_volumes(replica: str) -> Iterable[DeployedVolume]:
        for claim in claims:
            name = claim["metadata"]["name"]
            is_data_claim = name == f"{DATA_VOLUME}-{get_pod_name(replica)}"
            if is_data_claim or dig(claim, "metadata", "labels", REPLICA_LABEL) == replica:
                volume = by_name.get(("PersistentVolume", claim["spec"].get("volumeName")))
                yield DeployedVolume(name.removesuffix(f"-{get_pod_name(replica)}"), claim, volume)

    def select(kind: str) -> tuple[Object, ...]:
        return tuple(item for item in by_name.values() if item["kind"] == kind and get_chain_role(item))

    replicas = []
    for stateful_set in select("StatefulSet"):
        name = stateful_set["metadata"]["name"]
        replica = DeployedReplica(
            stateful_set,
            pod=by_name.get(("Pod", get_pod_name(name))),
            volumes=tuple(list_volumes(name)),
            config_map=by_name.get(("ConfigMap", chain_files.get_name(name))),
        )
        replicas.append(replica)
    return DeployedChains(tuple(replicas), budgets=select("PodDisruptionBudget"), services=select("Service"))


def parse_snapshot(snapshot: Snapshot) -> DeployedChains:
    """Find the replicas in a snapshot that has StatefulSets, Pods and Services."""
    return parse_chains(
        {**record.data, "kind": kind}
        for kind in ("StatefulSet", "Pod", "Service")
        for record in snapshot.get_records(kind)
        if record.namespace == NAMESPACE
    )


def fetch_chains(api: KubernetesApi, *, with_files: bool = False) -> DeployedChains:
    """Read the chain objects of a cluster, without their ownership. Raises `KubernetesError` if that fails.

    Set `with_files` to compare the replicas' data. A configuration file can decide what a client stores.
    """
    lists = {kind: api.list(version, kind, NAMESPACE) for kind, version in _NAMESPACED_KINDS.items()}
    lists["PersistentVolume"] = api.list("v1", "PersistentVolume")
    if with_files:
        names = (chain_files.get_name(item["metadata"]["name"]) for item in lists["StatefulSet"])
        config_maps = [api.find("v1", "ConfigMap", name, NAMESPACE) for name in names]
        lists["ConfigMap"] = [config_map for config_map in config_maps if config_map]
    return parse_chains({**item, "kind": kind} for kind, items in lists.items() for item in items)
