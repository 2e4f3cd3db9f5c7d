"""The state, leader and members of etcd and Vault."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.api.live.inventory import Inventory
from meshlab.api.live.readings import UNKNOWN, Reading, joined
from meshlab.api.live.survey import VAULT_APPS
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

    reading: Reading
    leader: str
    members: dict[str, Reading]
    voters: tuple[str, ...] | None


def group_state(inventory: Inventory, group: RaftGroup, machines: Mapping[str, Reading]) -> GroupState:
    """Return the state of a Raft group, given the states of the machines."""
    return (_etcd if group.engine == "etcd" else _vault)(inventory, group, machines)


def _etcd(inventory: Inventory, group: RaftGroup, machines: Mapping[str, Reading]) -> GroupState:
    survey = inventory.survey
    listed = {m.id: m for name in group.voters for m in survey.get("talos", "etcd members", name) or ()}
    names = {
        id: inventory.machine_at(*m.peer_urls, m.hostname) or m.hostname or f"{id:x}"
        for id, m in listed.items()
    }
    statuses, members, errors = [], {}, []
    for name in group.voters:
        service, status = (survey.get("talos", what, name) for what in ("etcd service", "etcd status"))
        errors += [
            survey.why("talos", what, name) for what in ("machine status", "etcd service", "etcd status")
        ]
        if status is not None:
            statuses.append(status)
            names[status.member_id] = name
            state = "syncing" if status.is_learner else "up" if status.leader else "no-leader"
            members[name] = Reading(state, "talos", f"Raft term {status.raft_term}")
        elif service not in (None, "Running"):
            members[name] = Reading("down", "talos", f"etcd service is {service}")
    latest = max((one for one in statuses if one.leader), key=lambda one: one.raft_term, default=None)
    leader = "" if latest is None else names.get(latest.leader, f"{latest.leader:x}")
    voters = tuple(sorted(names[id] for id, member in listed.items() if not member.is_learner)) or None
    alarms = joined(error.strip() for one in statuses for error in one.errors if "alarm" in error)
    if leader:
        base = Reading("degraded" if alarms else "up", "talos", alarms)
    elif len(statuses) >= group.quorum:
        base = Reading("no-leader", "talos", "")
    else:
        base = Reading(UNKNOWN, "talos", next(filter(None, errors), "no member reports a leader"))
    return _combined(group, base, leader, members, voters, machines)


def _vault(inventory: Inventory, group: RaftGroup, machines: Mapping[str, Reading]) -> GroupState:
    survey = inventory.survey
    members: dict[str, Reading] = {}
    leader, voters = "", None
    errors = [survey.why("vault", "sys/health"), survey.why("kubernetes", "pods")]
    url, endpoint = survey.get("vault", "sys/health") or ("", None)
    healths = {}
    for pod in (p for w in inventory.topology.workloads if w.group == group.name for p in inventory.pods(w)):
        name, labels, host = pod["metadata"]["name"], pod["metadata"]["labels"], inventory.host_of(pod)
        errors.append(survey.why("vault", "pod health", name))
        if (health := survey.get("vault", "pod health", name)) is not None:
            healths[host or name] = health
        elif any(labels.get(f"{app}-sealed") == "true" for app in VAULT_APPS):
            members[host] = Reading("sealed", "kubernetes", f"pod {name} is labelled sealed")
        elif any(
            "running" not in one["state"] for one in pod.get("status", {}).get("containerStatuses", ())[:1]
        ):
            members[host] = Reading("down", "kubernetes", f"pod {name} is not running")
    if endpoint is not None and len(group.voters) == 1:
        healths[group.voters[0]] = endpoint
    for host, health in healths.items():
        role = "sealed" if health.sealed else "standby" if health.standby else "active"
        members[host] = Reading("sealed" if health.sealed else "up", "vault", role)
        leader = host if health.active else leader
    if address := (reply := survey.get("vault", "sys/leader") or {}).get("leader_address"):
        leader = inventory.machine_at(reply.get("leader_cluster_address", ""), address) or leader or address
    if (autopilot := survey.get("vault", "autopilot state")) is not None and autopilot.servers:
        hosts = {
            one.node: inventory.machine_at(one.node, one.address) or one.node for one in autopilot.servers
        }
        voters = tuple(sorted(hosts.get(node, node) for node in autopilot.voters))
        leader = leader if leader in group.voters else hosts.get(autopilot.leader, leader)
        for server in autopilot.servers:
            state = "down" if not server.healthy else "up" if server.node in autopilot.voters else "syncing"
            detail = f"autopilot: {'healthy' if server.healthy else 'unhealthy'} {server.status}"
            members.setdefault(hosts[server.node], Reading(state, "vault", detail))
    if endpoint is not None and endpoint.sealed:
        base = Reading(
            "sealed", "vault", f"{url} is {'sealed' if endpoint.initialized else 'not initialized'}"
        )
        if host := inventory.machine_at(url):
            members[host] = base
    elif leader or (endpoint is not None and endpoint.active):
        base = Reading("up", "vault", survey.why("vault", "autopilot state"))
    elif healths and all(health.sealed for health in healths.values()) and len(healths) >= group.quorum:
        base = Reading("sealed", "vault", "")
    elif reply or len(healths) == len(group.voters):
        base = Reading("no-leader", "vault", "")
    else:
        errors.insert(0, survey.why("vault", "sys/leader"))
        base = Reading(UNKNOWN, "vault", next(filter(None, errors), "no active Vault server found"))
    return _combined(group, base, leader, members, voters, machines)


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
    if base.state == UNKNOWN and not any(one.source == base.source for one in seen.values()):
        return GroupState(base, "", members, voters)
    failed = {name: one.state for name, one in {**seen, **members}.items() if name and one.failed}
    lost = sum(one.failed and one.state != "no-leader" for one in members.values())
    state = base.state
    if state == "up" and failed:
        state = "degraded"
    elif state in (UNKNOWN, "no-leader") and lost > group.tolerance:
        state = "no-quorum"
    healthy = sum(one.state == "up" for one in seen.values())
    parts = [
        f"leader {leader}" if leader else "",
        *(f"{name} {word}" for name, word in failed.items()),
        f"{healthy} of {len(voters or group.voters)} voters confirmed healthy" if healthy else "",
        base.detail,
    ]
    return GroupState(
        Reading(state, base.source, joined(parts)), leader if leader in members else "", members, voters
    )
