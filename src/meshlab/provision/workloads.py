"""Plan the deployment of the spec's Vault and chain nodes to a running cluster, and their removal.

The steps are those of a bring-up. meshlab owns the objects that it creates, but not the cluster.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from meshlab.live.circuit_breaker import share_breaker
from meshlab.live.target import Target
from meshlab.model import Topology, Workload
from meshlab.provision.adopt import CHECK_DURATION, is_adopted
from meshlab.provision.manifests import chains, storage
from meshlab.provision.manifests.vault import Manifest
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.ownership import NotOwned
from meshlab.provision.plan.builder import MIB, CannotPlan, PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.planner import build_plan
from meshlab.provision.run.attach import find_open_plan
from meshlab.provision.state.backup_bucket import BUCKET_ENTRY, OPENPGP_KEY_ENTRY
from meshlab.provision.state.records import COMPLETION_KINDS, RecordKind
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.backups import add_backup_steps
from meshlab.provision.systems.chains.deployed import get_deployed, load_deployed
from meshlab.provision.systems.chains.host_ports import explain_open_host_ports
from meshlab.provision.systems.chains.system import SYSTEM as CHAINS
from meshlab.provision.systems.chains.volumes import require_space_to_grow
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.network_policies import explain_unknown_enforcement
from meshlab.provision.systems.kubernetes.objects import ApplyManifest, format_path
from meshlab.provision.systems.kubernetes.secrets import SecretObject
from meshlab.provision.systems.kubernetes.steps import API_READY_STEP, add_apply_step, add_delete_step
from meshlab.provision.systems.monitoring import add_monitoring_steps
from meshlab.provision.systems.prometheus.verification import SYSTEM as PROMETHEUS
from meshlab.provision.systems.secret_store.operations import ArchiveSecrets
from meshlab.provision.systems.secret_store.steps import SECRET_STORE_DURATION
from meshlab.provision.systems.vault.rollout import add_vault_rollout
from meshlab.provision.systems.vault.steps import add_vault_steps
from meshlab.provision.systems.vault.system import SYSTEM as VAULT
from meshlab.provision.systems.verify import add_partial_verification
from meshlab.provision.systems.workloads import (
    CheckPrerequisites,
    read_cluster_uid,
    require_same_cluster,
)

_DIRECTORIES_PER_GENERATION = 100
"""Local volumes keep the files of a destroyed Vault, so the next one starts in another directory."""
_REMOVAL_STAGES = {"StatefulSet": 0, "PersistentVolumeClaim": 1, "Namespace": 3}
"""The order in which a removal deletes the kinds. Each stage waits for the one before it."""
_OTHER_KINDS_STAGE = 2
_REMOVAL_REASONS = {
    "PersistentVolumeClaim": "Releases the volume. The reclaim policy of its StorageClass may delete the data.",
    "PersistentVolume": "The files stay in the folder on the node.",
    "Namespace": "It is kept if it holds anything that meshlab did not create.",
}
_STORAGE_CLASS_MESSAGE = (
    "the cluster already has a StorageClass named local, which this meshlab state did not create. Set"
    " `storage-class: local`, or another existing class, on each workload instead of `storage-path`: meshlab then"
    " claims volumes from that class, and never changes or deletes it. If meshlab created the class, use that"
    " state's target or restore its backup"
)


@share_breaker()
def plan_workloads(
    topology: Topology, target: Target, *, compare_live: bool = True, report_only: bool = False
) -> Plan:
    """Return the plan that deploys or updates the workloads. The options are those of `build_plan`.

    Raises
    ------
    CannotPlan
        The spec has nothing to deploy, Kubernetes is not bound, or an object belongs to someone else.
    """
    is_foreign = is_adopted(topology, target)
    open_ports: list[str] = []

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        builder.only_workloads = True
        context = observed.context
        is_own_cluster = not is_foreign and "kubernetes" in context.connections.systems
        if is_own_cluster:
            require_default_storage(topology)
        elif is_foreign and compare_live and not report_only:
            _require_shamir_seal(builder)
        if compare_live:
            load_deployed(builder, context)
        if is_own_cluster and not report_only:
            require_space_to_grow(builder, context)
        if not is_own_cluster:
            builder.topology = with_shamir_seal(builder.topology)
        workloads = _select_workloads(builder)
        _add_prerequisites(builder, _read_server(context) if compare_live else "", workloads)
        add_object_steps(
            builder, is_own_cluster=is_own_cluster, generation=observed.journal.read_generation()
        )
        if compare_live:
            add_vault_rollout(builder, context, report_only=report_only)
        add_backup_steps(builder, context if compare_live else None, has_etcd=False)
        add_monitoring_steps(builder, context if compare_live else None, has_etcd=is_own_cluster)
        _add_verification(builder, workloads)
        if compare_live and not (report_only or context.is_modelled):
            open_ports.extend(explain_open_host_ports(builder, is_own_cluster=is_own_cluster))
            if target.real:
                open_ports.extend(explain_unknown_enforcement(builder))
        if compare_live and is_foreign:
            tie_to_cluster(builder, context)

    try:
        plan = build_plan(
            topology,
            target,
            f"Deploy the workloads of {topology.name}",
            add_steps,
            purpose="bring-up",
            fresh=report_only,
            compare_live=compare_live,
            report_only=report_only,
        )
    except NotOwned as error:
        if any(resource.description.startswith("Kubernetes StorageClass") for resource in error.resources):
            error.args = (_STORAGE_CLASS_MESSAGE,)
            raise
        error.add_note("To adopt only these objects, keep `--only workloads` (Python: only='workloads').")
        raise
    # A run that is already approved can finish.
    if open_ports and not find_open_plan(target, topology.name, lambda stored: stored.hash == plan.hash):
        raise CannotPlan("\n".join(open_ports))
    return plan


def add_object_steps(builder: PlanBuilder, *, is_own_cluster: bool, generation: int = 0) -> None:
    """Add the steps of Vault and the chains, and of their StorageClass. `generation` counts the earlier destroys."""
    if not all(workload.storage_class for workload in _list_deployable(builder)):
        reason = "Volumes are on local disks, so binding waits until the pod is scheduled."
        add_apply_step(builder, "storage-class", storage.build_storage_class(), reason, API_READY_STEP)
    first_directory = 1 + _DIRECTORIES_PER_GENERATION * generation
    add_vault_steps(builder, pinned=not is_own_cluster, first_directory=first_directory)
    CHAINS.bring_up(builder)


def require_default_storage(topology: Topology) -> None:
    """Refuse other storage for a cluster that meshlab creates, whose workloads use Talos user volumes."""
    for workload in topology.workloads:
        if workload.storage_class or workload.storage_path:
            raise CannotPlan(
                f"{workload.name}: `storage-class` and `storage-path` apply to --only workloads, on a cluster that"
                " meshlab did not create. Remove them to use Talos user volumes"
            )


def _require_shamir_seal(builder: PlanBuilder) -> None:
    """Refuse the ``awskms`` seal, whose key and instance role only a full bring-up creates."""
    vault = builder.find_vault()
    if vault and vault.machines and vault.seal == "awskms":
        raise CannotPlan(
            f"{vault.name}: `seal: awskms` needs a KMS key and an instance role, which meshlab creates only with a"
            " cluster of its own. Set `seal: shamir`. A Vault that `--only workloads` has deployed already has that"
            " seal, so the edit restarts nothing"
        )


def with_shamir_seal(topology: Topology) -> Topology:
    """Return the topology with the seal that Vault has in a cluster that meshlab did not create.

    Only previews, `check`, drift and recoveries use this for a spec with another seal. A plan refuses that spec.
    """
    vault = next((workload for workload in topology.workloads if workload.seal == "awskms"), None)
    return topology.with_component(replace(vault, seal="shamir")) if vault else topology


def _list_deployable(builder: PlanBuilder) -> list[Workload]:
    candidates = (builder.find_vault(), *builder.list_chain_workloads())
    return [workload for workload in candidates if workload and workload.machines]


def _select_workloads(builder: PlanBuilder) -> list[Workload]:
    workloads = _list_deployable(builder)
    if not workloads and not get_deployed(builder).list_departing(workloads=()):
        raise CannotPlan(
            f"{builder.topology.name} has no Vault or chain node to deploy: add a workload with a `role` and `machines`"
        )
    for workload in workloads:
        if not workload.image or workload.storage < MIB:
            raise CannotPlan(f"{workload.name}: set `image` and `storage` (such as 10GiB) in the spec")
        if workload.storage_class and workload.storage_path:
            raise CannotPlan(f"{workload.name}: set either `storage-class` or `storage-path`")
    return workloads


def _read_server(context: OperationContext) -> str:
    if "kubernetes" not in context.connections.systems:
        raise CannotPlan(
            "this plan needs a running cluster: pass --kubeconfig FILE (Python: bind(kubernetes=...))"
        )
    return context.connections.kubernetes.server


def _add_prerequisites(builder: PlanBuilder, server: str, workloads: Sequence[Workload]) -> None:
    machines = {name for workload in workloads for name in workload.machines}
    storage_classes = {workload.storage_class for workload in workloads} - {""}
    builder.add(
        API_READY_STEP,
        CheckPrerequisites(machines=sorted(machines), storage_classes=sorted(storage_classes)),
        title="Check the Kubernetes cluster",
        why="The API must respond, and the Nodes and StorageClasses that the plan uses must exist.",
        duration=CHECK_DURATION,
        natural_key=server,
    )


def _add_verification(builder: PlanBuilder, workloads: Sequence[Workload]) -> None:
    expectations = {system.name: system.build_expectations(builder) for system in (VAULT, CHAINS, PROMETHEUS)}
    if vault := builder.find_vault():
        expectations["vault_nodes"] = list(vault.machines)
    names = dict.fromkeys(name for workload in workloads for name in workload.machines)
    add_partial_verification(
        builder, "the workloads", expectations, list(map(builder.topology.machine, names))
    )


def tie_to_cluster(builder: PlanBuilder, context: OperationContext) -> None:
    """Make the steps, and so their approval, valid for one cluster: that of the earlier deployments, if any."""
    deployed = list_deployed_steps(builder.topology, builder.target)
    uid = deployed[0].declaration.cluster_uid if deployed else read_cluster_uid(context)
    require_same_cluster(context, uid)
    builder.steps = [step.tied_to_cluster(uid) for step in builder.steps]


def has_only_workloads(topology: Topology, target: Target) -> bool:
    """Return whether this state has deployed workloads to a cluster that it did not create."""
    return is_adopted(topology, target) and bool(list_deployed_steps(topology, target))


def list_deployed_steps(topology: Topology, target: Target) -> list[Step]:
    """Return the steps that may have created an object in someone else's cluster since the last destroy.

    They come from the journal, so they include objects that the spec no longer has.
    """
    workspace = Workspace.locate(target, topology.name)
    with workspace.open_journal() as journal:
        prefix = f"bring-up-{journal.read_generation()}-"
        attempted = dict.fromkeys(
            (row.run, row.step)
            for row in journal.records()
            if row.run.startswith(prefix) and row.kind in (RecordKind.INTENT, *COMPLETION_KINDS)
        )
    paths = {run: workspace.run(run).plan for run, _ in attempted}
    steps = []
    for run, path in paths.items():
        if not path.exists():
            continue
        for step in Plan.load(path):
            # Only the steps for someone else's cluster are tied to a cluster's UID.
            if (run, step.id) in attempted and step.declaration.cluster_uid and any(iter_objects(step)):
                steps.append(step)
    return steps


def iter_objects(step: Step) -> Iterator[Manifest]:
    """Yield a reference to the object that a step applies, and to each claim of a StatefulSet."""
    operation = step.read_operation()
    if isinstance(operation, ApplyManifest | SecretObject):
        yield from operation.list_objects()


def index_objects(steps: Sequence[Step]) -> dict[str, Manifest]:
    """Return the objects of these steps by their description, such as ``Secret vault/vault-tls``."""
    return {f"{item['kind']} {format_path(item)}": item for step in steps for item in iter_objects(step)}


def plan_workload_removal(topology: Topology, target: Target, *, compare_live: bool = True) -> Plan:
    """Return the plan that deletes what `plan_workloads` created or adopted, and nothing else.

    Raises
    ------
    CannotPlan
        The journal records no such deployment.
    """
    objects = index_objects(list_deployed_steps(topology, target))
    if not objects:
        raise CannotPlan(
            f"{target.directory} records no workloads of {topology.name} on an existing cluster, so there is nothing"
            " to remove. The workloads of a cluster that meshlab created are destroyed with it"
        )

    def add_steps(builder: PlanBuilder, observed: ObservedState) -> None:
        _add_prerequisites(builder, _read_server(observed.context), ())
        stages: dict[int, list[str]] = {}
        for name, item in objects.items():
            stages.setdefault(_REMOVAL_STAGES.get(item["kind"], _OTHER_KINDS_STAGE), []).append(name)
        for stage in sorted(stages):
            previous = builder.leaf_steps
            for name in stages[stage]:
                reason = _REMOVAL_REASONS.get(
                    objects[name]["kind"], "meshlab created or adopted it for the workloads."
                )
                add_delete_step(builder, objects[name], reason, *previous)
        # The next Vault could not open this one's backups, so they must not pass for its own.
        backup_entries = (
            [BUCKET_ENTRY, OPENPGP_KEY_ENTRY] if BUCKET_ENTRY in observed.context.secret_store else []
        )
        builder.add(
            "remove/strongbox",
            ArchiveSecrets(prefixes=[*(f"{role} " for role in ("vault", *chains.CHAINS)), *backup_entries]),
            title="Archive the secrets of the workloads",
            why="Vault's keys stay archived in the secret store; the next deployment generates new ones.",
            duration=SECRET_STORE_DURATION,
            needs=builder.leaf_steps,
            system="strongbox",
            intent="remove",
        )
        if compare_live:
            tie_to_cluster(builder, observed.context)

    name = f"Destroy the workloads of {topology.name}"
    return build_plan(topology, target, name, add_steps, purpose="destroy", compare_live=compare_live)
