"""The data guard: list the data that goes with a wiped or removed machine, and require consent for last copies.

The list is made when planning, and again just before each wipe, because a replica can fail in between. A destroy
takes its own APIs down, so it lists all machines again before its first removal.

A `DataCopy` is data at a path on one node. A `DataLoss` is the loss of one, with the nodes that still have the data.
The user approves a plan by typing a phrase, and gives consent by adding the names of the losses to it. A wipe's scope
is Talos's EPHEMERAL partition, all its system volumes, or the whole machine with its data disks.
"""

import re
import threading
from collections.abc import Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace

from meshlab.model import MeshlabError, Topology
from meshlab.provision.guard.stored_data import (
    RAW_DEVICE,
    DataCopy,
    StoredData,
    read_stored_data,
)
from meshlab.provision.manifests.storage import get_local_path
from meshlab.provision.plan import step_ids
from meshlab.provision.plan.data_loss import (
    LAST_COPY,
    DataLoss,
    format_consent,
    get_last_copy_name,
    list_last_copies,
)
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Reaction, StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Step
from meshlab.provision.state.records import RecordKind
from meshlab.provision.systems.chains.archives import find_deployed_archive, require_archive
from meshlab.provision.systems.chains.head_watch import wait_for_following
from meshlab.provision.systems.chains.running import DeployedReplica
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.talos.calls import PROBE_TIMEOUT_S
from meshlab.provision.systems.talos.maintenance.stored_files import (
    StoredFiles,
    describe_directory,
    is_data_path,
    is_within,
    read_stored_files,
)

UNLISTED = "unlisted-data"
"""``MACHINE:unlisted-data`` stands for whatever could not be listed."""
_MACHINE_SCOPES = (Destroys.EPHEMERAL, Destroys.SYSTEM_VOLUMES, Destroys.MACHINE)
"""From the narrowest to the widest."""
_READER_THREADS = 8
_VAULT_VOLUMES = ("vault-audit", "vault-snapshots")
"""Their data stays on a machine after the spec has dropped them."""


@dataclass(frozen=True)
class _Wipe:
    """What a plan erases on one machine, and the first step that does so."""

    step: Step
    machine: str
    address: str
    scope: Destroys

    @property
    def is_lost(self) -> bool:
        """Whether the user has declared the machine lost. No wipe then precedes the deletion of its Node."""
        return self.step.declaration.disruption.node_action == "delete"


def with_data_losses(plan: Plan, topology: Topology, context: OperationContext) -> Plan:
    """Return the plan with the data that it destroys."""
    addresses = {machine.name: machine.address for machine in topology.machines}
    wipes: dict[str, _Wipe] = {}
    for step in plan.changes:
        scope = step.declaration.destroys
        if scope is None or scope not in _MACHINE_SCOPES:
            continue
        names = [effect.component for effect in step.effects] or step.declaration.machines
        for name in (name for name in names if name in addresses):
            wipe = wipes.get(name) or _Wipe(step, name, addresses[name], scope)
            wipes[name] = replace(wipe, scope=max(scope, wipe.scope, key=_MACHINE_SCOPES.index))
    if not wipes:
        return plan
    if plan.aws_only:
        return replace(plan, losses=tuple(_describe_uncontacted(list(wipes.values()), context)))
    losses = []
    for copy, loss in _Inventory(context, list(wipes.values())).iter_losses():
        is_covered = plan.purpose == "destroy" and _is_covered_by_destroy(copy, topology)
        if not (is_covered and loss.name.endswith(f":{LAST_COPY}")):
            losses.append(replace(loss, needs_consent=False) if is_covered else loss)
    return replace(plan, losses=tuple(dict.fromkeys(losses)))


def _describe_uncontacted(wipes: Sequence[_Wipe], context: OperationContext) -> Iterator[DataLoss]:
    """Yield a loss for each instance of an AWS-only destroy, unless the journal shows that it joined no cluster."""
    rows = context.ownership.current_rows
    was_bootstrapped = any(row.step in ("talos/bootstrap", "omni/cluster") for row in rows)
    launches = {row.step for row in rows if row.kind is RecordKind.INTENT}
    reason = "the data could not be listed with --aws-only"
    for wipe in wipes:
        if was_bootstrapped or f"aws/{wipe.machine}" not in launches:
            yield DataLoss(wipe.step.id, wipe.machine, f"{wipe.machine}:{UNLISTED}", reason)


def _is_covered_by_destroy(copy: DataCopy, topology: Topology) -> bool:
    """Return whether the approval of a destroy is consent enough to lose a copy.

    It is for the spec's own volumes. It is also for unlisted data, so that an unreachable machine cannot prevent the
    removal of resources that AWS bills.
    """
    mounts = [
        get_local_path(workload, volume)
        for workload in topology.workloads
        for volume in (*workload.volumes, *(_VAULT_VOLUMES if workload.role == "vault" else ()))
    ]
    return copy.name.endswith(UNLISTED) or is_within(copy.path, mounts)


def guard_data(step: Step, context: OperationContext, *, attempted: bool = False) -> None:
    """Raise `StepFailed` if a step is about to wipe a last copy that no approval of the run names.

    The steps that dismantle a cluster or an instance are not checked here: earlier steps have removed its APIs.
    """
    scope = step.declaration.destroys
    if scope not in _MACHINE_SCOPES or not step.effects or step_ids.REMOVAL.matches(step.id):
        return
    assert context.journal is not None
    machine = step.effects[0].component
    scope = Destroys.MACHINE if step.intent == "remove" else Destroys.EPHEMERAL
    approved = set(context.journal.approved_wipes())
    if attempted:
        approved.add(f"{machine}:{UNLISTED}")  # An earlier attempt may have reset the machine already.
    inventory = _Inventory(
        context, [_Wipe(step, machine, step.declaration.address, scope)], asks_for_blocks=True
    )
    losses = list(dict.fromkeys(loss for _, loss in inventory.iter_losses()))
    _require_consent(step, losses, approved, "needs-you" if inventory.is_complete else "retry")
    if scope is Destroys.EPHEMERAL and not attempted:
        # The machine returns, and its replicas then download their archives.
        for replica in inventory.list_erased_replicas():
            require_archive(step, context, find_deployed_archive(replica))


def _require_consent(
    step: Step, losses: Sequence[DataLoss], approved: Collection[str], reaction: Reaction
) -> None:
    if missing := [loss for loss in losses if loss.needs_consent and loss.name not in approved]:
        raise StepFailed(
            f"{step.title}: the approval does not cover {'; '.join(map(str, missing))}. Move the data and resume, or"
            f" approve again with these words after the phrase: {format_consent(list_last_copies(missing))}",
            reaction,
        )


class DestroyGate:
    """List a cluster's data once more when its destroy starts or resumes, unless a machine is already wiped."""

    def __init__(self, plan: Plan, topology: Topology | None) -> None:
        self._plan = plan
        self._topology = topology
        self._lock = threading.Lock()
        self._losses: Sequence[DataLoss] | None = None

    def check(self, step: Step, context: OperationContext) -> None:
        """Raise `StepFailed` for every removal while there is a last copy that no approval of the run names."""
        plan, journal = self._plan, context.journal
        if self._topology is None or plan.purpose != "destroy" or plan.aws_only or step.intent != "remove":
            return
        assert journal is not None
        with self._lock:
            if self._losses is None:
                started = {row.step for row in journal.records(plan.run) if row.kind is RecordKind.INTENT}
                has_wiped = any(plan[name].declaration.destroys in _MACHINE_SCOPES for name in started)
                self._losses = () if has_wiped else with_data_losses(plan, self._topology, context).losses
        _require_consent(step, self._losses, journal.approved_wipes(), "needs-you")


class _Inventory:
    """The data on the machines of some wipes, as far as Kubernetes and Talos can list it.

    With `asks_for_blocks`, a chain replica counts as a copy only once it has imported a new block.
    """

    def __init__(
        self, context: OperationContext, wipes: Sequence[_Wipe], *, asks_for_blocks: bool = False
    ) -> None:
        self._asks_for_blocks = asks_for_blocks
        self._context = context
        stored = None
        with suppress(MeshlabError):
            if context.connections.kubernetes.ready():  # Each list would wait for its timeout.
                stored = read_stored_data(context.connections.kubernetes)
        self._has_kubernetes = stored is not None
        self._stored = stored or StoredData((), (), {})
        self._wipes = {self._stored.get_node_name(wipe.machine, wipe.address): wipe for wipe in wipes}
        with ThreadPoolExecutor(_READER_THREADS) as pool:
            self._files = dict(zip(self._wipes, pool.map(self._read_files, self._wipes), strict=True))
        self._unreachable_nodes: set[str] = set()

    @property
    def is_complete(self) -> bool:
        """Whether both APIs answered."""
        return self._has_kubernetes and all(self._files.values())

    def iter_losses(self) -> Iterator[tuple[DataCopy, DataLoss]]:
        """Yield each copy that the wipes erase, and what remains of its data after all of them."""
        for node, wipe in self._wipes.items():
            for copy in filter(self._is_erased, self._iter_copies(node)):
                if copy.chain:
                    yield from ((copy, loss) for loss in self._list_chain_losses(copy, wipe))
                    continue
                replicas = [other for other in self._stored.copies if other.name == copy.name]
                remaining = [other.node for other in replicas if self._remains(other)]
                required = len(replicas) // 2 + 1 if copy.needs_quorum else 1
                name = re.sub(r"[^\w.:/-]+", "_", copy.name)  # The name ends up in a shell command.
                nodes = tuple(sorted(set(remaining)))
                loss = DataLoss(
                    wipe.step.id,
                    wipe.machine,
                    name,
                    copy.kind,
                    other_copies=nodes,
                    needs_consent=len(remaining) < required,
                )
                yield copy, loss

    def list_erased_replicas(self) -> list[DeployedReplica]:
        """Return the chain replicas that lose a volume."""
        erased = {
            (copy.chain, copy.node) for copy in self._stored.copies if copy.chain and self._is_erased(copy)
        }
        return [replica for role, node in sorted(erased) if (replica := self._stored.chains.find(role, node))]

    def _list_chain_losses(self, copy: DataCopy, wipe: _Wipe) -> list[DataLoss]:
        """Return the loss of a chain replica's volume and, if no other replica has the data, that of the last copy.

        Each needs consent, even if the replica is not Ready, because a drain stops it before the wipe.
        """
        replica = self._stored.chains.find(copy.chain, copy.node)
        if replica:
            remaining = self._find_remaining_holders(replica)
            workload = replica.workload
        else:
            # The volume has outlived its StatefulSet. Its network and mode are unknown, so nothing counts as a copy.
            remaining = set()
            workload = copy.chain

        loss = DataLoss(wipe.step.id, wipe.machine, copy.name, copy.kind, tuple(sorted(remaining)))
        if remaining:
            return [loss]
        return [loss, replace(loss, name=get_last_copy_name(workload))]

    def _find_remaining_holders(self, replica: DeployedReplica) -> set[str]:
        """Return the nodes that still have all of a chain replica's data after the wipes."""
        holders = {other.machine for other in self._stored.chains.list_copies(replica)}
        healthy, erased = set(), set()
        for volume in self._stored.copies:
            if volume.chain != replica.role or volume.node not in holders:
                continue
            if volume.healthy:
                healthy.add(volume.node)
            if self._is_erased(volume):
                erased.add(volume.node)

        remaining = healthy - erased  # A replica can have several volumes, and needs them all.
        if remaining and self._asks_for_blocks:
            # A replica can be Ready although it has stopped importing blocks.
            return wait_for_following(self._context, replica.role, remaining)
        return remaining

    def _read_files(self, node: str) -> StoredFiles | None:
        wipe = self._wipes[node]
        if wipe.is_lost:
            return StoredFiles()
        known_paths = [copy.path for copy in self._stored.copies if copy.node == node]
        try:
            with self._context.connections.talos(wipe.address, timeout_s=PROBE_TIMEOUT_S) as client:
                return read_stored_files(client, known_paths)
        except MeshlabError:
            return None

    def _iter_copies(self, node: str) -> Iterator[DataCopy]:
        """Yield the data on a node from every source. Data that could not be listed is a copy too."""
        wipe, files = self._wipes[node], self._files[node]
        yield from self._list_known_copies(node)
        for volume, path in self._find_volumes_losing_keys(node).items():
            yield DataCopy(f"{wipe.machine}:{volume}", "encrypted volume whose key is deleted", node, path)

        # Directories show all that is on EPHEMERAL, but only Kubernetes knows what is on raw disks.
        erases_raw_disks = wipe.scope is Destroys.MACHINE
        unlisted = f"{wipe.machine}:{UNLISTED}"
        if files is None:
            yield DataCopy(unlisted, "Talos could not list the data", node, "/var")
        elif erases_raw_disks and not self._has_kubernetes:
            yield DataCopy(unlisted, "Kubernetes could not list the data", node, "/var")

    def _list_known_copies(self, node: str) -> list[DataCopy]:
        """Return a node's declared volumes, the directories that Talos lists, and the hostPaths that neither covers."""
        machine = self._wipes[node].machine
        files = self._files[node] or StoredFiles()
        copies = [copy for copy in self._stored.copies if copy.node == node]
        for path in files.directories:
            copies.append(DataCopy(f"{machine}:{path}", describe_directory(path), node, path))
        for host_path in self._stored.host_paths:
            if host_path.node != node or not is_data_path(host_path.path):
                continue
            is_listed = is_within(host_path.path, [copy.path for copy in copies])
            if not is_listed:
                copies.append(host_path)
        return copies

    def _find_volumes_losing_keys(self, node: str) -> dict[str, str]:
        """Return the mount point of each volume that cannot be opened after the wipe, by id.

        Omni deletes a machine's KMS key when it leaves the cluster (b1ea5df2, ``cluster_machine_encryption_key.go``).
        """
        wipe, files = self._wipes[node], self._files[node]
        if files is None or wipe.scope is Destroys.EPHEMERAL:
            return {}
        return {
            volume: f"/var/mnt/{volume.removeprefix('u-')}"
            for volume, status in files.encrypted_volumes.items()
            if status.get("encryptionLockedToState")
            or (wipe.step.system == "omni" and set(status.get("configuredEncryptionKeys") or ()) <= {"kms"})
        }

    def _is_erased(self, copy: DataCopy) -> bool:
        """Return whether a copy is lost with the whole machine, with the EPHEMERAL partition, or with its key."""
        if copy.node not in self._wipes:
            return False
        files = self._files[copy.node] or StoredFiles()
        return (
            self._wipes[copy.node].scope is Destroys.MACHINE
            or not is_within(copy.path, [RAW_DEVICE, *files.other_mounts])
            or is_within(copy.path, self._find_volumes_losing_keys(copy.node).values())
        )

    def _remains(self, copy: DataCopy) -> bool:
        """Return whether a replica outlasts the wipes. Its object can still say healthy after an earlier wipe."""
        if not copy.healthy or self._is_erased(copy):
            return False
        if copy.path == RAW_DEVICE:
            return copy.running
        if copy.node in self._unreachable_nodes:
            return False
        for address in self._stored.addresses[copy.node]:
            with (
                suppress(MeshlabError),
                self._context.connections.talos(address, timeout_s=PROBE_TIMEOUT_S) as client,
            ):
                return bool(client.list_directory(copy.path))
        self._unreachable_nodes.add(copy.node)
        return False
