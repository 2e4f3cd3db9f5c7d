"""Actions to avoid because they would cost a Raft group its quorum or its data."""

from __future__ import annotations

from dataclasses import dataclass

from meshlab.model import Topology
from meshlab.planning.advise.situation import Situation
from meshlab.planning.advise.words import either, joined
from meshlab.simulate.run.steady_state import raft_standing


@dataclass(frozen=True)
class Prohibition:
    """An action to avoid (`what`) and its consequence (`why`)."""

    what: str
    why: str


def prohibitions(topology: Topology, now: Situation) -> tuple[Prohibition, ...]:
    """Derive the unsafe actions from a group's current status."""
    return (
        *_restarts(topology, now),
        *_additions(now),
        *_removals(now),
        *_wipes(now),
        *_second_bootstrap(now),
    )


def _restarts(topology: Topology, now: Situation) -> tuple[Prohibition, ...]:
    if not now.serving:
        return ()
    critical_voters = [v for v in now.up if not raft_standing(topology, now.group, now.down | {v}).serving]
    if critical_voters:
        names = ", ".join(critical_voters)
        remaining = len(now.up) - 1
        return (
            Prohibition(
                f"reboot, upgrade, drain or reset {names}",
                f"{now.group.name} would have {remaining} of {len(now.group.voters)} voters "
                f"and needs {now.group.quorum}; talosctl upgrade does not check this",
            ),
        )
    if now.margin < len(now.up):
        fatal_count = now.margin + 1
        return (
            Prohibition(
                f"take {fatal_count} of {', '.join(now.up)} down at once",
                f"{now.group.name} can lose only {now.margin} more; talosctl upgrade runs on all given nodes at once",
            ),
        )
    return ()


def _additions(now: Situation) -> tuple[Prohibition, ...]:
    """Prohibit adding a voter while one is down: quorum rises to (n + 1) // 2 + 1 before the new voter can vote."""
    if not now.lost:
        return ()
    total = len(now.group.voters) + 1
    quorum = total // 2 + 1
    if now.serving and len(now.up) < quorum:
        reason = (
            f"{total} voters need a quorum of {quorum} and {len(now.up)} are up, so {now.group.name} is unavailable "
            "until the new voter catches up (permanently if it never does)"
        )
    elif now.serving:
        reason = (
            f"quorum would rise to {quorum} of {total} with {len(now.lost)} down; remove failed voters first"
        )
    else:
        reason = "a membership change hangs without quorum"
    return (Prohibition("add a voter before removing the failed one", reason),)


def _removals(now: Situation) -> tuple[Prohibition, ...]:
    if now.serving and now.lost:
        total = len(now.group.voters) - 1
        return (
            Prohibition(
                f"remove {either(now.up)} from {now.group.name}",
                f"removing a healthy voter leaves {len(now.up) - 1} of {total} up, and quorum needs {total // 2 + 1}",
            ),
        )
    return ()


def _wipes(now: Situation) -> tuple[Prohibition, ...]:
    if now.serving or not now.up:
        return ()
    return (
        Prohibition(
            f"reset or wipe {either(now.up)}",
            f"this destroys the only remaining {now.group.name} data; back it up first",
        ),
    )


def _second_bootstrap(now: Situation) -> tuple[Prohibition, ...]:
    if not now.lost:
        return ()
    if now.group.engine == "etcd":
        action = "run talosctl bootstrap, or recover from a snapshot"
        reason = "this can create a second etcd cluster with the same ID; the API does not prevent it"
    else:
        action = "initialise a new Vault, or write peers.json"
        reason = (
            "the existing pods hold the only data; this would create a second Vault cluster with new keys"
        )
    if now.serving:
        return (Prohibition(action, reason),)
    return (Prohibition(f"{action}, unless the loss of {joined(now.lost)} is permanent", reason),)
