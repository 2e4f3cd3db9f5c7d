"""Run the layers below the pods: faults, overlay, etcd and the control plane.

Each layer is computed for the whole horizon at once, but the time of a reboot during maintenance is known only
when the drain before it ends. What depends on the rebooted machine is therefore computed again. That leaves the
history before the reboot unchanged, because no layer looks ahead and every random stream starts afresh.

Every reboot changes the machine's own tunnels and its contact with the control plane. Only the reboot of an etcd
member or an API server changes etcd, the API and the contact of other nodes.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.simulate.layers.control_plane import (
    ControlPlaneHistory,
    find_unchanged_contact,
    run_control_plane,
    update_contact,
    watch_nodes,
)
from meshlab.simulate.layers.faults import FaultTracks, apply_faults, apply_reboot, draw, merge_windows
from meshlab.simulate.layers.members import exclude_removals, get_removal_outages
from meshlab.simulate.layers.overlay import OverlayHistory, build_overlay
from meshlab.simulate.layers.processes import build_etcd_outages, wait_for_image
from meshlab.simulate.layers.quorums import RaftHistory, run_group
from meshlab.simulate.scenario.kinds.interface import Process, Window
from meshlab.simulate.scenario.scenario import FOREVER, Scenario
from meshlab.simulate.streams import RandomStreams
from meshlab.simulate.tracks import Track

if TYPE_CHECKING:
    from meshlab.model.components import RaftGroup
    from meshlab.model.topology import Topology
    from meshlab.simulate.layers.underlay import Underlay
    from meshlab.simulate.parameters import Parameters


@dataclass
class Infrastructure:
    """The history of the machines, the mesh, etcd and the control plane in one replicate (random run)."""

    topology: Topology
    scenario: Scenario
    parameters: Parameters
    underlay: Underlay
    streams: RandomStreams
    faults: FaultTracks = field(init=False)
    overlay: OverlayHistory = field(init=False)
    etcd_groups: dict[str, RaftHistory] = field(init=False)
    etcd_running: dict[Process, Track[bool]] = field(init=False)
    control: ControlPlaneHistory = field(init=False)
    evicted: dict[Process, list[Window]] = field(init=False, default_factory=dict)
    """When drains have evicted the pods of Vault and of blockchain nodes. `faults` shares this dictionary."""
    _fault_streams: RandomStreams = field(init=False)
    """The streams as the faults and the overlay left them. Each run of the control plane starts from a copy."""
    _is_complete: bool = field(init=False, default=True)

    def __post_init__(self) -> None:
        self._fault_streams = self.streams
        self.faults = apply_faults(self.topology, self.scenario, self.parameters, self.streams)
        self.faults.evicted = self.evicted
        self.overlay = build_overlay(self.topology, self.parameters, self.underlay, self.faults, self.streams)
        self.etcd_groups = {}
        self._run_control_plane()

    def create_streams(self) -> RandomStreams:
        """Return unused random streams, which repeat the draws of `streams`."""
        return RandomStreams(self.streams.seed, self.streams.replicate)

    def add_reboot(self, machine: str, time: float, cause: str) -> bool:
        """Reboot a machine gracefully. Return whether the history of other machines may have changed.

        For a worker that runs only ordinary pods, the node lifecycle is left out of date, which keeps a rolling
        operation linear in the number of nodes. Call `complete` before using it.
        """
        apply_reboot(self.faults, machine, time, cause, self.topology, self.parameters, self.streams)
        self.overlay.update_machine(machine, self.parameters)
        etcd_members = (member for group in self.etcd_groups.values() for member in group.spec.voters)
        if machine in self.control.servers or machine in etcd_members:
            self._run_control_plane(time, find_unchanged_contact(self.control, self.overlay, machine, time))
            return True
        if self.control.servers or self.topology.applications or self.topology.platform.chain_services:
            update_contact(self.control, machine, self.faults, self.overlay)
            self._is_complete = False
        is_shared = (
            machine in self.faults.effects.no_node
            or any(machine in group.voters for group in self.topology.raft_groups)
            or any(machine in workload.machines for workload in self.topology.workloads)
        )
        if is_shared:
            self.complete()
        return is_shared

    def complete(self) -> None:
        """Bring the node lifecycle up to date with the reboots."""
        if not self._is_complete:
            streams, horizon = self.create_streams(), self.scenario.horizon
            watch_nodes(self.control, self.topology, self.parameters, self.faults, streams, horizon)
            self._is_complete = True

    def _run_control_plane(
        self, since: float = 0.0, unchanged_contact: dict[str, Track[bool] | None] | None = None
    ) -> None:
        """Simulate etcd and the control plane, whose conditions have changed from the time `since`."""
        topology, parameters, faults = self.topology, self.parameters, self.faults
        self.streams = streams = self._fault_streams.copy()
        self._is_complete = True
        self.etcd_running = {}
        for spec in topology.raft_groups:
            if spec.engine == "etcd":
                members = _build_etcd_tracks(spec, topology, faults, parameters, streams)
                voting = {m: exclude_removals(Track(True), spec.name, m, faults) for m in spec.voters}
                earlier = (self.etcd_groups[spec.name], since) if since else None
                self.etcd_groups[spec.name] = self.simulate_group(spec, members, voting, earlier=earlier)
                self.etcd_running |= {(spec.name, machine): track for machine, track in members.items()}
        etcd = next(iter(self.etcd_groups.values()), None)
        horizon = self.scenario.horizon
        self.control = run_control_plane(
            topology, parameters, faults, self.overlay, etcd, streams, horizon, unchanged_contact
        )

    def simulate_group(
        self,
        spec: RaftGroup,
        running: dict[str, Track[bool]],
        voting: dict[str, Track[bool]],
        sealed: dict[str, Track[bool]] | None = None,
        earlier: tuple[RaftHistory, float] | None = None,
    ) -> RaftHistory:
        """Simulate a Raft group whose members run, vote and are sealed as the tracks say."""
        return run_group(
            spec,
            self.topology,
            self.parameters,
            self.underlay,
            self.overlay,
            self.faults,
            self.streams,
            self.scenario.horizon,
            running=running,
            voting=voting,
            sealed=sealed,
            leader=self.scenario.initial.get(spec.name, ""),
            earlier=earlier,
        )


def _build_etcd_tracks(
    spec: RaftGroup, topology: Topology, faults: FaultTracks, parameters: Parameters, streams: RandomStreams
) -> dict[str, Track[bool]]:
    """Return when each etcd member is running: its machine is up, its data is intact and it is not stopped."""
    tracks: dict[str, Track[bool]] = {}
    for member in spec.voters:
        windows = faults.list_power_outages(member) + faults.list_failures(spec.name)
        for machine, at, duration_s in faults.effects.disks:
            if machine == member:
                if duration_s == FOREVER:  # The fault leaves the time to replace the member open.
                    duration_s = draw(parameters, "etcd.member-replace", streams.get(f"{member}/etcd-member"))
                outage = (at, at + duration_s, f"{member} lost its disk")
                image = ""  # etcd's image is not in the spec.
                windows.append(wait_for_image(image, member, outage, topology, faults, parameters))
        windows += build_etcd_outages(spec.name, member, faults, parameters, streams)
        windows += get_removal_outages(spec.name, member, faults, parameters)
        track: Track[bool] = Track(True)
        for start, end, cause in merge_windows(windows):
            track.set(start, False, cause)
            if end < FOREVER:
                track.set(end, True, f"{member} is running again")
        tracks[member] = track
    return tracks
