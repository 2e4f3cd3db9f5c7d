"""Actions to avoid because they would cost a Raft group its quorum or its data."""

from collections.abc import Iterator
from dataclasses import dataclass

from meshlab.base.messages.sanitize import join_names
from meshlab.capacity.advise.quorum_status import GroupQuorumStatus
from meshlab.model import Topology
from meshlab.simulate.run.steady_state import compute_raft_state


@dataclass(frozen=True)
class Prohibition:
    """An action to avoid (`what`) and its consequence (`why`)."""

    what: str
    why: str


def list_prohibitions(topology: Topology, status: GroupQuorumStatus) -> tuple[Prohibition, ...]:
    """Derive the unsafe actions from a group's current status."""
    prohibitions = list(_prohibit_restarts(topology, status)) if status.serving else []
    if status.lost:
        prohibitions.append(_prohibit_addition(status))
    if status.lost and status.serving:
        prohibitions.append(_prohibit_removal(status))
    if status.up and not status.serving:
        reason = f"this destroys the only remaining {status.group.name} data; back it up first"
        prohibitions.append(Prohibition(f"reset or wipe {join_names(status.up, 'or')}", reason))
    if status.lost:
        prohibitions.append(_prohibit_second_bootstrap(status))
    return tuple(prohibitions)


def _prohibit_restarts(topology: Topology, status: GroupQuorumStatus) -> Iterator[Prohibition]:
    critical_voters = [
        voter
        for voter in status.up
        if not compute_raft_state(topology, status.group, status.down | {voter}).serving
    ]
    if critical_voters:
        yield Prohibition(
            f"reboot, upgrade, drain or reset {', '.join(critical_voters)}",
            f"{status.group.name} would have {len(status.up) - 1} of {len(status.group.voters)} voters "
            f"and needs {status.group.quorum}; talosctl upgrade does not check this",
        )
    elif status.margin < len(status.up):
        yield Prohibition(
            f"take {status.margin + 1} of {', '.join(status.up)} down at once",
            f"{status.group.name} can lose only {status.margin} more; "
            "talosctl upgrade runs on all given nodes at once",
        )


def _prohibit_addition(status: GroupQuorumStatus) -> Prohibition:
    """Prohibit adding a voter while one is down: quorum rises to (n + 1) // 2 + 1 before the new voter can vote."""
    voter_count = len(status.group.voters) + 1
    quorum = voter_count // 2 + 1
    if status.serving and len(status.up) < quorum:
        reason = (
            f"{voter_count} voters need a quorum of {quorum} and {len(status.up)} are up, "
            f"so {status.group.name} is unavailable "
            "until the new voter catches up (permanently if it never does)"
        )
    elif status.serving:
        reason = (
            f"quorum would rise to {quorum} of {voter_count} with {len(status.lost)} down; "
            "remove failed voters first"
        )
    else:
        reason = "a membership change hangs without quorum"
    return Prohibition("add a voter before removing the failed one", reason)


def _prohibit_removal(status: GroupQuorumStatus) -> Prohibition:
    voter_count = len(status.group.voters) - 1
    return Prohibition(
        f"remove {join_names(status.up, 'or')} from {status.group.name}",
        f"removing a healthy voter leaves {len(status.up) - 1} of {voter_count} up, "
        f"and quorum needs {voter_count // 2 + 1}",
    )


def _prohibit_second_bootstrap(status: GroupQuorumStatus) -> Prohibition:
    if status.group.engine == "etcd":
        action = "run talosctl bootstrap, or recover from a snapshot"
        reason = "this can create a second etcd cluster with the same ID; the API does not prevent it"
    else:
        action = "initialise a new Vault, or write peers.json"
        reason = (
            "the existing pods hold the only data; this would create a second Vault cluster with new keys"
        )
    if not status.serving:
        action += f", unless the loss of {join_names(status.lost)} is permanent"
    return Prohibition(action, reason)
