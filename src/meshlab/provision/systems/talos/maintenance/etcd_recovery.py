"""Disaster recovery of etcd: save a snapshot, wipe the remaining members, and bootstrap from the snapshot.

Source: siderolabs/talos v1.14.0-rc.1, ``pkg/system/services/etcd.go`` of machined.
"""

import hashlib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from meshlab.base.units import humanize_bytes
from meshlab.live.talos.errors import TalosError
from meshlab.live.talos.etcd_database import EtcdBackupStream, InvalidEtcdBackupError
from meshlab.live.talos.system_volumes import list_runtime_partitions
from meshlab.model import LiveError
from meshlab.provision.plan.destruction import Destroys
from meshlab.provision.plan.outcome import Absent, Found, Probe, Result, StepFailed
from meshlab.provision.plan.settings import setting
from meshlab.provision.plan.step import Step
from meshlab.provision.plan.traits import Trait
from meshlab.provision.state.snapshot_store import EncryptedSnapshotStore
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import ActionOperation
from meshlab.provision.systems.results import SnapshotResult
from meshlab.provision.systems.retries import query_each
from meshlab.provision.systems.talos.calls import (
    MachineOperation,
    list_etcd_members,
    read_etcd_state,
    translate_talos_errors,
)

DATABASE_PATH = "/var/lib/etcd/member/snap/db"
EMPTY_STATE = "Preparing"
"""The state of the etcd service while it has no data and is waiting to bootstrap or join."""
CHUNK_BYTES = 1 << 16
FLUSH_WAIT_S = 1.0
"""Long enough for etcd to flush the applied entries (``--backend-batch-interval`` is 100 ms)."""


@dataclass(kw_only=True)
class SaveEtcdSnapshot(ActionOperation, MachineOperation):
    """Save one node's etcd data, encrypted, in the state directory. Works without quorum."""

    name = "talos.save-etcd"
    traits = Trait.RUNS_WITHOUT_STATE | Trait.RUNS_WHILE_LOCKED
    repeatable = True
    destroys = Destroys.NOTHING

    def name_resource(self) -> str:
        return "etcd snapshot"

    def perform(self, context: OperationContext) -> Result:
        store = open_snapshot_store(context)
        name = f"etcd-{store.choose_timestamp()}"
        with translate_talos_errors(self.step.title), self.connect(context) as client:
            snapshot = EtcdBackupStream(_stream_etcd_data(client, context))
            try:
                size_bytes = store.save(name, snapshot, lambda _: snapshot.kind)
            except InvalidEtcdBackupError as error:
                raise StepFailed(f"{self.step.title}: {error}", "retry") from None
        return SnapshotResult(
            name=name,
            message=f"saved encrypted snapshot {name} ({humanize_bytes(size_bytes)})",
            details={"bytes": size_bytes, "kind": snapshot.kind},
        )


@dataclass(kw_only=True)
class WipeEtcdData(MachineOperation):
    """Wipe EPHEMERAL and etcd's data, and reboot. The node's config, identity and user volumes are preserved."""

    name = "talos.empty-etcd"
    restarts_machines = True
    destroys = Destroys.EPHEMERAL

    def probe(self, context: OperationContext) -> Probe:
        state = read_etcd_state(context, self.address)
        return Found.with_details(etcd=state) if state == EMPTY_STATE else Absent(f"etcd is {state}")

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        address = self.address
        # Listing members requires quorum. Try three times, so that one lost response does not cause a wipe.
        if any(list_etcd_members(context, address) for _ in range(3)):
            return (f"etcd on {address} has regained quorum; no recovery is needed",)
        return ()

    def perform(self, context: OperationContext) -> Result:
        with translate_talos_errors(self.step.title, mutating=True), self.connect(context) as client:
            client.reset(graceful=False, reboot=True, wipe=list_runtime_partitions(client))
        return self.wait_for_probe(context, context.target.timeouts.machine_running)


@dataclass(frozen=True, kw_only=True)
class SnapshotSource:
    """Where a restore gets its snapshot. One of `saved_by`, `stored_name` and `file` is set.

    Attributes
    ----------
    saved_by
        The earlier step that takes it.
    stored_name
        Its name in the snapshot store.
    file, sha256
        Its path, and the hash that the file had when the plan was made.
    kind
        For a snapshot that exists, whether it is etcd's own snapshot or a copy of its database file.
    """

    saved_by: str = ""
    stored_name: str = setting(key="copy", default="")
    file: str = ""
    kind: str = ""
    sha256: str = ""


@dataclass(kw_only=True)
class RestoreEtcd(MachineOperation):
    """Bootstrap etcd on one node from a snapshot, once every remaining node of `control_plane` is wiped."""

    name = "talos.recover-etcd"
    always_erases = ("everything written to etcd after the snapshot",)
    destroys = Destroys.LATER_WRITES

    control_plane: list[str]
    snapshot: SnapshotSource = setting(inline=True)

    def probe(self, context: OperationContext) -> Probe:
        address = self.address
        if members := list_etcd_members(context, address):
            return Found.with_details(members=len(members))
        state = read_etcd_state(context, address)
        if state != EMPTY_STATE:  # etcd is starting after the bootstrap, or the member list response was lost
            raise StepFailed(f"etcd on {address} is {state} but lists no members yet", "retry")
        return Absent("no etcd member is listed yet")

    def find_unmet_preconditions(self, context: OperationContext) -> tuple[str, ...]:
        states = {address: read_etcd_state(context, address) for address in self.control_plane}
        return tuple(
            f"etcd on {address} is {state}, not wiped: the restore needs empty etcd data"
            for address, state in states.items()
            if state != EMPTY_STATE
        )

    def perform(self, context: OperationContext) -> Result:
        timeouts = context.target.timeouts
        with translate_talos_errors(self.step.title, mutating=True), self.connect(context) as client:
            snapshot = EtcdBackupStream(self._read_snapshot(context))
            client.etcd_recover(snapshot, timeout_s=timeouts.machine_running)
            # A raw database file lacks the integrity hash that a snapshot has.
            client.bootstrap(recover_etcd=True, recover_skip_hash_check=snapshot.kind == "database")
        return self.wait_for_probe(context, timeouts.etcd_voters)

    def _read_snapshot(self, context: OperationContext) -> Iterable[bytes]:
        if self.snapshot.file:
            return read_planned_file(self.step, Path(self.snapshot.file), self.snapshot.sha256)
        name = self.snapshot.stored_name
        if not name:
            name = context.require_result(self.snapshot.saved_by).read_as(SnapshotResult).name
        return (part for chunk in open_snapshot_store(context).read(name) for part in _split_chunk(chunk))


@dataclass(kw_only=True)
class RestartKubelets(ActionOperation):
    """Restart the kubelets at `addresses`. An unreachable machine is reported, and does not block a recovery."""

    name = "talos.restart-kubelets"
    always_restarts = ("the kubelets",)
    repeatable = True
    systems = ("talos",)
    destroys = Destroys.POD_SCRATCH

    addresses: list[str]

    def perform(self, context: OperationContext) -> Result:
        def restart(address: str) -> str:
            try:
                with context.connections.talos(address) as client:
                    client.service_restart("kubelet")
            except LiveError:
                return ""
            return address

        restarted = query_each(restart, self.addresses)
        if missed := ",".join(address for address in self.addresses if address not in restarted):
            return Result(
                message=f"warning: some restarts failed; run `talosctl -n {missed} service kubelet restart`"
            )
        return Result()


def _stream_etcd_data(client: Any, context: OperationContext) -> Iterator[bytes]:
    """Yield an etcd snapshot, or the raw database file if that fails.

    A stopped or leaderless etcd may not serve a snapshot. It accepts no writes either, so its file is consistent.
    """
    chunks = client.etcd_snapshot()
    try:
        first_chunk = next(chunks)
    except TalosError:
        context.stop.wait(FLUSH_WAIT_S)
        yield client.read(DATABASE_PATH, timeout_s=600.0)
        return
    yield first_chunk
    yield from chunks


def open_snapshot_store(context: OperationContext, *, local_only: bool = False) -> EncryptedSnapshotStore:
    """Return the store of the cluster's encrypted snapshots."""
    workspace = Workspace.locate(context.target, context.cluster)
    return EncryptedSnapshotStore(workspace, context.secret_store, None if local_only else context.target)


def read_planned_file(step: Step, path: Path, sha256: str) -> Iterable[bytes]:
    """Return the chunks of a snapshot file, unless it differs from the one that the plan validated."""
    with path.open("rb") as file:
        if hashlib.file_digest(file, "sha256").hexdigest() != sha256:
            raise StepFailed(f"{step.title}: {path} has changed since planning; plan again")
    return read_chunks(path)


def read_chunks(path: Path) -> Iterator[bytes]:
    """Yield a file in chunks that fit in a gRPC message."""
    with path.open("rb") as file:
        while chunk := file.read(CHUNK_BYTES):
            yield chunk


def _split_chunk(chunk: Any) -> Iterator[bytes]:
    return (chunk[start : start + CHUNK_BYTES] for start in range(0, len(chunk), CHUNK_BYTES))
