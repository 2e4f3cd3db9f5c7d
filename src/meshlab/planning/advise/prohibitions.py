"""What must not be done now: actions that would take a quorum, or the data of one."""

from __future__ import annotations

from dataclasses import dataclass

from meshlab.model import Topology
from meshlab.planning.advise.situation import Situation
from meshlab.planning.advise.words import either, joined
from meshlab.simulate.run.steady_state import raft_standing


@dataclass(frozen=True)
class Prohibition:
    """Something not to do now, and what would happen."""

    what: str
    why: str


def prohibitions(topology: Topology, now: Situation) -> tuple[Prohibition, ...]:
    """Gives what must not be done to a group as it stands; each is derived from the model, not from a list."""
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
    alone = [v for v in now.up if not raft_standing(topology, now.group, now.down | {v}).serving]
    if alone:
        names = ", ".join(alone)
        left = len(now.up) - 1
        return (
            Prohibition(
                f"reboot, upgrade, drain or reset {names}",
                f"{now.group.name} would have {left} of {len(now.group.voters)} voters and needs {now.group.quorum}; "
                "talosctl upgrade does not check this",
            ),
        )
    if now.margin < len(now.up):
        more = now.margin + 1
        return (
            Prohibition(
                f"take {more} of {', '.join(now.up)} down at once",
                f"{now.group.name} can lose only {now.margin} more; talosctl upgrade runs on all given nodes at once",
            ),
        )
    return ()


def _additions(now: Situation) -> tuple[Prohibition, ...]:
    """A new voter raises the quorum before it can answer: n + 1 voters need (n + 1) // 2 + 1 of those up now."""
    if not now.lost:
        return ()
    total = len(now.group.voters) + 1
    need = total // 2 + 1
    if now.serving and len(now.up) < need:
        why = (
            f"{total} voters need a quorum of {need} and {len(now.up)} are up, so {now.group.name} is unavailable "
            "until the new voter catches up (permanently if it never does)"
        )
    elif now.serving:
        why = f"quorum would rise to {need} of {total} with {len(now.lost)} down; remove failed voters first"
    else:
        why = "a membership change hangs without quorum"
    return (Prohibition("add a voter before removing the failed one", why),)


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
        what = "run talosctl bootstrap, or recover from a snapshot"
        why = "this can create a second etcd cluster with the same ID; the API does not prevent it"
    else:
        what = "initialise a new Vault, or write peers.json"
        why = "the existing pods hold the only data; this would create a second Vault cluster with new keys"
    if now.serving:
        return (Prohibition(what, why),)
    return (Prohibition(f"{what}, unless the loss of {joined(now.lost)} is permanent", why),)
