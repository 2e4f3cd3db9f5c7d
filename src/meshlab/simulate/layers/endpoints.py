"""Simulate the client-visible availability of virtual IPs, load balancers and DNS names.

Talos elects the holder of a virtual IP in etcd. The holder resigns on a graceful shutdown; otherwise the
address moves when its lease expires. A crashed API server does not move it. A load balancer sends some
connections to a failed target until its health check fails, and a DNS name does so until the target is back.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.model.health.serving import find_backend_api
from meshlab.model.states import State
from meshlab.model.timeline import Interval, IntervalBuilder
from meshlab.simulate.layers.control_plane import ControlPlaneHistory, follows_leader
from meshlab.simulate.layers.faults import FaultTracks, draw, list_windows, windows_to_track
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track, collect_change_times, subtract_track, union_tracks

if TYPE_CHECKING:
    from numpy.random import Generator

    from meshlab.model.components import LoadBalancer
    from meshlab.model.topology import Topology
    from meshlab.simulate.layers.quorums import RaftHistory
    from meshlab.simulate.parameters import Parameters


def simulate_endpoint(
    endpoint: LoadBalancer,
    topology: Topology,
    parameters: Parameters,
    faults: FaultTracks,
    control_plane: ControlPlaneHistory,
    etcd: RaftHistory | None,
    rng: Generator,
    horizon: float,
) -> list[Interval]:
    """Return the states of one endpoint."""
    broken = faults.get_broken(endpoint.name)
    if find_backend_api(topology, endpoint):
        targets = {
            name: control_plane.servers[name] for name in endpoint.targets if name in control_plane.servers
        }
        broken = union_tracks(broken, faults.get_over_quota(etcd.spec.name if etcd else ""))
    else:
        etcd = None  # Other backends do not depend on it.
        targets = {name: _build_eligibility_track(name, faults, None) for name in endpoint.targets}
    if endpoint.technology == "vip":
        is_routed = _elect_vip_holders(list(targets), parameters, faults, etcd, rng)
    elif endpoint.technology == "dns":
        is_routed = {name: Track(True) for name in targets}
    else:
        is_routed = {name: _apply_health_check(target, parameters, rng) for name, target in targets.items()}
    builder = IntervalBuilder(endpoint.name)
    for now in collect_change_times([broken], targets.values(), is_routed.values()):
        routed_targets = [name for name in targets if is_routed[name].at(now)]
        failed_targets = [name for name in routed_targets if not targets[name].at(now)]
        if broken.at(now):
            builder.set_state(now, State.DOWN, broken.cause_at(now))
        elif not routed_targets:
            builder.set_state(now, State.DOWN, "no target is healthy")
        elif failed_targets:
            cause = f"connections to {failed_targets[0]} fail: {targets[failed_targets[0]].cause_at(now)}"
            builder.set_state(now, State.DOWN if failed_targets == routed_targets else State.DEGRADED, cause)
        else:
            servers = routed_targets[0] if len(routed_targets) == 1 else f"{len(routed_targets)} targets"
            builder.set_state(now, State.UP, f"served by {servers}")
    return builder.build(horizon)


def _apply_health_check(target: Track[bool], parameters: Parameters, rng: Generator) -> Track[bool]:
    """Return when a load balancer routes to a target. It removes a failed target only after a detection delay."""
    removals = []
    for start, end, cause in list_windows(target, False):
        removed_at = start + draw(parameters, "endpoint.health-check", rng)
        if removed_at < end:
            removals.append((removed_at, end, cause))
    return subtract_track(Track(True), windows_to_track(removals))


def _build_eligibility_track(machine: str, faults: FaultTracks, etcd: RaftHistory | None) -> Track[bool]:
    """Return when a machine is running and, if `etcd` is given, can renew a lease there."""
    power = faults.get_power(machine)
    frozen = faults.get_frozen(machine)
    track = Track(True)
    for now in sorted({*power.times, *frozen.times, *(etcd.list_change_times() if etcd else ())}):
        if power.at(now) is not State.UP:
            track.set(now, False, power.cause_at(now))
        elif frozen.at(now):
            track.set(now, False, frozen.cause_at(now))
        else:
            track.set(now, *follows_leader(etcd, machine, now))
    return track


def _elect_vip_holders(
    machines: list[str], parameters: Parameters, faults: FaultTracks, etcd: RaftHistory | None, rng: Generator
) -> dict[str, Track[bool]]:
    """Return when each machine holds the virtual IP. The order of succession is random."""
    eligible = {
        machines[i]: _build_eligibility_track(machines[i], faults, etcd)
        for i in rng.permutation(len(machines))
    }
    # The first eligible machine, or the first one if none is.
    holder = max(eligible, key=lambda name: eligible[name].at(0.0))
    now = 0.0
    holds_vip = {name: Track(name == holder) for name in machines}
    while now < FOREVER and (lost_at := eligible[holder].next_at(now, False)) < FOREVER:
        graceful = lost_at in faults.clean_stops.get(holder, ())
        released_at = lost_at if graceful else _draw_lease_expiry(lost_at, parameters, etcd, rng)
        now = eligible[holder].next_at(lost_at, True)
        if now > released_at:  # Otherwise the holder is back before its lease expires.
            holds_vip[holder].set(released_at, False)
            eligible_at = {name: track.next_at(released_at, True) for name, track in eligible.items()}
            holder, now = min(eligible_at.items(), key=lambda item: item[1])
            if now < FOREVER:
                holds_vip[holder].set(now, True)
    return holds_vip


def _draw_lease_expiry(
    lost_at: float, parameters: Parameters, etcd: RaftHistory | None, rng: Generator
) -> float:
    if etcd is None:
        return lost_at + draw(parameters, "endpoint.health-check", rng)
    # The client renews after a third of the TTL, and a new etcd leader restarts every lease.
    ttl = parameters.value("endpoint.vip-lease")
    expiry = lost_at + ttl * (1 - rng.random() / 3)
    for leadership in etcd.leaderships:
        if leadership.elected > lost_at:
            expiry = leadership.elected + ttl
        if leadership.end > expiry:
            return expiry
    return FOREVER
