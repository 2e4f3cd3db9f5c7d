"""Client-visible availability of virtual IPs, load balancers and DNS names.

Talos elects the holder of a virtual IP in etcd. The holder resigns on a graceful shutdown; otherwise the
address moves
when its lease expires. A crashed API server does not move it. A load balancer sends some connections to a
failed target
until its health check fails, and a DNS name does so until the target is back.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from meshlab.model.serving import find_backend_api
from meshlab.model.states import State
from meshlab.model.timeline import Interval, IntervalBuilder
from meshlab.simulate.layers.control_plane import ControlPlaneHistory, follows_leader
from meshlab.simulate.layers.faults import FaultTracks, windows_to_track
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.tracks import Track, collect_change_times, subtract_track, union_tracks

if TYPE_CHECKING:
    from numpy.random import Generator

    from meshlab.model.components import LoadBalancer
    from meshlab.model.topology import Topology
    from meshlab.parameters import Parameters
    from meshlab.simulate.layers.quorums import RaftHistory


def simulate_endpoint(
    endpoint: LoadBalancer,
    topology: Topology,
    parameters: Parameters,
    faults: FaultTracks,
    control: ControlPlaneHistory,
    etcd: RaftHistory | None,
    rng: Generator,
    horizon: float,
) -> list[Interval]:
    """Return the states of one endpoint."""
    broken = faults.get_broken(endpoint.name)
    if find_backend_api(topology, endpoint):
        targets = {name: control.servers[name] for name in endpoint.targets if name in control.servers}
        broken = union_tracks(broken, faults.get_full(etcd.spec.name if etcd else ""))
    else:
        etcd = None
        targets = {name: _build_eligibility_track(name, faults, None) for name in endpoint.targets}
    if endpoint.technology == "vip":
        routed = _elect_vip_holders(list(targets), parameters, faults, etcd, rng)
    elif endpoint.technology == "dns":
        routed = {name: Track(True) for name in targets}
    else:
        routed = {name: _apply_health_check(target, parameters, rng) for name, target in targets.items()}
    lane = IntervalBuilder(endpoint.name)
    for now in collect_change_times([broken], targets.values(), routed.values()):
        used = [name for name in targets if routed[name].at(now)]
        failed = [name for name in used or targets if not targets[name].at(now)]
        if broken.at(now):
            lane.set_state(now, State.DOWN, broken.cause_at(now))
        elif not used:
            lane.set_state(now, State.DOWN, "no target is healthy")
        elif failed:
            cause = f"connections to {failed[0]} fail: {targets[failed[0]].cause_at(now)}"
            lane.set_state(now, State.DOWN if failed == used else State.DEGRADED, cause)
        else:
            lane.set_state(
                now, State.UP, f"served by {used[0] if len(used) == 1 else f'{len(used)} targets'}"
            )
    return lane.build(horizon)


def _apply_health_check(target: Track[bool], parameters: Parameters, rng: Generator) -> Track[bool]:
    detection = parameters.distribution("endpoint.health-check")
    removals = [
        (start + float(detection.sample(rng)), end, cause)
        for start, end, healthy, cause in target.spans(FOREVER)
        if not healthy
    ]
    return subtract_track(
        Track(True), windows_to_track([window for window in removals if window[0] < window[1]])
    )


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
    holder = max(eligible, key=lambda name: eligible[name].at(0.0))
    now = 0.0
    holds = {name: Track(name == holder) for name in machines}
    while now < FOREVER and (lost := eligible[holder].next_at(now, False)) < FOREVER:
        graceful = lost in faults.clean_stops.get(holder, ())
        released = lost if graceful else _draw_lease_expiry(lost, parameters, etcd, rng)
        now = eligible[holder].next_at(lost, True)
        if now > released:
            holds[holder].set(released, False)
            ready = {name: track.next_at(released, True) for name, track in eligible.items()}
            holder, now = min(ready.items(), key=lambda item: item[1])
            if now < FOREVER:
                holds[holder].set(now, True)
    return holds


def _draw_lease_expiry(
    lost: float, parameters: Parameters, etcd: RaftHistory | None, rng: Generator
) -> float:
    if etcd is None:
        return lost + float(parameters.distribution("endpoint.health-check").sample(rng))
    # The client renews after a third of the TTL, and a new etcd leader restarts every lease.
    ttl = parameters.value("endpoint.vip-lease")
    expiry = lost + ttl * (1 - rng.random() / 3)
    for reign in etcd.leaderships:
        if reign.elected > lost:
            expiry = reign.elected + ttl
        if reign.end > expiry:
            return expiry
    return FOREVER
