"""Actions to avoid because they would cost a Raft group its quorum or its data."""

from __future__ import annotations

from dataclasses import dataclass

from meshlab.model import Topology
from meshlab.model.messages.sanitize import join_names
from meshlab.planning.advise.formatting import join_alternatives
from meshlab.planning.advise.quorum_status import GroupQuorumStatus
from meshlab.simulate.run.steady_state import compute_raft_state


@dataclass(frozen=True)
class Prohibition:
    """An action to avoid (`what`) and its consequence (`why`)."""

    what: str
    why: str


def list_prohibitions(topology: Topology, status: GroupQuorumStatus) -> tuple[Prohibition, ...]:
    """Derive the unsafe actions from a group's current status."""
    return (
        *_prohibit_restarts(topology, status),
        *_prohibit_additions(status),
        *_prohibit_removals(status),
        *_prohibit_wipes(status),
        *_prohibit_second_bootstrap(status),
    )


def _prohibit_restarts(topology: Topology, status: GroupQuorumStatus) -> tuple[Prohibition, ...]:
    if not status.serving:
        return ()
    critical_voters = [
        voter
        for voter in status.up
        if not compute_raft_state(topology, status.group, status.down | {voter}).serving
    ]
    if critical_voters:
        names = ", ".join(critical_voters)
        remaining_voter_count = len(status.up) - 1
        return (
            Prohibition(
                f"reboot, upgrade, drain or reset {names}",
                f"{status.group.name} would have {remaining_voter_count} of {len(status.group.voters)} voters "
                f"and needs {status.group.quorum}; talosctl upgrade does not check this",
            ),
        )
    if status.margin < len(status.up):
        fatal_count = status.margin + 1
        return (
            Prohibition(
                f"take {fatal_count} of {', '.join(status.up)} down at once",
                f"{status.group.name} can lose only {status.margin} more; "
                "talosctl upgrade runs on all given nodes at once",
            ),
        )
    return ()


def _prohibit_additions(status: GroupQuorumStatus) -> tuple[Prohibition, ...]:
    """Prohibit adding a voter while one is down: quorum rises to (n + 1) // 2 + 1 before the new voter can vote."""
    if not status.lost:
        return ()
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
    return (Prohibition("add a voter before removing the failed one", reason),)


def _prohibit_removals(status: GroupQuorumStatus) -> tuple[Prohibition, ...]:
    if status.serving and status.lost:
        voter_count = len(status.group.voters) - 1
        return (
            Prohibition(
                f"remove {join_alternatives(status.up)} from {status.group.name}",
                f"removing a healthy voter leaves {len(status.up) - 1} of {voter_count} up, "
                f"and quorum needs {voter_count // 2 + 1}",
            ),
        )
    return ()


def _prohibit_wipes(status: GroupQuorumStatus) -> tuple[Prohibition, ...]:
    if status.serving or not status.up:
        return ()
    return (
        Prohibition(
            f"reset or wipe {join_alternatives(status.up)}",
            f"this destroys the only remaining {status.group.name} data; back it up first",
        ),
    )


def _prohibit_second_bootstrap(status: GroupQuorumStatus) -> tuple[Prohibition, ...]:
    if not status.lost:
        return ()
    if status.group.engine == "etcd":
        action = "run talosctl bootstrap, or recover from a snapshot"
        reason = "this can create a second etcd cluster with the same ID; the API does not prevent it"
    else:
        action = "initialise a new Vault, or write peers.json"
        reason = (
            "the existing pods hold the only data; this would create a second Vault cluster with new keys"
        )
    if status.serving:
        return (Prohibition(action, reason),)
    return (Prohibition(f"{action}, unless the loss of {join_names(status.lost)} is permanent", reason),)
