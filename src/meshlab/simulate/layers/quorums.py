"""Simulation layer 4, quorums: the leaders and states of each Raft group (etcd or Vault) over time.

A leadership is one leader's time in office. A track is a value over time, and a replicate is one random run.
An engine simulates the elections of one Raft library, in an environment that says when members run and connect.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import permutations
from typing import TYPE_CHECKING, Any, NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.model.network.heartbeats import get_raft_heartbeat
from meshlab.model.states import State
from meshlab.model.timeline import Event, Interval, IntervalBuilder
from meshlab.simulate.layers.faults import FaultTracks, draw
from meshlab.simulate.layers.members import add_dead_voters
from meshlab.simulate.layers.overlay import OverlayHistory
from meshlab.simulate.layers.processes import build_pause_track
from meshlab.simulate.raft.timed.environment import ElectionEvent, Leadership, RaftEnvironment
from meshlab.simulate.raft_groups.etcd import EtcdGroup, build_stall_track
from meshlab.simulate.raft_groups.hashicorp import HashicorpGroup
from meshlab.simulate.tracks import Track, collect_change_times

if TYPE_CHECKING:
    import numpy as np

    from meshlab.model.components import RaftGroup
    from meshlab.model.topology import Topology
    from meshlab.simulate.layers.underlay import Underlay
    from meshlab.simulate.parameters import Parameters
    from meshlab.simulate.streams import RandomStreams


@dataclass
class RaftHistory:
    """A Raft group's environment, leaders, election log and states in one replicate."""

    spec: RaftGroup
    environment: RaftEnvironment
    leaderships: list[Leadership]
    log: list[ElectionEvent]
    intervals: list[Interval]
    events: list[Event]
    over_quota: Track[bool] = field(default_factory=lambda: Track(False))
    """When the group is over its quota and rejects writes."""
    audit_blocked: Mapping[str, Track[bool]] = field(default_factory=dict)
    """When each member cannot write its audit log. Such a leader stays in office but serves no requests."""
    engine: EtcdGroup | HashicorpGroup | None = None

    @cached_property
    def _leader(self) -> Track[Leadership | None]:
        track: Track[Leadership | None] = Track(None)
        for time in (*self.list_change_times(), math.inf):
            track.set(time, self._find_leadership(time, self.environment.list_writing_voters))
        return track

    def leader_at(self, time: float) -> Leadership | None:
        """Return the leadership that is serving and can commit at `time`, if any."""
        return self._leader.at(time)

    def followed_leader_at(self, time: float) -> Leadership | None:
        """Return the leadership that a quorum follows at `time`, even if their disks are stalled.

        In hashicorp/raft a leader with a stalled disk keeps sending heartbeats and stays leader (issue 503).
        """
        return self._find_leadership(time, self.environment.list_connected_voters)

    def _find_leadership(
        self, time: float, list_supporters: Callable[[str, float], list[str]]
    ) -> Leadership | None:
        quorum = self.environment.quorum_at(time)
        for leadership in reversed(self.leaderships):
            if (
                leadership.serving <= time < leadership.end
                and len(list_supporters(leadership.leader, time)) >= quorum
            ):
                return leadership
        return None

    def list_change_times(self) -> list[float]:
        """Return every time at which the group's state may change."""
        return list(self._change_times)

    @cached_property
    def _change_times(self) -> list[float]:
        leader_changes = {t for r in self.leaderships for t in (r.elected, r.serving, r.end) if t < math.inf}
        return sorted(
            {
                *self.environment.list_change_times(),
                *leader_changes,
                *self.over_quota.times,
                *collect_change_times(self.audit_blocked.values()),
            }
        )


SealTracks = Mapping[str, Track[bool]]
"""For each member of Vault: whether its pod runs but is sealed."""


def run_group(
    group: RaftGroup,
    topology: Topology,
    parameters: Parameters,
    underlay: Underlay,
    overlay: OverlayHistory,
    faults: FaultTracks,
    streams: RandomStreams,
    horizon: float,
    *,
    running: Mapping[str, Track[bool]],
    voting: Mapping[str, Track[bool]] | None = None,
    sealed: SealTracks | None = None,
    leader: str = "",
    earlier: tuple[RaftHistory, float] | None = None,
) -> RaftHistory:
    """Simulate a Raft group.

    ``running[m]`` tracks whether member m is up and, for Vault, unsealed. `leader` is the leader at time 0, or
    empty for a random one.

    `earlier` is a history of the group, and the time from which its conditions differ. If etcd was idle from before
    that time until the horizon, its simulation goes on from there. The result is the same.
    """
    engine: EtcdGroup | HashicorpGroup
    resumed: EtcdGroup | None = None
    if earlier:
        earlier_history, changed_at = earlier
        if isinstance(earlier_history.engine, EtcdGroup) and earlier_history.engine.queue.now < changed_at:
            resumed = earlier_history.engine
    frozen = {m: build_pause_track(group.name, m, faults) for m in group.voters}
    stalled = {m: faults.get_disk_stalled(m) for m in group.voters if m in faults.disk_stalled}
    if group.engine == "etcd":  # For etcd, a stalled disk counts as a pause.
        frozen = {m: build_stall_track(pauses, faults.get_disk_stalled(m)) for m, pauses in frozen.items()}
        stalled = {}
    value = parameters.value
    timers: dict[str, Any] = {
        name: value(f"raft.{group.name}.{name}") for name in ("heartbeat", "election", "lease")
    }
    heartbeat = get_raft_heartbeat(replace(group, **timers))
    flows = {}
    for a, b in permutations(group.voters, 2):
        stream_name = "/".join((group.name, *sorted((a, b))))
        flows[a, b] = overlay.get_heartbeat_flow(a, b, heartbeat, stream_name)
    leaving = {}
    for member in group.voters:
        evicted_at = [at for at, _, _ in faults.get_evictions(group.name, member)]
        leaving[member] = {*faults.clean_stops.get(member, ()), *evicted_at}
    if resumed:
        delay, fsync = resumed.environment.delay, resumed.environment.fsync
    else:
        delay = DelaySampler(topology, parameters, underlay, streams.get(f"{group.name}/delay"))
        fsync = _make_fsync_sampler(group, parameters, streams)
    environment = RaftEnvironment(
        members=group.voters,
        running={member: running[member] for member in group.voters},
        frozen=frozen,
        flows=flows,
        delay=delay,
        fsync=fsync,
        voting=dict(voting or {}),
        leaving=leaving,
        stalled=stalled,
    )
    environment = add_dead_voters(environment, group.name, faults)
    if resumed:
        engine = resumed
        engine.change_environment(environment, changed_at)
    elif group.engine == "etcd":
        engine = EtcdGroup(
            environment,
            heartbeat=timers["heartbeat"],
            election=timers["election"],
            rng=streams.get(f"{group.name}/raft"),
            leader=leader,
            prevote=group.prevote,
            check_quorum=group.check_quorum,
            fast_forward=round(value("etcd.restart-fast-forward")),
        )
    else:
        engine = HashicorpGroup(
            environment,
            heartbeat=timers["heartbeat"],
            election=timers["election"],
            lease=timers["lease"],
            rng=streams.get(f"{group.name}/raft"),
            leader=leader,
            prevote=group.prevote,
            startup=value("vault.startup-multiplier"),
            reconnect=parameters.distribution("vault.reconnect"),
            commit_interval=parameters.distribution("vault.commit-interval"),
        )
    leaderships, log = engine.run(horizon)
    if isinstance(engine, HashicorpGroup):
        rng = streams.get(f"{group.name}/mount")
        leaderships = [_add_vault_activation(leadership, parameters, rng) for leadership in leaderships]
    audit_blocked = {
        machine: track for (name, machine), track in faults.audit_blocked.items() if name == group.name
    }
    history = RaftHistory(
        group,
        environment,
        leaderships=sorted(leaderships, key=lambda r: r.elected),
        log=log,
        intervals=[],
        events=[Event(e.time, group.name, e.text, e.kind) for e in log if e.kind in _REPORTED_EVENTS],
        over_quota=faults.get_over_quota(group.name),
        audit_blocked=audit_blocked,
        engine=engine,
    )
    history.intervals = _build_intervals(history, horizon, sealed or {})
    return history


_REPORTED_EVENTS = frozenset({"leader", "split-vote", "step-down", "transfer"})
_MAX_RETRANSMIT_WAIT_S = 60


def _add_vault_activation(
    leadership: Leadership, parameters: Parameters, rng: np.random.Generator
) -> Leadership:
    """Delay the start of service until the new active Vault has mounted and the standbys know its address."""
    # The initial leader is already active when the simulation starts.
    if leadership.elected <= 0:
        return leadership
    mount = draw(parameters, "vault.mount", rng)
    refresh = draw(parameters, "vault.standby-refresh", rng)
    return replace(leadership, serving=min(leadership.serving + mount + refresh, leadership.end))


def _make_fsync_sampler(
    group: RaftGroup, parameters: Parameters, streams: RandomStreams
) -> Callable[[str], float]:
    rng = streams.get(f"{group.name}/fsync")
    distribution = {m: parameters.distribution(f"machine.{m}.fsync") for m in group.voters}
    return lambda member: float(distribution[member].sample(rng))


class DelaySampler:
    """Samples message delays from link latency, tunnel overhead, injected latency and TCP retransmissions."""

    def __init__(
        self, topology: Topology, parameters: Parameters, underlay: Underlay, rng: np.random.Generator
    ) -> None:
        self.underlay = underlay
        self.rng = rng
        self.link_latencies = [
            parameters.distribution(f"link.{link.name}.latency") for link in topology.links
        ]
        self.local_latency = parameters.distribution("local.latency")
        self.tunnel_overhead_s = parameters.value("kubespan.added-latency") if topology.overlay else 0.0
        self.retransmit = parameters.value("tcp.retransmit")

    def __call__(self, a: str, b: str, time: float) -> float:
        link, injected_delay_s, loss = self.underlay.quality_at(a, b, time)
        distribution = self.link_latencies[link] if link >= 0 else self.local_latency
        delay = float(distribution.sample(self.rng)) + self.tunnel_overhead_s + injected_delay_s
        wait = self.retransmit
        # TCP doubles its timeout after each lost packet.
        while loss > 0 and wait < _MAX_RETRANSMIT_WAIT_S and self.rng.random() < loss:
            delay += wait
            wait *= 2
        return delay


class _LeaderLoss(NamedTuple):
    time: float
    cause: str


def _build_intervals(group: RaftHistory, horizon: float, sealed: SealTracks) -> list[Interval]:
    """Return the group's states with their causes."""
    environment = group.environment
    builder: IntervalBuilder | None = None
    last_loss = _LeaderLoss(time=0.0, cause="")
    previous: Leadership | None = None
    times = sorted({*group.list_change_times(), *collect_change_times(sealed.values())})
    for now in [t for t in times if t < horizon]:
        leadership = group.leader_at(now)
        previous_state = builder.state if builder else None
        if leadership is not None:
            has_new_leader = previous is None or previous.leader != leadership.leader
            recovery = _describe_recovery(leadership, last_loss) if has_new_leader else ""
            state, reason = _evaluate_with_leader(group, leadership.leader, now, recovery, previous_state)
        else:
            if builder is None or previous is not None:
                last_loss = _LeaderLoss(now, _explain_leader_loss(group, previous, now))
            stalled_leader = group.followed_leader_at(now)
            if stalled_leader is not None:
                state, reason = State.DOWN, _explain_stalled_writes(environment, stalled_leader.leader, now)
            elif environment.has_quorum(now):
                if previous_state in (State.NO_QUORUM, State.SEALED):
                    last_loss = _LeaderLoss(now, "quorum is restored")
                state, reason = State.NO_LEADER, last_loss.cause
            else:
                state, reason = _evaluate_without_quorum(environment, sealed, now)
        previous = leadership
        if builder is None:
            builder = IntervalBuilder(group.spec.name, state, reason)
        else:
            builder.set_state(now, state, reason)
    return (builder or IntervalBuilder(group.spec.name)).build(horizon)


def _evaluate_with_leader(
    group: RaftHistory, leader: str, now: float, recovery: str, previous_state: State | None
) -> tuple[State, str]:
    """Return the state and its cause. `recovery` says how a new leader took over, or is empty."""
    environment = group.environment
    voters = environment.voters_at(now)
    writing_voters = environment.list_writing_voters(leader, now)
    missing_voters = [voter for voter in voters if voter not in writing_voters]
    missing_voters += [voter for voter in group.spec.voters if voter not in voters]
    if missing_voters:
        cause = _explain_missing_voter(environment, missing_voters[0], now, leader)
        state = State.DEGRADED
        reason = "; ".join(filter(None, (recovery, f"missing {', '.join(missing_voters)} ({cause})")))
    else:
        state = State.UP
        reason = recovery or "all voters follow the leader again"
    audit_blocked = group.audit_blocked.get(leader)
    if group.over_quota.at(now):
        state = State.DOWN
        reason = f"reads succeed, writes are rejected: {group.over_quota.cause_at(now)}"
    elif audit_blocked and audit_blocked.at(now):
        state = State.DOWN
        reason = f"the leader {leader} serves no requests: {audit_blocked.cause_at(now)}"
    elif previous_state is State.DOWN:
        reason = f"writes are accepted again; {reason}" if missing_voters else "writes are accepted again"
    if previous_state is None and not missing_voters:
        reason = ""
    return state, reason


def _evaluate_without_quorum(
    environment: RaftEnvironment, sealed: SealTracks, now: float
) -> tuple[State, str]:
    """Return the state and its cause. The group is `sealed` if unsealing would give it enough running members."""
    sealed_members = [m for m in environment.members if m in sealed and sealed[m].at(now)]
    running = [m for m in environment.members if environment.is_active(m, now) or m in sealed_members]
    blocked_by_seal = len(running) >= environment.quorum_at(now) and bool(sealed_members)
    state = State.SEALED if blocked_by_seal else State.NO_QUORUM
    return state, _explain_no_quorum(environment, sealed_members, now)


def _explain_leader_loss(group: RaftHistory, previous: Leadership | None, now: float) -> str:
    if previous is None:
        return "no leader at the start"
    running = group.environment.running[previous.leader]
    frozen = group.environment.frozen[previous.leader]
    if not running.at(now):
        return f"the leader {previous.leader} is lost: {running.cause_at(now)}"
    if frozen.at(now):
        return f"the leader {previous.leader} is lost: {frozen.cause_at(now)}"
    if previous.end <= now:
        return f"the leader {previous.leader} stepped down"
    causes = (
        _explain_broken_path(group.environment, previous.leader, member, now)
        for member in group.environment.members
    )
    partition_cause = next(filter(None, causes), "")
    return f"the leader {previous.leader} lost quorum" + (f": {partition_cause}" if partition_cause else "")


def _explain_stalled_writes(environment: RaftEnvironment, leader: str, now: float) -> str:
    stalled_member = next(m for m in (leader, *environment.members) if not environment.can_write(m, now))
    return f"the leader {leader} cannot commit writes: {environment.stalled[stalled_member].cause_at(now)}"


def _explain_missing_voter(environment: RaftEnvironment, member: str, now: float, leader: str) -> str:
    for track in (environment.voting[member], environment.running[member]):
        if not track.at(now):
            return track.cause_at(now)
    if environment.frozen[member].at(now):
        return environment.frozen[member].cause_at(now)
    if not environment.can_write(member, now):
        return environment.stalled[member].cause_at(now)
    return _explain_broken_path(environment, leader, member, now) or "unreachable"


def _explain_broken_path(environment: RaftEnvironment, a: str, b: str, now: float) -> str:
    if a == b:
        return ""
    for pair in ((a, b), (b, a)):
        if not environment.flows[pair].at(now):
            return environment.flows[pair].cause_at(now)
    return ""


def _explain_no_quorum(environment: RaftEnvironment, sealed_members: list[str], now: float) -> str:
    reasons = []
    for member in environment.members:
        if member in environment.without_machine and not environment.voting[member].at(now):
            continue
        if member in sealed_members:
            reasons.append(f"{member} is sealed")
        elif not environment.running[member].at(now):
            reasons.append(f"{member}: {environment.running[member].cause_at(now)}")
        elif environment.frozen[member].at(now):
            reasons.append(f"{member}: {environment.frozen[member].cause_at(now)}")
        elif not environment.voting[member].at(now):
            reasons.append(f"{member} is not a voter: {environment.voting[member].cause_at(now)}")
    if not reasons:
        path_causes = {_explain_broken_path(environment, a, b, now) for a, b in environment.flows}
        reasons = sorted(path_causes - {""})[:2]
    return "no quorum: " + "; ".join(dict.fromkeys(reasons))


def _describe_recovery(leadership: Leadership, last_loss: _LeaderLoss) -> str:
    is_initial_leader = leadership.elected <= 0
    if is_initial_leader and not last_loss.cause:
        return f"{leadership.leader} is leader"
    if is_initial_leader or leadership.elected < last_loss.time:
        return f"{leadership.leader} regained quorum"
    elapsed = humanize_duration(max(leadership.elected - last_loss.time, 0.0))
    text = f"{leadership.leader} won the election of term {leadership.term} after {elapsed}"
    return f"{last_loss.cause}; {text}" if last_loss.cause else text
