"""Read the parts of a status report that a snapshot lacks: runs, clocks, disks, blockchain lag and expiry dates.

A "run" is the execution of a provisioning plan. A `BackgroundRead` starts a thread at once; its `wait` returns None
after an error or a timeout, which `failure` then describes.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial

from meshlab.api.live.backup_status import BackupStatus, read_backup_status
from meshlab.api.live.capture.parallel import BackgroundRead
from meshlab.api.result import format_name_list
from meshlab.base.parsing.coercion import dig
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.health import unix_time
from meshlab.live.chains import Pod, index_replica_pods, read_inbound_peers
from meshlab.live.initial_data import read_download
from meshlab.live.kubeconfig import Kubeconfig
from meshlab.live.secret import Secret
from meshlab.live.talos.pki import RENEWAL_WINDOW, expiry, get_renewal_time
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import Target
from meshlab.model import Machine, MeshlabError, Topology
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.chains.states import ReplicaState
from meshlab.model.hardware.missing_disks import find_missing_disks
from meshlab.provision.run.handover import catch_up
from meshlab.provision.run.remote_runs import describe_remote_run
from meshlab.provision.run.status import RunStatus, read_run_status
from meshlab.provision.state.backups import describe_outdated_backup
from meshlab.provision.state.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG, Connections
from meshlab.provision.state.secret_store import SecretStore, SecretStoreError
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.chains.addresses import Address, read_addresses
from meshlab.provision.systems.chains.sync_status import ChainSyncStatus, measure_sync_status
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.kubernetes.secrets import VAULT_CERTIFICATE, decode_key_pair
from meshlab.provision.systems.retries import query_each
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.talos.disks import read_member_disks
from meshlab.provision.systems.talos.maintenance.node_health import NodeHealthReport, read_node_health

PEER_DISCOVERY_S = 1800.0
"""The time that peers are assumed to need to find a replica that has started."""


@dataclass(frozen=True)
class ManagedState:
    """Readings from the cluster's journal, secret store and machines. Unread values are absent."""

    run: RunStatus | None = None
    """The unfinished run in the local journal, or else the latest one."""
    remote_run: str = ""
    """The description of a run on another computer."""
    node_health: dict[str, NodeHealthReport] = field(default_factory=dict)
    """The clock offset and volume usage, by machine."""
    chain_sync: dict[str, ChainSyncStatus] = field(default_factory=dict)
    """The lag of each blockchain pod behind its network."""
    ca_expiry_dates: dict[str, str] = field(default_factory=dict)
    """By system: ``talos`` and ``kubernetes``."""
    vault_certificate_dates: dict[str, str] | None = None
    """The expiry date (``ends``), and the date from which a bring-up renews it (``renewed_from``)."""
    credential_dates: dict[str, str] | None = None
    """The same dates for the first Talos or Kubernetes credential to expire."""
    notes: tuple[str, ...] = ()
    """The reads that failed."""
    local_error: MeshlabError | None = None
    """Why the journal or the secret store could not be opened. It is also among the notes."""
    state_problem: str = ""
    """Why no plan can run from this copy of the state: it is behind, or its bucket is unavailable."""
    outdated_backup: str = ""
    """What the last backup of local state lacks."""
    backups: BackupStatus | None = None
    """The last backups of etcd and Vault."""
    is_revision_unchecked: bool = False
    """Whether no lease could be read to show that this copy of the state is the latest."""
    chain_addresses: Sequence[Address] | None = ()
    """The Services of the chains, inside the cluster and outside. None if they could not be read."""
    missing_disks: dict[str, list[str]] = field(default_factory=dict)
    """The spec's data disks that Talos does not list, for each machine whose disks were read."""
    inbound_peers: dict[str, int] = field(default_factory=dict)
    """The number of peers that connected to each blockchain pod, once it has run for `PEER_DISCOVERY_S`."""
    is_emulated: bool = False
    """Whether the cluster is emulated, so that only a run in the local journal can have built it."""


def is_managed(topology: Topology, target: Target) -> bool:
    """Return whether meshlab's state on a target describes the cluster that the target reaches.

    The user's own clients may belong to a cluster that meshlab did not create. They may also lack the permissions
    for provisioned resources, so they count only if the cluster's credentials are stored.
    """
    if target.clients is None:
        return True
    with Connections.read_only(target, topology.name) as connections:
        return KUBECONFIG in connections.secret_store and not connections.is_foreign_cluster


def read_managed_state[ValueT](
    topology: Topology, target: Target, snapshot: Snapshot, timeout_s: float
) -> ManagedState:
    """Read the state within one deadline. Only the machines that responded in `snapshot` are contacted."""
    notes: list[str] = []

    def finish(subject: str, read: BackgroundRead[ValueT]) -> ValueT | None:
        value = read.wait()
        if read.failure:
            notes.append(f"{subject} could not be read: {read.failure}")
        return value

    machines = [machine for machine in topology.machines if snapshot.covers("TalosMachine", machine.name)]
    disk_read = BackgroundRead(partial(_read_missing_disks, topology, target, machines), timeout_s)
    node_read = BackgroundRead(partial(_read_nodes, topology, target, machines), timeout_s)
    chain_reads = _ChainReads(topology, target, snapshot, timeout_s)
    revision_read = BackgroundRead(partial(_find_state_problem, topology, target), timeout_s)
    try:
        has_state = is_managed(topology, target)
    except MeshlabError:  # the snapshot's notes say that the stored credentials cannot be read
        has_state = False
    remote_run = None
    backups = None
    if has_state or target.state is not None:
        lease_read = BackgroundRead(partial(describe_remote_run, topology, target), timeout_s)
        backup_read = BackgroundRead(partial(read_backup_status, topology, target), timeout_s)
        backups = finish("The backups", backup_read)
        remote_run = finish("Runs on other computers", lease_read)
    node_health = finish("Clocks and volumes", node_read) or {}
    unread_machines = [machine.name for machine in machines if machine.name not in node_health]
    if unread_machines and not node_read.failure:
        notes.append(f"The clocks and volumes of {format_name_list(unread_machines)} could not be read.")
    missing_disks = finish("The disks", disk_read) or {}
    unread_machines = [name for name in node_health if name not in missing_disks]
    if unread_machines and not disk_read.failure:
        notes.append(f"The disks of {format_name_list(unread_machines)} could not be read.")
    state_problem = finish("The state's revision", revision_read)
    chains = chain_reads.finish()
    notes += chains.notes
    state = replace(
        chains,
        remote_run=remote_run or "",
        node_health=node_health,
        missing_disks=missing_disks,
        notes=tuple(notes),
        state_problem=state_problem or "",
        backups=backups,
        is_revision_unchecked=state_problem is None,
        is_emulated=not target.real,
    )
    try:
        # A bring-up has a run before it has stored any credentials.
        state = replace(state, run=read_run_status(target, topology.name))
        if not state_problem:
            state = replace(
                state, outdated_backup=describe_outdated_backup(Workspace.locate(target, topology.name))
            )
        return _add_expiry_dates(state, topology, target) if has_state else state
    except MeshlabError as error:
        return replace(
            state, notes=(f"The local state could not be read: {error}", *notes), local_error=error
        )


def read_chain_state(
    topology: Topology, target: Target, snapshot: Snapshot, timeout_s: float
) -> ManagedState | None:
    """Read only the chains' lag and addresses, which need no stored state. None if the cluster has no chain replica."""
    return _ChainReads(topology, target, snapshot, timeout_s).finish() if index_replicas(snapshot) else None


class _ChainReads:
    """Reads each live replica by pod, whether or not the spec lists it. One that hangs does not delay the others.

    A NetworkPolicy may block the count of inbound peers and allow reading the lag, so these are separate reads.
    """

    def __init__(self, topology: Topology, target: Target, snapshot: Snapshot, timeout_s: float) -> None:
        self._connect = partial(Connections.read_only, target, topology.name)
        self._down_nodes = {node.name for node in snapshot.get_records("Node") if node.health.state == "down"}
        self._lags: dict[str, BackgroundRead[ChainSyncStatus]] = {}
        self._peers: dict[str, BackgroundRead[int | None]] = {}
        for (role, node), pod in index_replicas(snapshot).items():
            name = pod["metadata"]["name"]
            self._lags[name] = BackgroundRead(partial(self._read_lag, pod, role, node), timeout_s)
            if node not in self._down_nodes and _get_uptime_s(pod) >= PEER_DISCOVERY_S:
                self._peers[name] = BackgroundRead(partial(self._read_peers, role, name), timeout_s)
        self._addresses = BackgroundRead(self._read_addresses, timeout_s) if self._lags else None

    def finish(self) -> ManagedState:
        """Wait for the reads, and return a state that has only their results."""
        if self._addresses is None:
            return ManagedState()
        addresses = self._addresses.wait()
        failure = self._addresses.failure
        lags = {pod: read.wait() or ChainSyncStatus(lag_s=None) for pod, read in self._lags.items()}
        peers = {pod: count for pod, read in self._peers.items() if (count := read.wait()) is not None}
        return ManagedState(
            chain_sync=lags,
            inbound_peers=peers,
            chain_addresses=addresses,
            notes=(f"The chains' addresses could not be read: {failure}",) if failure else (),
        )

    def _read_lag(self, pod: Pod, role: str, node: str) -> ChainSyncStatus:
        if node in self._down_nodes:
            return ChainSyncStatus(lag_s=None)
        with self._connect() as connections:
            if download := read_download(connections.kubernetes, pod):
                return ChainSyncStatus(lag_s=None, role=role, download=download)
            if not _is_running(pod):
                return ChainSyncStatus(lag_s=None, role=role, state=ReplicaState.DOWN)
            name = pod["metadata"]["name"]
            return measure_sync_status(connections.kubernetes, {name: role})[name]

    def _read_peers(self, role: str, name: str) -> int | None:
        with self._connect() as connections:
            return read_inbound_peers(connections.kubernetes, role, name)

    def _read_addresses(self) -> Sequence[Address]:
        with self._connect() as connections:
            return read_addresses(connections.kubernetes)


def _find_state_problem(topology: Topology, target: Target) -> str | None:
    """Return why this copy cannot be used, "" if it can, or None if that is unknown."""
    try:
        return "" if catch_up(topology, target) else None
    except SecretStoreError:  # reported as `local_error`
        return ""
    except MeshlabError as error:
        return str(error)


def _add_expiry_dates(state: ManagedState, topology: Topology, target: Target) -> ManagedState:
    with open_context(target, topology.name) as context, suppress(SecretStoreError):
        state = replace(state, ca_expiry_dates=read_ca_expiry_dates(context))
        state = replace(state, vault_certificate_dates=read_vault_certificate_dates(context.secret_store))
        state = replace(state, credential_dates=read_credential_dates(context.secret_store))
    return state


def _read_nodes(
    topology: Topology, target: Target, machines: Sequence[Machine]
) -> dict[str, NodeHealthReport]:
    if not machines:
        return {}
    with open_context(target, topology.name) as context:
        reports = query_each(lambda machine: read_node_health(context, machine.address), machines)
    return {
        machine.name: report for machine, report in zip(machines, reports, strict=True) if report is not None
    }


def _read_missing_disks(
    topology: Topology, target: Target, machines: Sequence[Machine]
) -> dict[str, list[str]]:
    if not machines:
        return {}

    def read(machine: Machine) -> list[str]:
        if all(disk.system for disk in machine.disks):
            return []
        disks = read_member_disks(context, machine.address)
        return find_missing_disks(machine, (disk.name for disk in disks if disk.transport != "iscsi"))

    with open_context(target, topology.name) as context:
        results = zip(machines, query_each(read, machines), strict=True)
    return {machine.name: disks for machine, disks in results if disks is not None}


def index_replicas(snapshot: Snapshot) -> dict[tuple[str, str], Pod]:
    """Return the blockchain pods by (role, node)."""
    return index_replica_pods(pod.data for pod in snapshot.get_records("Pod") if pod.namespace == NAMESPACE)


def _get_uptime_s(pod: Pod) -> float:
    """Return for how long all of a pod's clients have run."""
    statuses = dig(pod, "status", "containerStatuses") or ()
    starts = (unix_time(dig(status, "state", "running", "startedAt")) for status in statuses)
    return min((time.time() - start if start else 0.0 for start in starts), default=0.0)


def _is_running(pod: Pod) -> bool:
    """Return False if a pod's status shows that it has not started, or that one of its clients has exited."""
    status = pod.get("status") or {}
    states = (container.get("state") or {} for container in status.get("containerStatuses") or ())
    return status.get("phase") != "Pending" and not any(
        state.keys() & {"waiting", "terminated"} for state in states
    )


def read_vault_certificate_dates(store: SecretStore) -> dict[str, str] | None:
    """Return the expiry and renewal dates of Vault's certificate, or None if it is not stored."""
    key_pair = store.get(VAULT_CERTIFICATE)
    if key_pair is None:
        return None
    pem = decode_key_pair(key_pair).certificate
    return _format_dates(expiry(pem), get_renewal_time(pem))


def read_ca_expiry_dates(context: OperationContext) -> dict[str, str]:
    """Return the expiry dates of the Talos and Kubernetes CAs; empty if they are not stored."""
    if TALOS_SECRETS not in context.secret_store:
        return {}
    bundle = context.connections.talos_secrets
    ca_by_system = {"talos": bundle.os, "kubernetes": bundle.kubernetes}
    return {system: f"{expiry(ca.certificate):%Y-%m-%d}" for system, ca in ca_by_system.items()}


def read_credential_dates(store: SecretStore) -> dict[str, str] | None:
    """Return the expiry and renewal dates of the first Talos or Kubernetes credential to expire, if any."""
    expiries = _read_credential_expiries(store)
    return _format_dates(min(expiries), min(expiries) - RENEWAL_WINDOW) if expiries else None


def _read_credential_expiries(store: SecretStore) -> list[datetime]:
    expiries: list[datetime | None] = []
    certificates = []
    if talos := store.get(TALOSCONFIG):
        certificates.append(
            Talosconfig.from_yaml(Secret(talos.reveal_text(), name="talosconfig")).certificate
        )
    if kubernetes := store.get(KUBECONFIG):
        kubeconfig = Kubeconfig.read(kubernetes)
        certificates.append(kubeconfig.certificate)
        expiries.append(kubeconfig.token_expires_at)
    expiries += [expiry(pem) for pem in certificates if pem]
    return [expires_at for expires_at in expiries if expires_at]


def _format_dates(expires_at: datetime, renewed_from: datetime) -> dict[str, str]:
    return {"ends": f"{expires_at:%Y-%m-%d}", "renewed_from": f"{renewed_from:%Y-%m-%d}"}
