"""Simulate Raft membership faults: members that are removed and rejoin, and "dead" voters that never start.

A track is a value over time. A window is a (start, end, cause) tuple in seconds.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import permutations
from typing import TYPE_CHECKING

from meshlab.base.messages.sanitize import join_names
from meshlab.simulate.layers.faults import FaultTracks, windows_to_track
from meshlab.simulate.scenario.kinds.interface import Window
from meshlab.simulate.scenario.scenario import FOREVER, Scenario, collect_effects
from meshlab.simulate.tracks import Track, subtract_track

if TYPE_CHECKING:
    from meshlab.model.topology import Topology
    from meshlab.simulate.parameters import Parameters
    from meshlab.simulate.raft.timed.environment import RaftEnvironment


def exclude_removals(votes: Track[bool], group: str, machine: str, faults: FaultTracks) -> Track[bool]:
    """Return a member's voting track without the periods in which it is removed from the group."""
    return subtract_track(votes, windows_to_track(faults.effects.removed.get((group, machine), [])))


def get_removal_outages(
    group: str, machine: str, faults: FaultTracks, parameters: Parameters
) -> list[Window]:
    """Return when a removed member's process is down. It takes part in its own removal and then exits."""
    exit_delay = parameters.value("raft.removed-ends")
    return [
        (min(at + exit_delay, until), until, cause)
        for at, until, cause in faults.effects.removed.get((group, machine), [])
    ]


def add_dead_voters(environment: RaftEnvironment, group: str, faults: FaultTracks) -> RaftEnvironment:
    """Return the environment extended by the voters that have no machine."""
    dead_voters = {
        f"dead voter {n}": window for n, window in enumerate(faults.effects.dead_voters.get(group, ()), 1)
    }
    if not dead_voters:
        return environment
    members = (*environment.members, *dead_voters)
    always_false = Track(False)
    never_running = {name: Track(False, cause) for name, (_, _, cause) in dead_voters.items()}
    voting = {name: windows_to_track([window]) for name, window in dead_voters.items()}
    return replace(
        environment,
        members=members,
        without_machine=tuple(dead_voters),
        running=environment.running | never_running,
        frozen=environment.frozen | dict.fromkeys(dead_voters, always_false),
        flows={pair: environment.flows.get(pair, always_false) for pair in permutations(members, 2)},
        voting=environment.voting | voting,
    )


def list_wiped_quorum_notes(topology: Topology, scenario: Scenario) -> list[str]:
    """Name the Raft groups in which too many voters are certain to have an empty disk at the same time."""
    losses = collect_effects(scenario.faults, topology).disks
    # For each disk loss, the machines that are without their disk at that time.
    wiped_sets = [
        {machine for machine, at, lasts in losses if at == now or at < now < at + lasts < FOREVER}
        for _, now, _ in losses
        if now < scenario.horizon
    ]
    groups = [
        group.name
        for group in topology.raft_groups
        if any(len(wiped.intersection(group.voters)) > group.tolerance for wiped in wiped_sets)
    ]
    if not groups:
        return []
    return [
        f"Too many voters of {join_names(groups)} have an empty disk. Dead members count towards quorum and cannot be "
        "removed without it, so recovery needs a manual restore from a snapshot or a surviving member. "
        "That restore is not simulated."
    ]
