"""The state, leader and members of etcd and Vault."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.api.live.inventory import VAULT_APPS, Inventory
from meshlab.api.live.readings import UNKNOWN, Reading, joined
from meshlab.model import RaftGroup
from meshlab.model.parsing.coercion import mapping, mappings, number, text, texts
from meshlab.model.snapshot import Record


@dataclass(frozen=True)
class GroupState:
    """A Raft group as observed.

    Attributes
    ----------
    leader
        The leader's machine; empty if there is none, or if it matches no voter of the spec.
    members
        The state of each voter of the spec.
    voters
        The group's own voter list, by machine where one matches; None if it could not be read.
    """

    reading: Reading
    leader: str
    members: dict[str, Reading]
    voters: tuple[str, ...] | None


def group_state(inventory: Inventory, group: RaftGroup, machines: Mapping[str, Reading]) -> GroupState:
    """Return the state of a Raft group, given the states of the machines."""
    return (_etcd if group.engine == "etcd" else _vault)(inventory, group, machines)


def _etcd(inventory: Inventory, group: RaftGroup, machines: Mapping[str, Reading]) -> GroupState:
    records = inventory.snapshot.of("EtcdMember")
    hosts = {record: _etcd_host(inventory, record) for record in records}
    responding = [record for record in records if "leader" in record.status]
    members = _stopped_etcd_services(inventory, group)
    for record in responding:
        if record.status.get("stalled"):
            state = "down"
        elif record.status.get("learner"):
            state = "syncing"
        else:
            state = "up" if record.status["leader"] else "no-leader"
        members[hosts[record]] = Reading(state, "talos", f"Raft term {record.status.get('term')}")
    following = [record.status for record in responding if record.status["leader"]]
    leader_id = text(max(following, key=lambda status: number(status.get("term")), default={}).get("leader"))
    leader = next(
        (hosts[member] for member in records if leader_id and member.status.get("id") == leader_id), leader_id
    )
    voting = (
        member for member in records if member.status.get("listed") and not member.status.get("learner")
    )
    voters = tuple(sorted(hosts[record] for record in voting)) or None
    alarms = joined(
        error for member in responding for error in texts(member.status.get("errors")) if "alarm" in error
    )
    if leader:
        base = Reading("degraded" if alarms else "up", "talos", alarms)
    elif len(responding) >= group.quorum:
        base = Reading("no-leader", "talos", "")
    else:
        failure = inventory.first_failure("TalosMachine", "TalosService", "EtcdMember")
        base = Reading(UNKNOWN, "talos", failure or "no member reports a leader")
    return _combined(group, base, leader, members, voters, machines)


def _etcd_host(inventory: Inventory, member: Record) -> str:
    return (
        inventory.machine_at(member.node, *texts(member.status.get("peer_urls")), member.name) or member.name
    )


def _stopped_etcd_services(inventory: Inventory, group: RaftGroup) -> dict[str, Reading]:
    snapshot = inventory.snapshot
    stopped = {}
    for node in sorted({service.node for service in snapshot.of("TalosService")}):
        service = snapshot.find("TalosService", node, "etcd")
        if service is not None:
            phase = text(service.status.get("phase"))
        else:
            phase = "absent" if snapshot.covers("TalosService", node) else ""
        machine = inventory.machine_at(node)
        if machine in group.voters and phase not in ("", "Running"):
            stopped[machine] = Reading("down", "talos", f"etcd service is {phase}")
    return stopped


def _vault(inventory: Inventory, group: RaftGroup, machines: Mapping[str, Reading]) -> GroupState:
    snapshot = inventory.snapshot
    endpoint = next((record for record in snapshot.of("VaultServer") if record.status.get("endpoint")), None)
    servers, members = _vault_pods(inventory, group)
    if endpoint is not None and len(group.voters) == 1:
        servers[group.voters[0]] = endpoint
    leader = ""
    for host, server in servers.items():
        members[host] = Reading(
            "up" if server.health.state == "up" else "sealed", "vault", server.health.reason
        )
        leader = host if server.health.reason == "active" else leader
    reply = endpoint.status if endpoint else {}
    if address := text(reply.get("leader_address")):
        leader = inventory.machine_at(text(reply.get("leader_cluster_address")), address) or leader or address
    voters = []
    for member in snapshot.of("VaultMember"):
        host = inventory.machine_at(member.name, text(member.status.get("address"))) or member.name
        state = member.health.state
        if member.status.get("voter"):
            voters.append(host)
        elif state == "up":
            state = "syncing"
        if member.status.get("leader") and leader not in group.voters:
            leader = host
        members.setdefault(host, Reading(state, "vault", f"autopilot: {member.health.reason}"))
    if endpoint is not None and endpoint.health.state == "down":
        base = Reading("sealed", "vault", f"{endpoint.name} is {endpoint.health.reason}")
        if host := inventory.machine_at(endpoint.name):
            members[host] = base
    elif leader or (endpoint is not None and endpoint.health.reason == "active"):
        base = Reading("up", "vault", inventory.first_failure("VaultMember"))
    elif len(servers) >= group.quorum and all(record.health.state == "down" for record in servers.values()):
        base = Reading("sealed", "vault", "")
    elif "leader_address" in reply or len(servers) == len(group.voters):
        base = Reading("no-leader", "vault", "")
    else:
        failure = inventory.first_failure("VaultServer", "Pod")
        base = Reading(UNKNOWN, "vault", failure or "no active Vault server found")
    return _combined(group, base, leader, members, tuple(sorted(voters)) or None, machines)


def _vault_pods(inventory: Inventory, group: RaftGroup) -> tuple[dict[str, Record], dict[str, Reading]]:
    """Return, by machine, the servers that responded and the others that Kubernetes shows to have failed."""
    servers = {}
    failed = {}
    for pod in (p for w in inventory.topology.workloads if w.group == group.name for p in inventory.pods(w)):
        host = inventory.host_of(pod)
        containers = mappings(pod.status.get("containerStatuses"))
        if server := inventory.snapshot.find("VaultServer", "", pod.name):
            servers[host or pod.name] = server
        elif any(pod.labels.get(f"{app}-sealed") == "true" for app in VAULT_APPS):
            failed[host] = Reading("sealed", "kubernetes", f"pod {pod.name} is labelled sealed")
        elif containers and "running" not in mapping(containers[0].get("state")):
            failed[host] = Reading("down", "kubernetes", f"pod {pod.name} is not running")
    return servers, failed


def _combined(
    group: RaftGroup,
    base: Reading,
    leader: str,
    seen: Mapping[str, Reading],
    voters: tuple[str, ...] | None,
    machines: Mapping[str, Reading],
) -> GroupState:
    """Fill in the members that were not seen, and lower the group's state for those that have failed."""
    members = {}
    for name in group.voters:
        if name in seen:
            members[name] = seen[name]
        elif machines[name].failed:
            members[name] = machines[name]._replace(detail=f"the machine is {machines[name].state}")
        elif voters and name not in voters and set(voters) <= machines.keys():
            members[name] = Reading("down", base.source, "not a member")
        else:
            members[name] = Reading(UNKNOWN, base.source, "not observed")
    if base.state == UNKNOWN and not any(reading.source == base.source for reading in seen.values()):
        return GroupState(base, "", members, voters)
    failed = {name: reading.state for name, reading in {**seen, **members}.items() if name and reading.failed}
    lost = sum(reading.failed and reading.state != "no-leader" for reading in members.values())
    state = base.state
    if state == "up" and failed:
        state = "no-quorum" if lost > group.tolerance and group.engine == "etcd" else "degraded"
    elif state in (UNKNOWN, "no-leader") and lost > group.tolerance:
        state = "no-quorum"
    healthy = sum(reading.state == "up" for reading in seen.values())
    unconfirmed = state == "up" and healthy < len(voters or group.voters)
    if unconfirmed:
        state = UNKNOWN
    parts = [
        "serving, but not every voter was observed" if unconfirmed else "",
        f"leader {leader}" if leader else "",
        *(f"{name} {member_state}" for name, member_state in failed.items()),
        f"{healthy} of {len(voters or group.voters)} voters confirmed healthy" if healthy else "",
        base.detail,
    ]
    return GroupState(
        Reading(state, base.source, joined(parts)), leader if leader in members else "", members, voters
    )
