"""Between the layers: members that are taken out of their raft groups and join anew, and voters that never run."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from meshlab.simulate.layers.faults import Faults, windows_track
from meshlab.simulate.scenario.kinds.interface import Window
from meshlab.simulate.tracks import Track, unless

if TYPE_CHECKING:
    from meshlab.parameters import Parameters
    from meshlab.simulate.raft.timed.environment import World


def unless_removed(votes: Track[bool], group: str, machine: str, faults: Faults) -> Track[bool]:
    """Gives when a machine votes in a group: as it otherwise would, while it is among its members."""
    return unless(votes, windows_track(faults.removed.get((group, machine), [])))


def ended_by_removal(group: str, machine: str, faults: Faults, parameters: Parameters) -> list[Window]:
    """Gives when a member's process does not run because it was removed: it takes part in that, and then ends."""
    last = parameters.value("raft.removed-ends")
    return [
        (min(at + last, until), until, cause) for at, until, cause in faults.removed.get((group, machine), [])
    ]


def with_dead_voters(world: World, group: str, faults: Faults) -> World:
    """Gives the surroundings of a group with the voters that have no machine."""
    dead = {f"dead voter {n}": window for n, window in enumerate(faults.dead_voters.get(group, ()), 1)}
    if not dead:
        return world
    members = (*world.members, *dead)
    never = Track(False)
    return replace(
        world,
        members=members,
        without_machine=tuple(dead),
        running=world.running | {name: Track(False, why) for name, (_, _, why) in dead.items()},
        frozen=world.frozen | dict.fromkeys(dead, never),
        flows={(a, b): world.flows.get((a, b), never) for a in members for b in members if a != b},
        voting=world.voting | {name: windows_track([window]) for name, window in dead.items()},
    )
