"""Run the simulation layers in order to produce the timeline of one replicate: a single random run of a scenario.

The layers exchange tracks, which are values over time.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.model.components import LoadBalancer
from meshlab.model.serving import find_datastore
from meshlab.model.states import State
from meshlab.model.timeline import Event, Interval, Timeline
from meshlab.simulate.layers import objectives
from meshlab.simulate.layers.clients import outages_to_series, simulate_clients
from meshlab.simulate.layers.control_plane import (
    ControlPlaneHistory,
    run_control_plane,
    simulate_secondary_api,
)
from meshlab.simulate.layers.dependencies import apply_dependencies
from meshlab.simulate.layers.endpoints import simulate_endpoint
from meshlab.simulate.layers.faults import FaultTracks, apply_faults, merge_windows
from meshlab.simulate.layers.members import exclude_removals, get_removal_outages
from meshlab.simulate.layers.overlay import build_overlay
from meshlab.simulate.layers.pods import PodSimulation
from meshlab.simulate.layers.processes import build_etcd_outages
from meshlab.simulate.layers.quorums import RaftHistory, run_group
from meshlab.simulate.layers.seals import simulate_vault_pods
from meshlab.simulate.layers.underlay import Underlay
from meshlab.simulate.layers.workloads import simulate_blockchain_nodes
from meshlab.simulate.run.parts import LayerResults, build_part_intervals
from meshlab.simulate.scenario.kinds.interface import KUBELET, Process
from meshlab.simulate.scenario.scenario import FOREVER, Scenario
from meshlab.simulate.streams import RandomStreams
from meshlab.simulate.tracks import Track, subtract_track

if TYPE_CHECKING:
    from meshlab.model.components import RaftGroup
    from meshlab.model.topology import Topology
    from meshlab.parameters import Parameters


def simulate_replicate(
    topology: Topology,
    scenario: Scenario,
    parameters: Parameters,
    underlay: Underlay,
    seed: int,
    number: int,
    parts: bool = False,
) -> Timeline:
    """Return the timeline of replicate `number`.

    If `parts` is true, also fill in `Timeline.parts`, the histories of single members, kubelets and tunnels.
    """
    horizon = scenario.horizon
    streams = RandomStreams(seed, number)
    faults = apply_faults(topology, scenario, parameters, streams)
    overlay = build_overlay(topology, parameters, underlay, faults, streams)
    intervals: list[Interval] = []
    events: list[Event] = list(faults.events)
    raft_histories: list[RaftHistory] = []

    def simulate_group(spec: RaftGroup, running: dict[str, Track[bool]], **options: object) -> RaftHistory:
        history = run_group(
            spec, topology, parameters, underlay, overlay, faults, streams, horizon,
            running=running, leader=scenario.initial.get(spec.name, ""), **options,  # type: ignore[arg-type]
        )  # fmt: skip
        intervals.extend(history.intervals)
        events.extend(history.events)
        raft_histories.append(history)
        return history

    running: dict[Process, Track[bool]] = {}
    sealed: dict[Process, Track[bool]] = {}
    etcd_groups: dict[str, RaftHistory] = {}
    for spec in topology.raft_groups:
        if spec.engine == "etcd":
            members = _build_etcd_tracks(spec, faults, parameters, streams)
            voting = {m: exclude_removals(Track(True), spec.name, m, faults) for m in spec.voters}
            etcd_groups[spec.name] = simulate_group(spec, members, voting=voting)
            running |= {(spec.name, machine): track for machine, track in members.items()}
    control_plane: ControlPlaneHistory = run_control_plane(
        topology, parameters, faults, overlay, next(iter(etcd_groups.values()), None), streams, horizon
    )
    intervals += control_plane.intervals
    vault = None
    for spec in topology.raft_groups:
        if spec.engine == "hashicorp":
            pods = simulate_vault_pods(spec, topology, parameters, faults, control_plane, streams, horizon)
            events += pods.events
            vault = vault or (spec.name, pods)
            simulate_group(spec, pods.unsealed, sealed=pods.sealed, voting=pods.voting)
            running |= {(spec.name, machine): track for machine, track in pods.unsealed.items()}
            sealed |= {(spec.name, machine): track for machine, track in pods.sealed.items()}
    api = next((service.name for service in topology.services if service.role == "api"), "")
    running |= {(api, machine): track for machine, track in control_plane.servers.items()}
    running |= {
        (KUBELET, machine): subtract_track(Track(True), kubelet_down)
        for machine, kubelet_down in faults.kubelet_down.items()
    }
    intervals += objectives.build_process_intervals(faults, running, sealed, horizon)
    intervals += simulate_blockchain_nodes(topology, parameters, faults, control_plane, streams, horizon)
    intervals += objectives.build_machine_intervals(topology, faults, overlay, horizon)
    always_shown = [part.name for part in (topology.discovery, topology.orchestrator) if part]
    intervals += objectives.build_failure_intervals(topology, faults, horizon, always_shown)
    intervals += objectives.build_link_intervals(topology, underlay, horizon)
    intervals += objectives.build_management_intervals(topology, faults, horizon)
    for service in topology.services:
        if service.role == "mesh":
            intervals += objectives.build_mesh_intervals(
                service.name, topology, underlay, faults, overlay, horizon
            )
        elif service.role == "api" and service.name != api:
            store = next(
                (history for history in raft_histories if history.spec == find_datastore(topology, service)),
                None,
            )
            intervals += simulate_secondary_api(service, parameters, faults, store, streams, horizon)
    etcd = next(iter(etcd_groups.values()), None)
    for endpoint in topology.get_components(LoadBalancer):
        if endpoint.targets:
            rng = streams.get(f"{endpoint.name}/endpoint")
            intervals += simulate_endpoint(
                endpoint, topology, parameters, faults, control_plane, etcd, rng, horizon
            )
    app_pods = (
        PodSimulation(topology, parameters, faults, control_plane, streams, horizon)
        if topology.applications
        else None
    )
    if app_pods:
        services = set(topology.service_names)
        for workload in topology.applications:
            if workload.name in services:
                intervals += app_pods.build_intervals(workload)
        events += app_pods.events
    intervals = apply_dependencies(
        intervals, topology, overlay, app_pods.build_node_track if app_pods else None, horizon
    )
    events += control_plane.events + overlay.events
    outages = simulate_clients(topology, parameters, faults, control_plane, raft_histories, streams, horizon)
    visible_events = tuple(e for e in events if e.time < horizon)
    layers = LayerResults(topology, faults, overlay, control_plane, etcd, vault, horizon)
    part_intervals = tuple(build_part_intervals(layers)) if parts else ()
    return Timeline(
        "predicted",
        horizon,
        tuple(intervals),
        visible_events,
        outages_to_series(outages),
        parts=part_intervals,
    )


def _build_etcd_tracks(
    spec: RaftGroup, faults: FaultTracks, parameters: Parameters, streams: RandomStreams
) -> dict[str, Track[bool]]:
    """Return when each etcd member is running: its machine is up, its data is intact and it is not stopped."""
    tracks: dict[str, Track[bool]] = {}
    for member in spec.voters:
        windows = [
            (start, end, cause)
            for start, end, state, cause in faults.get_power(member).spans(FOREVER)
            if state is not State.UP
        ]
        windows += [
            (start, end, cause)
            for start, end, broken, cause in faults.get_broken(spec.name).spans(FOREVER)
            if broken
        ]
        for machine, at, duration_s in faults.disk_losses:
            if machine == member:
                replacement = parameters.distribution("etcd.member-replace")
                outage_s = (
                    duration_s
                    if duration_s < FOREVER
                    else float(replacement.sample(streams.get(f"{member}/etcd-member")))
                )
                windows.append((at, at + outage_s, f"{member} lost its disk"))
        windows += build_etcd_outages(spec.name, member, faults, parameters, streams)
        windows += get_removal_outages(spec.name, member, faults, parameters)
        track: Track[bool] = Track(True)
        for start, end, cause in merge_windows(windows):
            track.set(start, False, cause)
            if end < FOREVER:
                track.set(end, True, f"{member} is running again")
        tracks[member] = track
    return tracks
