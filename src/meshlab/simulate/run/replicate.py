"""Run the simulation layers in order to produce the timeline of one replicate."""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.model.components import LoadBalancer
from meshlab.model.serving import datastore
from meshlab.model.states import State
from meshlab.model.timeline import Event, Interval, Timeline
from meshlab.simulate.layers import objectives
from meshlab.simulate.layers.clients import as_series, client_outages
from meshlab.simulate.layers.control_plane import ControlPlane, run_control_plane, secondary_api_lane
from meshlab.simulate.layers.dependencies import with_dependencies
from meshlab.simulate.layers.endpoints import endpoint_lane
from meshlab.simulate.layers.faults import Faults, apply_faults, merged
from meshlab.simulate.layers.members import ended_by_removal, unless_removed
from meshlab.simulate.layers.overlay import build_overlay
from meshlab.simulate.layers.pods import Pods
from meshlab.simulate.layers.processes import etcd_away
from meshlab.simulate.layers.quorums import Group, run_group
from meshlab.simulate.layers.seals import vault_pods
from meshlab.simulate.layers.underlay import Underlay
from meshlab.simulate.layers.workloads import run_chains
from meshlab.simulate.run.parts import Layers, part_lanes
from meshlab.simulate.scenario.kinds.interface import KUBELET, Process
from meshlab.simulate.scenario.scenario import FOREVER, Scenario
from meshlab.simulate.streams import Streams
from meshlab.simulate.tracks import Track, unless

if TYPE_CHECKING:
    from meshlab.model.components import RaftGroup
    from meshlab.model.topology import Topology
    from meshlab.parameters import Parameters


def replicate(
    topology: Topology,
    scenario: Scenario,
    parameters: Parameters,
    underlay: Underlay,
    seed: int,
    number: int,
    parts: bool = False,
) -> Timeline:
    """Return the timeline of replicate `number`. If `parts` is true, also fill in `Timeline.parts`."""
    horizon = scenario.horizon
    streams = Streams(seed, number)
    faults = apply_faults(topology, scenario, parameters, streams)
    overlay = build_overlay(topology, parameters, underlay, faults, streams)
    intervals: list[Interval] = []
    events: list[Event] = list(faults.events)
    raft_histories: list[Group] = []

    def simulate_group(spec: RaftGroup, running: dict[str, Track[bool]], **more: object) -> Group:
        history = run_group(
            spec, topology, parameters, underlay, overlay, faults, streams, horizon,
            running=running, leader=scenario.initial.get(spec.name, ""), **more,  # type: ignore[arg-type]
        )  # fmt: skip
        intervals.extend(history.intervals)
        events.extend(history.events)
        raft_histories.append(history)
        return history

    running: dict[Process, Track[bool]] = {}
    sealed: dict[Process, Track[bool]] = {}
    etcd_groups: dict[str, Group] = {}
    for spec in topology.raft_groups:
        if spec.engine == "etcd":
            members = _etcd_running(spec, faults, parameters, streams)
            voting = {m: unless_removed(Track(True), spec.name, m, faults) for m in spec.voters}
            etcd_groups[spec.name] = simulate_group(spec, members, voting=voting)
            running |= {(spec.name, machine): track for machine, track in members.items()}
    control: ControlPlane = run_control_plane(
        topology, parameters, faults, overlay, next(iter(etcd_groups.values()), None), streams, horizon
    )
    intervals += control.intervals
    vault = None
    for spec in topology.raft_groups:
        if spec.engine == "hashicorp":
            pods = vault_pods(spec, topology, parameters, faults, control, streams, horizon)
            events += pods.events
            vault = vault or (spec.name, pods)
            simulate_group(spec, pods.unsealed, sealed=pods.sealed, voting=pods.voting)
            running |= {(spec.name, machine): track for machine, track in pods.unsealed.items()}
            sealed |= {(spec.name, machine): track for machine, track in pods.sealed.items()}
    api = next((service.name for service in topology.services if service.role == "api"), "")
    running |= {(api, machine): track for machine, track in control.servers.items()}
    running |= {
        (KUBELET, machine): unless(Track(True), kubelet_down)
        for machine, kubelet_down in faults.kubelets.items()
    }
    intervals += objectives.process_lanes(faults, running, sealed, horizon)
    intervals += run_chains(topology, parameters, faults, control, streams, horizon)
    intervals += objectives.machine_lanes(topology, faults, overlay, horizon)
    always_shown = [part.name for part in (topology.discovery, topology.orchestrator) if part]
    intervals += objectives.broken_lanes(topology, faults, horizon, always_shown)
    intervals += objectives.link_lanes(topology, underlay, horizon)
    intervals += objectives.service_lanes(topology, faults, horizon)
    for service in topology.services:
        if service.role == "mesh":
            intervals += objectives.mesh_lane(service.name, topology, underlay, faults, overlay, horizon)
        elif service.role == "api" and service.name != api:
            store = next(
                (history for history in raft_histories if history.spec == datastore(topology, service)), None
            )
            intervals += secondary_api_lane(service, parameters, faults, store, streams, horizon)
    etcd = next(iter(etcd_groups.values()), None)
    for endpoint in topology.of(LoadBalancer):
        if endpoint.targets:
            rng = streams.of(f"{endpoint.name}/endpoint")
            intervals += endpoint_lane(endpoint, topology, parameters, faults, control, etcd, rng, horizon)
    app_pods = (
        Pods(topology, parameters, faults, control, streams, horizon) if topology.applications else None
    )
    if app_pods:
        services = set(topology.service_names)
        for workload in topology.applications:
            if workload.name in services:
                intervals += app_pods.intervals(workload)
        events += app_pods.events
    intervals = with_dependencies(intervals, topology, overlay, app_pods.nodes if app_pods else None, horizon)
    events += control.events + overlay.events
    outages = client_outages(topology, parameters, faults, control, raft_histories, streams, horizon)
    visible_events = tuple(e for e in events if e.time < horizon)
    layers = Layers(topology, faults, overlay, control, etcd, vault, horizon)
    part_intervals = tuple(part_lanes(layers)) if parts else ()
    return Timeline(
        "predicted", horizon, tuple(intervals), visible_events, as_series(outages), parts=part_intervals
    )


def _etcd_running(
    spec: RaftGroup, faults: Faults, parameters: Parameters, streams: Streams
) -> dict[str, Track[bool]]:
    """Return when each etcd member is running: its machine is up, its data is intact and it is not stopped."""
    tracks: dict[str, Track[bool]] = {}
    for member in spec.voters:
        windows = [
            (start, end, cause)
            for start, end, state, cause in faults.power_of(member).spans(FOREVER)
            if state is not State.UP
        ]
        windows += [(s, e, c) for s, e, broken, c in faults.broken_of(spec.name).spans(FOREVER) if broken]
        for machine, at, lasts in faults.disks:
            if machine == member:
                replacement = parameters.distribution("etcd.member-replace")
                outage_s = (
                    lasts
                    if lasts < FOREVER
                    else float(replacement.sample(streams.of(f"{member}/etcd-member")))
                )
                windows.append((at, at + outage_s, f"{member} lost its disk"))
        windows += etcd_away(spec.name, member, faults, parameters, streams)
        windows += ended_by_removal(spec.name, member, faults, parameters)
        track: Track[bool] = Track(True)
        for start, end, cause in merged(windows):
            track.set(start, False, cause)
            if end < FOREVER:
                track.set(end, True, f"{member} is running again")
        tracks[member] = track
    return tracks
