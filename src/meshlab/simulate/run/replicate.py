"""Run the simulation layers in order to produce the timeline of one replicate: a single random run of a scenario.

The layers exchange tracks, which are values over time.
"""

from meshlab.model.components import LoadBalancer
from meshlab.model.health.serving import find_datastore
from meshlab.model.timeline import Interval, Timeline
from meshlab.model.topology import Topology
from meshlab.simulate.layers import objectives
from meshlab.simulate.layers.clients import outages_to_series, simulate_clients
from meshlab.simulate.layers.control_plane import simulate_secondary_api
from meshlab.simulate.layers.dependencies import apply_dependencies
from meshlab.simulate.layers.endpoints import simulate_endpoint
from meshlab.simulate.layers.event_loop import EventLoop
from meshlab.simulate.layers.infrastructure import Infrastructure
from meshlab.simulate.layers.leaders import GroupSimulation
from meshlab.simulate.layers.maintenance.operations import MaintenanceSimulation, list_operations
from meshlab.simulate.layers.maintenance.records import MaintenanceTimeline
from meshlab.simulate.layers.pod_network import PodNetwork
from meshlab.simulate.layers.pods import PodSimulation
from meshlab.simulate.layers.seals import simulate_vault_pods
from meshlab.simulate.layers.underlay import Underlay
from meshlab.simulate.layers.workloads import simulate_blockchain_nodes
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.parts import ChainLayers, LayerResults, build_part_intervals
from meshlab.simulate.scenario.kinds.interface import KUBELET, Process
from meshlab.simulate.scenario.scenario import Scenario
from meshlab.simulate.streams import RandomStreams
from meshlab.simulate.tracks import Track, subtract_track


def simulate_layers(
    topology: Topology,
    scenario: Scenario,
    parameters: Parameters,
    underlay: Underlay,
    seed: int,
    number: int,
    parts: bool = False,
) -> tuple[Timeline, LayerResults]:
    """Return the timeline of replicate `number`, and the output of the layers behind it.

    If `parts` is true, also fill in `Timeline.parts`, the histories of single members, kubelets and tunnels.
    """
    horizon = scenario.horizon
    infrastructure = Infrastructure(topology, scenario, parameters, underlay, RandomStreams(seed, number))
    app_pods, maintenance = simulate_pods(infrastructure)
    streams, faults, overlay = infrastructure.streams, infrastructure.faults, infrastructure.overlay
    control_plane, etcd_groups = infrastructure.control, infrastructure.etcd_groups
    raft_histories = list(etcd_groups.values())
    intervals = [interval for history in raft_histories for interval in history.intervals]
    events = [*faults.events, *(event for history in raft_histories for event in history.events)]
    running = dict(infrastructure.etcd_running)  # By process, a (component, machine) pair.
    sealed: dict[Process, Track[bool]] = {}
    intervals += control_plane.intervals
    vault = None
    for spec in topology.raft_groups:
        if spec.engine == "hashicorp":
            pods = simulate_vault_pods(
                spec, topology, parameters, faults, control=control_plane, streams=streams, horizon=horizon
            )
            events += pods.events
            vault = vault or (spec.name, pods)
            history = infrastructure.simulate_group(spec, pods.unsealed, pods.voting, pods.sealed)
            raft_histories.append(history)
            intervals += history.intervals
            events += history.events
            running |= {(spec.name, machine): track for machine, track in pods.unsealed.items()}
            sealed |= {(spec.name, machine): track for machine, track in pods.sealed.items()}
    api = next((service.name for service in topology.services if service.role == "api"), "")
    running |= {(api, machine): track for machine, track in control_plane.servers.items()}
    running |= {
        (KUBELET, machine): subtract_track(Track(True), kubelet_down)
        for machine, kubelet_down in faults.kubelet_down.items()
    }
    intervals += objectives.build_process_intervals(faults, running, sealed, horizon)
    replicas: dict[tuple[str, str], list[Interval]] = {}
    intervals += simulate_blockchain_nodes(
        topology, parameters, faults, control_plane, streams, horizon, events, replicas
    )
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
    groups = None
    if app_pods:
        groups = GroupSimulation(topology, app_pods, faults, control_plane, streams, horizon)
        intervals += groups.build_intervals()
        events += app_pods.events
    network = PodNetwork(infrastructure, groups, running)
    intervals = apply_dependencies(intervals, network, horizon)
    events += control_plane.events + control_plane.node_events + overlay.events
    events += maintenance.events if maintenance else []
    outages = simulate_clients(
        topology, parameters, faults, control_plane, groups=raft_histories, streams=streams, horizon=horizon
    )
    visible_events = tuple(e for e in events if e.time < horizon)
    layers = LayerResults(
        topology,
        faults,
        overlay,
        control=control_plane,
        etcd=etcd,
        vault=vault,
        horizon=horizon,
        raft_histories=tuple(raft_histories),
        pods=app_pods,
        pod_network=network,
    )
    part_intervals = tuple(build_part_intervals(layers)) if parts else ()
    series = outages_to_series(outages)
    chain_layers = ChainLayers(
        replicas,
        faults,
        control=control_plane,
        underlay=underlay,
        mesh_down=overlay.mesh_down,
        parameters=parameters,
        seed=seed,
        number=number,
    )
    timeline = Timeline(
        "predicted",
        horizon,
        tuple(intervals),
        visible_events,
        series,
        parts=part_intervals,
        chain_layers=chain_layers if replicas else None,
    )
    if maintenance:
        timeline = MaintenanceTimeline.extend(timeline, maintenance.nodes, maintenance.blocks)
    return timeline, layers


def simulate_pods(
    infrastructure: Infrastructure,
) -> tuple[PodSimulation | None, MaintenanceSimulation | None]:
    """Simulate the pods and the maintenance, if there are any. Reboots and evictions are added to `infrastructure`."""
    has_maintenance = bool(list_operations(infrastructure.scenario))
    if not (has_maintenance or infrastructure.topology.applications):
        return None, None
    loop = EventLoop(infrastructure.scenario.horizon)
    pods = PodSimulation(infrastructure, loop)
    maintenance = MaintenanceSimulation(infrastructure, pods, loop) if has_maintenance else None
    loop.run()
    pods.finish()
    return pods, maintenance
