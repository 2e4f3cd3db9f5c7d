"""When the replicas of a chain leave and rejoin their Service, in one replicate of a simulation.

The simulator says when each replica serves. Three steps lie between that and the callers, and each takes time:

1. The Service's EndpointSlice changes. This needs the API and the controller-manager, and one of these reports:

   ==========================  =================================================================
   The replica stops because   It is removed
   ==========================  =================================================================
   it is drained or shut down  at once, although a real pod can stop a moment before that
   its process exits           when its kubelet reports the exit
   it hangs or falls behind    when its kubelet reports that the readiness probe has failed
   its node is lost            when the node's lease has expired and the node is marked Unknown
   ==========================  =================================================================

2. kube-proxy on each node copies the EndpointSlice, even while the kubelet hangs. Without contact, it keeps its list.
3. Outside users leave a site that has no replica left, after its health checks have failed and DNS has expired.
   This does not need the control plane.

A replica that is down from the start until the horizon was removed before the scenario began.

Each step is a `Track`, a step function of time. A replica is "registered" while the EndpointSlice has it, "listed"
while a node's kube-proxy has it, and "offered" while outside users are sent to it. A node has "contact" while it
reaches the control plane. A window is a tuple of a start, an end and a cause.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from typing import TYPE_CHECKING

from meshlab.base.method_cache import cache_calls
from meshlab.model import Interval, Link, State, Timeline
from meshlab.simulate.layers.faults import FaultTracks, windows_to_track
from meshlab.simulate.layers.nodes import find_all_true_time
from meshlab.simulate.requests.endpoints import ServiceInstant, ServiceState
from meshlab.simulate.scenario.scenario import FOREVER
from meshlab.simulate.streams import RandomStreams
from meshlab.simulate.tracks import Track, collect_change_times, subtract_track, union_tracks

if TYPE_CHECKING:
    from meshlab.model.components import Uplink
    from meshlab.model.platform.chain_service import ChainService
    from meshlab.simulate.layers.control_plane import ControlPlaneHistory
    from meshlab.simulate.layers.traffic import Traffic
    from meshlab.simulate.paths.state import SettledState
    from meshlab.simulate.requests.origins import Origin
    from meshlab.simulate.run.parts import ChainLayers

_ALWAYS: Track[bool] = Track(True)
_NEVER: Track[bool] = Track(False)
_JUST_BEFORE_S = 1e-6


class SimulatedInstant(ServiceInstant):
    """One Service through one replicate. `iter_states` moves its instant forward.

    It answers the questions of `ServiceInstant` from the simulator's results. `healthy` is the cluster without
    failures.
    """

    def __init__(self, healthy: SettledState, service: ChainService, timeline: Timeline) -> None:
        super().__init__(healthy.topology, service)
        self._healthy = healthy
        self._horizon_s = timeline.horizon
        self._layers: ChainLayers = timeline.chain_layers
        self._faults: FaultTracks = self._layers.faults
        self._control: ControlPlaneHistory = self._layers.control
        self._streams = RandomStreams(self._layers.seed, self._layers.number)
        self._now_s = 0.0
        self._available = _mark_serving(timeline.get_intervals(service.main.name))
        self._workloads = {
            machine: member.name for member in service.workloads for machine in member.machines
        }
        self._serves = {
            machine: _mark_serving(self._layers.replicas[self._workloads[machine], machine])
            for machine in self.machines
        }
        self._registered = {machine: self._build_registration(machine) for machine in self.machines}
        self._get_offers = cache_calls(self._build_offers)
        self._get_listing = cache_calls(self._build_listing)

    def iter_states(
        self, origins: Sequence[Origin], proxied: Sequence[str]
    ) -> Iterator[tuple[float, ServiceState]]:
        """Yield the result of `build_state` at time 0, and at each time at which it changes."""
        previous = None
        for time_s in self._list_change_times(origins):
            self._now_s = time_s
            state = self.build_state(origins, proxied)
            if state != previous:
                yield time_s, state
            previous = state

    def _list_change_times(self, origins: Sequence[Origin]) -> list[float]:
        """Return the times at which the state can change."""
        # A node's list changes only with the EndpointSlice or with its contact, so it needs no track here.
        nodes = {node for origin in origins for node in origin.nodes}
        tracks = [
            self._available,
            self._layers.mesh_down,
            self._control.responding,
            self._control.controller,
            *self._serves.values(),
            *self._registered.values(),
            *(track for _, track in self._syncing),
            *(self._faults.get_broken(link.name) for link in self._links),
            *map(self._get_contact, {*nodes, *self.machines}),
            *self._control.kube_proxy_contact.values(),
        ]
        for origin in origins:
            if origin.is_outside:
                tracks += self._get_offers(origin.failover_s).values()
        times = {*collect_change_times(tracks), *self._layers.underlay.times}
        times.update(self._faults.traffic.list_change_times(self.service.name))
        times.update(collect_change_times(map(self._faults.get_power, nodes)))
        return sorted(time for time in times if time < self._horizon_s)

    def _get_contact(self, machine: str) -> Track[bool]:
        return self._control.contact.get(machine, _ALWAYS)

    def _get_proxy_contact(self, machine: str) -> Track[bool]:
        return self._control.kube_proxy_contact.get(machine) or self._get_contact(machine)

    def _find_report_time(self, machine: str, time_s: float) -> float:
        """Return when a change that a kubelet sees at `time_s` reaches the EndpointSlice."""
        control = self._control
        return find_all_true_time(time_s, self._get_contact(machine), control.responding, control.controller)

    def _draw(self, parameter: str, subject: str) -> float:
        distribution = self._layers.parameters.distribution(parameter)
        return float(distribution.sample(self._streams.get(f"{subject}/{parameter}")))

    def _is_planned(self, machine: str, time_s: float) -> bool:
        """Return whether a replica is shut down or evicted at exactly this time."""
        evictions = self._faults.get_evictions(self._workloads[machine], machine)
        return time_s in (*self._faults.clean_stops.get(machine, ()), *(start for start, _, _ in evictions))

    def _exits_at(self, machine: str, time_s: float) -> bool:
        workload = self._workloads[machine]
        crashes = self._faults.get_crashes(workload, machine)
        crashes_now = any(start_s == time_s for start_s, _, _ in crashes)
        return crashes_now or self._faults.get_broken(workload).at(time_s)

    def _find_removal_time(self, machine: str, start_s: float, end_s: float) -> float:
        """Return when a replica that stops is removed, unless its node is marked Unknown before."""
        control = self._control
        is_already_down = start_s == 0 and end_s == FOREVER
        if is_already_down or self._is_planned(machine, start_s):
            had_contact = is_already_down or self._get_contact(machine).at(max(start_s - _JUST_BEFORE_S, 0))
            if had_contact and control.responding.at(start_s) and control.controller.at(start_s):
                return start_s
        detection = "service.exit-report" if self._exits_at(machine, start_s) else "service.readiness-probe"
        return self._find_report_time(machine, start_s + self._draw(detection, machine))

    def _build_registration(self, machine: str) -> Track[bool]:
        """Return when the EndpointSlice has a replica as ready."""
        serves = self._serves[machine]
        absences = []
        for start_s, end_s, is_serving, _ in serves.spans(FOREVER):
            if not is_serving and (removed_at := self._find_removal_time(machine, start_s, end_s)) < end_s:
                absences.append((removed_at, end_s))
        absences += [(o.unknown_at, o.end) for o in self._control.node_outages if o.machine == machine]
        if not absences:
            return _ALWAYS
        windows = []
        for removed_at, end_s in absences:
            serves_again_s = serves.next_at(end_s, True)
            windows.append((removed_at, self._find_report_time(machine, serves_again_s), ""))
        return subtract_track(_ALWAYS, windows_to_track(windows))

    def _build_listing(self, machine: str, client: str) -> Track[bool]:
        return _hold(self._registered[machine], self._get_proxy_contact(client))

    def _build_offers(self, failover_s: float | None) -> dict[str, Track[bool]]:
        """Return when outside users are sent to each replica."""
        sites: dict[str, list[str]] = {}
        for machine in self.machines:
            sites.setdefault(self.topology.machine(machine).site, []).append(machine)
        offers: dict[str, Track[bool]] = {}
        for site, machines in sites.items():
            site_contact = union_tracks(*map(self._get_proxy_contact, machines), _NEVER)
            listed = {machine: self._build_site_listing(machine, site_contact) for machine in machines}
            answering = []
            for machine in machines:
                is_stopped = subtract_track(_ALWAYS, self._serves[machine])
                answering.append(subtract_track(listed[machine], is_stopped))
            is_healthy = union_tracks(*answering, _NEVER)
            is_avoided = self._build_avoidance(site, machines, is_healthy, failover_s)
            # Until users leave a failed site, it gets the share that it had.
            offers |= {m: subtract_track(_hold(listed[m], is_healthy), is_avoided) for m in machines}
        return offers

    def _build_site_listing(self, machine: str, site_contact: Track[bool]) -> Track[bool]:
        """Return when a replica gets requests that enter its site.

        An exposed Service keeps requests on the node that they enter. So while a replica serves, the list of its own
        node counts, and otherwise that of any node in the site.
        """
        serves, own = self._serves[machine], self._get_listing(machine, machine)
        of_site = _hold(self._registered[machine], site_contact)
        listed = Track(own.at(0.0) if serves.at(0.0) else of_site.at(0.0))
        for time_s in collect_change_times([serves, own, of_site]):
            listed.set(time_s, own.at(time_s) if serves.at(time_s) else of_site.at(time_s))
        return listed

    def _build_avoidance(
        self, site: str, machines: Sequence[str], is_healthy: Track[bool], failover_s: float | None
    ) -> Track[bool]:
        """Return when users avoid a site. Before a planned stop, the site is taken out of DNS."""
        windows = []
        for start_s, end_s, passes, _ in is_healthy.spans(FOREVER):
            if passes:
                continue
            if (start_s == 0 and end_s == FOREVER) or any(self._is_planned(m, start_s) for m in machines):
                delay_s = 0.0
            else:
                delay_s = self._draw("users.site-failover", site) if failover_s is None else failover_s
            if start_s + delay_s < end_s:
                windows.append((start_s + delay_s, end_s, ""))
        return windows_to_track(windows)

    @cached_property
    def _syncing(self) -> list[tuple[str, Track[bool]]]:
        """The site of each replica that ever syncs, and when it does."""
        tracks = []
        for (_, machine), intervals in self._layers.replicas.items():
            spans = [(i.start, i.end, "") for i in intervals if i.state is State.SYNCING]
            if spans:
                tracks.append((self.topology.machine(machine).site, windows_to_track(spans)))
        return tracks

    def is_available(self) -> bool:
        return self._available.at(self._now_s)

    def serves(self, machine: str) -> bool:
        return self._serves[machine].at(self._now_s)

    def is_running(self, machine: str) -> bool:
        return self._faults.get_power(machine).at(self._now_s) is State.UP

    def has_contact(self, machine: str) -> bool:
        return self._get_contact(machine).at(self._now_s)

    def has_control_plane(self) -> bool:
        return self._control.responding.at(self._now_s) and self._control.controller.at(self._now_s)

    def is_listed(self, machine: str, client: str) -> bool:
        if self._get_proxy_contact(client).at(self._now_s):
            return self._registered[machine].at(self._now_s)
        return self._get_listing(machine, client).at(self._now_s)

    def is_offered(self, machine: str, origin: Origin) -> bool:
        return self._get_offers(origin.failover_s)[machine].at(self._now_s)

    def _explain(self, machine: str, client: str = "") -> str:
        if not client and self.serves(machine) and not self.is_listed(machine, machine):
            return f"users have not yet left {machine}, whose replica is no longer in the Service"
        return super()._explain(machine, client)

    def find_path(self, client: str, machine: str) -> tuple[float, float] | None:
        if client == machine:
            return 0.0, 0.0
        if self._layers.mesh_down.at(self._now_s) or not self._healthy.connected(client, machine):
            return None
        underlay = self._layers.underlay
        if underlay.fault_free:
            return 0.0, 0.0
        directions = ((client, machine), (machine, client))
        if not all(underlay.get_path(*ends).at(self._now_s) for ends in directions):
            return None
        qualities = [underlay.quality_at(*ends, self._now_s) for ends in directions]
        _, usual_loss = self._healthy.get_path_quality(client, machine)
        added_loss = max(loss for _, _, loss in qualities) - usual_loss
        return sum(delay_s for _, delay_s, _ in qualities), round(max(added_loss, 0.0), 9)

    def works(self, link: Uplink | Link) -> bool:
        return not self._faults.get_broken(link.name).at(self._now_s)

    def has_exited(self, machine: str) -> bool:
        spans = self._serves[machine].spans(FOREVER)
        stopped_s = next(start_s for start_s, end_s, _, _ in spans if self._now_s < end_s)
        has_stopped = self._exits_at(machine, stopped_s) or self._is_planned(machine, stopped_s)
        return has_stopped and self.is_running(machine)

    def get_traffic(self) -> Traffic:
        return self._faults.traffic.at(self.service.name, self._now_s)

    def list_syncing_sites(self) -> tuple[str, ...]:
        return tuple(sorted(site for site, is_syncing in self._syncing if is_syncing.at(self._now_s)))


def _mark_serving(intervals: Iterable[Interval]) -> Track[bool]:
    """Return when the state is a serving one. The last state lasts beyond the horizon."""
    track = Track(True)
    for interval in intervals:
        track.set(interval.start, interval.state.serving)
    return track


def _hold(track: Track[bool], is_updated: Track[bool]) -> Track[bool]:
    """Return a copy of `track` that keeps its value while `is_updated` is false."""
    if track.constant or (is_updated.constant and is_updated.at(0.0)):
        return track
    copy = Track(track.at(0.0))
    for time_s in collect_change_times([track, is_updated]):
        if is_updated.at(time_s):
            copy.set(time_s, track.at(time_s))
    return copy
