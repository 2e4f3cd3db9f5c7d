"""Read Vault's servers and Raft members, through the user's client or from each pod."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Any

from meshlab.api.live.capture.parallel import ParallelReads, describe_failed_read
from meshlab.importers.snapshot import Health, Record, Snapshot, system_record
from meshlab.model import LiveError
from meshlab.provision.state.connections import Connections

SOURCE = "Vault"


def read_endpoint(reads: ParallelReads, hvac_client: Any, timeout_s: float) -> Iterable[Record]:
    """Read the server behind the user's client, and start the read of the Raft members."""
    from meshlab.live.vault.bound import BoundVaultClient

    client = BoundVaultClient(hvac_client, timeout_s=timeout_s)
    health = client.health()
    build_record = partial(_build_server_record, client.url, health, endpoint=True)
    if health.sealed or not health.initialized:
        return [build_record()]
    reads.start("VaultMember", "", lambda: _build_member_records(client.autopilot()))
    try:
        leader = client.read("sys/leader") or {}
    except LiveError as error:
        return Snapshot([build_record()], [describe_failed_read("VaultServer", "", error)])
    return [
        build_record(**{key: leader.get(key, "") for key in ("leader_address", "leader_cluster_address")})
    ]


def start_pod_reads(reads: ParallelReads, connections: Connections, pods: Snapshot) -> None:
    """Read each server of the Vault that meshlab deployed, through a forwarded port."""
    from meshlab.provision.manifests import vault

    names = {pod.name for pod in pods.get_records("Pod", vault.NAMESPACE)}
    # The replica count is not known here; the number of all pods is an upper bound for it.
    for name in names.intersection(vault.list_pod_names(len(pods.get_records("Pod")))):
        reads.start("VaultServer", name, partial(_read_pod, reads, connections, name))


def _read_pod(reads: ParallelReads, connections: Connections, pod: str) -> Iterator[Record]:
    from meshlab.live.vault import VaultForbidden
    from meshlab.provision.systems.vault import keys

    def read_members() -> Iterator[Record]:
        with connections.vault(pod, keys.get_token(connections.target, connections.secret_store)) as client:
            try:
                return _build_member_records(client.autopilot())
            except VaultForbidden:
                advice = keys.describe_rejection(connections.target, is_valid=client.has_valid_token())
                raise VaultForbidden("denied", advice) from None

    with connections.vault(pod) as client:
        health = client.health()
    if health.active and keys.has_token(connections.target, connections.secret_store):
        reads.start("VaultMember", "", read_members)
    yield _build_server_record(pod, health)


def _build_server_record(name: str, health: Any, **status: Any) -> Record:
    if not health.initialized:
        state = Health("down", "not initialized")
    elif health.sealed:
        state = Health("down", "sealed")
    else:
        state = Health("up", "standby" if health.standby else "active")
    status |= {"initialized": health.initialized, "sealed": health.sealed, "standby": health.standby}
    return system_record("VaultServer", name, state, SOURCE, **status)


def _build_member_records(autopilot: Any) -> Iterator[Record]:
    for server in autopilot.servers:
        state, adjective = ("up", "healthy") if server.healthy else ("down", "unhealthy")
        yield system_record(
            "VaultMember",
            server.node,
            Health(state, f"{adjective} {server.status}"),
            SOURCE,
            address=server.address,
            voter=server.node in autopilot.voters,
            leader=server.node == autopilot.leader,
            role=server.status,
        )
