"""Raft membership faults: members that are removed and rejoin, and voters that never start."""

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
    """Return a member's voting track without the periods in which it is removed from the group."""
    return unless(votes, windows_track(faults.removed.get((group, machine), [])))


def ended_by_removal(group: str, machine: str, faults: Faults, parameters: Parameters) -> list[Window]:
    """Return when a removed member's process is down. It takes part in its own removal and then exits."""
    exit_delay = parameters.value("raft.removed-ends")
    return [
        (min(at + exit_delay, until), until, cause)
        for at, until, cause in faults.removed.get((group, machine), [])
    ]


def with_dead_voters(world: World, group: str, faults: Faults) -> World:
    """Return the environment extended by the voters that have no machine."""
    dead = {f"dead voter {n}": window for n, window in enumerate(faults.dead_voters.get(group, ()), 1)}
    if not dead:
        return world
    members = (*world.members, *dead)
    never = Track(False)
    return replace(
        world,
        members=members,
        without_machine=tuple(dead),
        running=world.running | {name: Track(False, cause) for name, (_, _, cause) in dead.items()},
        frozen=world.frozen | dict.fromkeys(dead, never),
        flows={(a, b): world.flows.get((a, b), never) for a in members for b in members if a != b},
        voting=world.voting | {name: windows_track([window]) for name, window in dead.items()},
    )
