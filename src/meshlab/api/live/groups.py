"""Derive the health, leader and members of each Raft group (etcd, Vault) from a cluster snapshot.

A "reading" is a state, with the system that reported it and an explanation.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from meshlab.api.live.inventory import VAULT_APPS, Inventory
from meshlab.api.live.readings import UNKNOWN, HealthReading, join_distinct
from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_number, as_string, as_strings
from meshlab.importers.snapshot import Record
from meshlab.model import RaftGroup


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

    reading: HealthReading
    leader: str
    members: dict[str, HealthReading]
    voters: tuple[str, ...] | None


def assess_group(inventory: Inventory, group: RaftGroup, machines: Mapping[str, HealthReading]) -> GroupState:
    """Return the state of a Raft group, given the states of the machines."""
    return (_assess_etcd if group.engine == "etcd" else _assess_vault)(inventory, group, machines)


def _assess_etcd(inventory: Inventory, group: RaftGroup, machines: Mapping[str, HealthReading]) -> GroupState:
    records = inventory.snapshot.get_records("EtcdMember")
    hosts = {record: _find_etcd_host(inventory, record) for record in records}
    # Only a member that responded has the "leader" key. "listed" marks those in etcd's member list.
    responding_members = [record for record in records if "leader" in record.status]
    members = _find_stopped_etcd_services(inventory, group)
    for record in responding_members:
        if record.status.get("stalled"):
            state = "down"
        elif record.status.get("learner"):
            state = "syncing"
        else:
            state = "up" if record.status["leader"] else "no-leader"
        members[hosts[record]] = HealthReading(state, "talos", f"Raft term {record.status.get('term')}")
    leader = _find_etcd_leader(responding_members, hosts)
    voting_members = (
        member for member in records if member.status.get("listed") and not member.status.get("learner")
    )
    voters = tuple(sorted(hosts[record] for record in voting_members)) or None
    alarms = join_distinct(
        error
        for member in responding_members
        for error in as_strings(member.status.get("errors"))
        if "alarm" in error
    )
    if leader:
        group_reading = HealthReading("degraded" if alarms else "up", "talos", alarms)
    elif len(responding_members) >= group.quorum:
        group_reading = HealthReading("no-leader", "talos", "")
    else:
        failure = inventory.find_first_failure("TalosMachine", "TalosService", "EtcdMember")
        group_reading = HealthReading(UNKNOWN, "talos", failure or "no member reports a leader")
    return _combine_members(group, group_reading, leader, members, voters=voters, machines=machines)


def _find_etcd_leader(responding_members: Sequence[Record], hosts: Mapping[Record, str]) -> str:
    """Return the machine, or else the member ID, of the leader in the highest term; empty if no member has one."""
    statuses = [member.status for member in responding_members if member.status["leader"]]
    latest = max(statuses, key=lambda status: as_number(status.get("term")), default={})
    leader_id = as_string(latest.get("leader"))
    for member, host in hosts.items():
        if leader_id and member.status.get("id") == leader_id:
            return host
    return leader_id


def _find_etcd_host(inventory: Inventory, member: Record) -> str:
    return (
        inventory.find_machine(member.node, *as_strings(member.status.get("peer_urls")), member.name)
        or member.name
    )


def _find_stopped_etcd_services(inventory: Inventory, group: RaftGroup) -> dict[str, HealthReading]:
    snapshot = inventory.snapshot
    stopped_members = {}
    for node in sorted({service.node for service in snapshot.get_records("TalosService")}):
        service = snapshot.find("TalosService", node, "etcd")
        if service is not None:
            phase = as_string(service.status.get("phase"))
        else:
            phase = "absent" if snapshot.covers("TalosService", node) else ""
        machine = inventory.find_machine(node)
        if machine in group.voters and phase not in ("", "Running"):
            stopped_members[machine] = HealthReading("down", "talos", f"etcd service is {phase}")
    return stopped_members


def _assess_vault(
    inventory: Inventory, group: RaftGroup, machines: Mapping[str, HealthReading]
) -> GroupState:
    """Combine each pod's own status, the server that the user's client reaches, and Vault's autopilot."""
    snapshot = inventory.snapshot
    # The server behind the user's Vault client, as opposed to those read pod by pod.
    endpoint = next(
        (record for record in snapshot.get_records("VaultServer") if record.status.get("endpoint")), None
    )
    servers, members = _classify_vault_pods(inventory, group)
    if endpoint is not None and len(group.voters) == 1:
        servers[group.voters[0]] = endpoint
    leader = ""
    for host, server in servers.items():
        state = "up" if server.health.state == "up" else "sealed"
        members[host] = HealthReading(state, "vault", server.health.reason)
        if server.health.reason == "active":
            leader = host
    reply = endpoint.status if endpoint else {}
    if address := as_string(reply.get("leader_address")):
        reported_leader = inventory.find_machine(as_string(reply.get("leader_cluster_address")), address)
        leader = reported_leader or leader or address
    voters = []
    for member in snapshot.get_records("VaultMember"):
        host = inventory.find_machine(member.name, as_string(member.status.get("address"))) or member.name
        state = member.health.state
        if member.status.get("voter"):
            voters.append(host)
        elif state == "up":
            state = "syncing"
        if member.status.get("leader") and leader not in group.voters:
            leader = host
        members.setdefault(host, HealthReading(state, "vault", f"autopilot: {member.health.reason}"))
    if endpoint is not None and endpoint.health.state == "down":
        group_reading = HealthReading("sealed", "vault", f"{endpoint.name} is {endpoint.health.reason}")
        if host := inventory.find_machine(endpoint.name):
            members[host] = group_reading
    elif leader or (endpoint is not None and endpoint.health.reason == "active"):
        group_reading = HealthReading("up", "vault", inventory.find_first_failure("VaultMember"))
    elif len(servers) >= group.quorum and all(record.health.state == "down" for record in servers.values()):
        group_reading = HealthReading("sealed", "vault", "")
    elif "leader_address" in reply or len(servers) == len(group.voters):
        group_reading = HealthReading("no-leader", "vault", "")
    else:
        failure = inventory.find_first_failure("VaultServer", "Pod")
        group_reading = HealthReading(UNKNOWN, "vault", failure or "no active Vault server found")
    return _combine_members(
        group, group_reading, leader, members, voters=tuple(sorted(voters)) or None, machines=machines
    )


def _classify_vault_pods(
    inventory: Inventory, group: RaftGroup
) -> tuple[dict[str, Record], dict[str, HealthReading]]:
    """Return, by machine, the servers that responded and the others that Kubernetes shows to have failed."""
    servers = {}
    failed_members = {}
    workloads = (workload for workload in inventory.topology.workloads if workload.group == group.name)
    pods = (pod for workload in workloads for pod in inventory.get_pods(workload))
    for pod in pods:
        host = inventory.find_pod_host(pod)
        containers = as_mappings(pod.status.get("containerStatuses"))
        if server := inventory.snapshot.find("VaultServer", "", pod.name):
            servers[host or pod.name] = server
        elif any(pod.labels.get(f"{app}-sealed") == "true" for app in VAULT_APPS):
            failed_members[host] = HealthReading("sealed", "kubernetes", f"pod {pod.name} is labelled sealed")
        elif containers and "running" not in as_mapping(containers[0].get("state")):
            failed_members[host] = HealthReading("down", "kubernetes", f"pod {pod.name} is not running")
    return servers, failed_members


def _combine_members(
    group: RaftGroup,
    group_reading: HealthReading,
    leader: str,
    observed_members: Mapping[str, HealthReading],
    voters: tuple[str, ...] | None,
    machines: Mapping[str, HealthReading],
) -> GroupState:
    """Fill in the members that were not seen, and lower the group's state for those that have failed."""
    members = {}
    for name in group.voters:
        if name in observed_members:
            members[name] = observed_members[name]
        elif machines[name].failed:
            members[name] = machines[name]._replace(detail=f"the machine is {machines[name].state}")
        elif voters and name not in voters and set(voters) <= machines.keys():
            members[name] = HealthReading("down", group_reading.source, "not a member")
        else:
            members[name] = HealthReading(UNKNOWN, group_reading.source, "not observed")
    sources = {reading.source for reading in observed_members.values()}
    if group_reading.state == UNKNOWN and group_reading.source not in sources:
        # No member was read from the group's own system, so machine failures alone do not decide its state.
        return GroupState(group_reading, leader="", members=members, voters=voters)
    failed_states = {
        name: reading.state
        for name, reading in {**observed_members, **members}.items()
        if name and reading.failed
    }
    lost_voter_count = sum(reading.failed and reading.state != "no-leader" for reading in members.values())
    has_lost_quorum = lost_voter_count > group.tolerance
    state = group_reading.state
    if state == "up" and failed_states:
        state = "no-quorum" if has_lost_quorum and group.engine == "etcd" else "degraded"
    elif state in (UNKNOWN, "no-leader") and has_lost_quorum:
        state = "no-quorum"
    healthy_count = sum(reading.state == "up" for reading in observed_members.values())
    voter_count = len(voters or group.voters)
    details = []
    if state == "up" and healthy_count < voter_count:
        state = UNKNOWN
        details.append("serving, but not every voter was observed")
    if leader:
        details.append(f"leader {leader}")
    details += [f"{name} {member_state}" for name, member_state in failed_states.items()]
    if healthy_count:
        details.append(f"{healthy_count} of {voter_count} voters confirmed healthy")
    details.append(group_reading.detail)
    return GroupState(
        HealthReading(state, group_reading.source, join_distinct(details)),
        leader if leader in members else "",
        members,
        voters,
    )
