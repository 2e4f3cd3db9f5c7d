"""The chain replicas that a cluster has. Plans start from these, so that a replica keeps its name and its data."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from meshlab.live.chains import get_pinned_machine
from meshlab.model import MeshlabError, Workload
from meshlab.model.chains.replicas import NAMESPACE, ChainReplica, list_replicas, name_replicas
from meshlab.model.hardware.volume_layout import DATA_VOLUME
from meshlab.model.parsing.coercion import dig
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.deployment import KIND_LABELS, ROLE_LABEL, WORKLOAD_LABEL
from meshlab.model.units import parse_kubernetes_quantity
from meshlab.provision.manifests.chains import REPLICA_LABEL, build_claim, build_stateful_set
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.state.ownership import OWNER_ANNOTATION
from meshlab.provision.state.records import COMPLETION_KINDS, RecordKind
from meshlab.provision.systems.chains.pods import get_pinned_hosts, is_serving
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.calls import translate_kubernetes_errors
from meshlab.provision.systems.kubernetes.ownership import classify_object
from meshlab.provision.systems.kubernetes.statefulset_rollout import is_up_to_date
from meshlab.provision.systems.outcome import StepFailed
from meshlab.provision.systems.permissions import allow_kubernetes
from meshlab.provision.systems.retries import call_with_retries

Object = Mapping[str, Any]
_NAMESPACED_KINDS = {
    "StatefulSet": "apps/v1",
    "Pod": "v1",
    "PersistentVolumeClaim": "v1",
    "PodDisruptionBudget": "policy/v1",
    "Service": "v1",
}
READ_PERMISSIONS = frozenset(
    allow_kubernetes("list", "persistentvolumes").union(
        *(
            allow_kubernetes("list", resource, NAMESPACE)
            for resource in (
                "statefulsets.apps",
                "pods",
                "persistentvolumeclaims",
                "poddisruptionbudgets.policy",
                "services",
            )
        )
    )
)
"""The permissions that `read_chains` needs."""
_CACHE_KEY = "deployed chains"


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
        return (
            str(metadata["name"]) if is_applied or OWNER_ANNOTATION in metadata.get("annotations", {}) else ""
        )

    @property
    def capacity(self) -> float:
        """In bytes; 0 if the claim is not bound."""
        return parse_kubernetes_quantity(dig(self.volume, "spec", "capacity", "storage")) or 0.0


@dataclass(frozen=True)
class DeployedReplica:
    """A replica's objects. `is_owned` means that this meshlab state created or adopted its StatefulSet."""

    stateful_set: Object
    pod: Object | None = None
    volumes: tuple[DeployedVolume, ...] = ()
    is_owned: bool = False

    @property
    def name(self) -> str:
        return str(self.stateful_set["metadata"]["name"])

    @property
    def role(self) -> str:
        return str(self.stateful_set["metadata"]["labels"][ROLE_LABEL])

    @property
    def workload(self) -> str:
        """The name that its workload had when it was deployed. Releases before 0.5 recorded only the role."""
        return str(self.stateful_set["spec"]["template"]["metadata"]["labels"].get(WORKLOAD_LABEL, self.role))

    @property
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
    """

    replicas: tuple[DeployedReplica, ...] = ()
    budgets: tuple[Object, ...] = ()
    unverified: frozenset[str] = frozenset()
    read_error: str = ""
    services: tuple[Object, ...] = ()

    def get(self, name: str) -> DeployedReplica | None:
        return next((replica for replica in self.replicas if replica.name == name), None)

    def find(self, role: str, machine: str) -> DeployedReplica | None:
        """Return the replica of a role on a machine.

        Release 0.4 could leave two there, by renaming one. The replica is then the one with the data.
        """
        candidates = [item for item in self.replicas if (item.role, item.machine) == (role, machine)]
        return max(candidates, key=lambda item: (item.has_data, item.is_ready), default=None)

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
            if (
                name == f"{DATA_VOLUME}-{replica}-0"
                or dig(claim, "metadata", "labels", REPLICA_LABEL) == replica
            ):
                volume = by_name.get(("PersistentVolume", claim["spec"].get("volumeName")))
                yield DeployedVolume(name.removesuffix(f"-{replica}-0"), claim, volume)

    def select(kind: str) -> tuple[Object, ...]:
        return tuple(item for item in by_name.values() if item["kind"] == kind and _is_chain_object(item))

    return DeployedChains(
        tuple(
            DeployedReplica(item, by_name.get(("Pod", f"{name}-0")), tuple(list_volumes(name)))
            for (kind, name), item in by_name.items()
            if kind == "StatefulSet" and _is_chain_object(item)
        ),
        select("PodDisruptionBudget"),
        services=select("Service"),
    )


def _is_chain_object(item: Object) -> bool:
    labels = item["metadata"].get("labels") or {}
    return KIND_LABELS.items() <= labels.items() and labels.get(ROLE_LABEL) in CHAINS


def read_chains(context: OperationContext) -> DeployedChains:
    """Read the chain objects of the cluster, without their ownership. Raises `StepFailed` if that is not possible."""
    api = context.connections.kubernetes
    with translate_kubernetes_errors("reading the chain replicas"):
        lists = {kind: api.list(version, kind, NAMESPACE) for kind, version in _NAMESPACED_KINDS.items()}
        lists["PersistentVolume"] = api.list("v1", "PersistentVolume")
    return parse_chains({**item, "kind": kind} for kind, items in lists.items() for item in items)


def _add_history(chains: DeployedChains, context: OperationContext) -> DeployedChains:
    def is_owned(item: Object, step_suffix: str) -> bool:
        return classify_object(context, f"kubernetes/{item['metadata']['name']}-{step_suffix}", item).owned

    return DeployedChains(
        tuple(replace(item, is_owned=is_owned(item.stateful_set, "statefulset")) for item in chains.replicas),
        tuple(budget for budget in chains.budgets if is_owned(budget, "budget")),
        _list_unverified(context),
        services=tuple(service for service in chains.services if is_owned(service, "service")),
    )


def _list_unverified(context: OperationContext) -> frozenset[str]:
    names = set()
    for row in context.ownership.current_rows:
        if row.kind is RecordKind.INTENT and row.step.endswith("-statefulset"):
            names.add(row.step.removeprefix("kubernetes/").removesuffix("-statefulset"))
        elif row.kind in COMPLETION_KINDS and row.step == "verify/claims":
            names.clear()
    return frozenset(names)


def load_deployed(builder: PlanBuilder, context: OperationContext) -> None:
    """Read the cluster's replicas for `get_deployed`, if it has an API yet and the plan can concern chains."""
    had_chains = "kubernetes/chains-namespace" in builder.completed_steps
    if "kubernetes" not in context.connections.systems or not (had_chains or builder.list_chain_workloads()):
        return

    def read() -> DeployedChains:
        if not context.connections.kubernetes.ready():  # Each list would wait for its timeout.
            raise StepFailed("the Kubernetes API is not ready", "retry")
        return _add_history(read_chains(context), context)

    try:
        builder.cache[_CACHE_KEY] = call_with_retries(read)
    except MeshlabError as error:
        builder.cache[_CACHE_KEY] = DeployedChains(read_error=str(error))


def assume_deployed(builder: PlanBuilder, earlier: PlanBuilder) -> None:
    """Let an offline plan start from the replicas of an `earlier` one, as if they were Ready and had data."""
    pod = {"metadata": {}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}
    replicas = []
    for workload in earlier.list_chain_workloads():
        for replica in list_planned_replicas(earlier, workload):
            volumes = []
            for volume in replica.volumes:
                bound = {"spec": {"capacity": {"storage": str(int(volume.size))}}}
                volumes.append(DeployedVolume(volume.name, build_claim(replica, volume), bound))
            replicas.append(DeployedReplica(build_stateful_set(replica), pod, tuple(volumes), is_owned=True))
    builder.cache[_CACHE_KEY] = DeployedChains(tuple(replicas))


def require_deployed(builder: PlanBuilder, context: OperationContext) -> DeployedChains:
    """Read the cluster's replicas for a plan that cannot be made without them. Raises `CannotPlan` otherwise."""
    load_deployed(builder, context)
    deployed = get_deployed(builder)
    if deployed.read_error:
        raise CannotPlan(f"cannot read the chain replicas: {deployed.read_error}")
    return deployed


def get_deployed(builder: PlanBuilder) -> DeployedChains:
    """Return what `load_deployed` read; nothing for an offline plan."""
    deployed: DeployedChains = builder.cache.get(_CACHE_KEY, DeployedChains())
    return deployed


def list_planned_replicas(builder: PlanBuilder, workload: Workload) -> Sequence[ChainReplica]:
    """Return a workload's replicas under the names that they have, or will have, in the cluster."""
    return list_replicas(builder.topology, workload, get_deployed(builder).name_replicas(workload))
