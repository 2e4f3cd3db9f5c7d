"""Layer 4, quorums: the leaders and states of each Raft group over time."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.model.states import State
from meshlab.model.timeline import Event, Interval, Lane
from meshlab.model.units import duration
from meshlab.simulate.layers.faults import Faults
from meshlab.simulate.layers.members import with_dead_voters
from meshlab.simulate.layers.overlay import Overlay
from meshlab.simulate.layers.processes import paused
from meshlab.simulate.raft.timed.environment import Election, Reign, World
from meshlab.simulate.raft_groups.etcd import EtcdGroup, stands_still
from meshlab.simulate.raft_groups.hashicorp import HashicorpGroup
from meshlab.simulate.tracks import Track, moments

if TYPE_CHECKING:
    from meshlab.model.components import RaftGroup
    from meshlab.model.topology import Topology
    from meshlab.parameters import Parameters
    from meshlab.simulate.layers.underlay import Underlay
    from meshlab.simulate.streams import Streams


@dataclass
class Group:
    """A Raft group's environment, leaders, election log and states in one replicate."""

    spec: RaftGroup
    world: World
    reigns: list[Reign]
    log: list[Election]
    intervals: list[Interval]
    events: list[Event]
    full: Track[bool] = field(default_factory=lambda: Track(False))
    """When the group is over its quota and rejects writes."""
    mute: Mapping[str, Track[bool]] = field(default_factory=dict)
    """When each member cannot write its audit log. Such a leader stays in office but serves no requests."""

    def leader_at(self, time: float) -> Reign | None:
        """Return the leadership that is serving and can commit at `time`, if any."""
        return self._reign(time, self.world.writers)

    def waiting_at(self, time: float) -> Reign | None:
        """Return the leadership that a quorum follows at `time`, even if their disks are stalled.

        In hashicorp/raft a leader with a stalled disk keeps sending heartbeats and stays leader (issue 503).
        """
        return self._reign(time, self.world.around)

    def _reign(self, time: float, counted: Callable[[str, float], list[str]]) -> Reign | None:
        quorum = self.world.quorum(time)
        for leadership in reversed(self.reigns):
            if (
                leadership.serving <= time < leadership.end
                and len(counted(leadership.leader, time)) >= quorum
            ):
                return leadership
        return None

    def times(self) -> list[float]:
        """Return every time at which the group's state may change."""
        leader_changes = {t for r in self.reigns for t in (r.elected, r.serving, r.end) if t < math.inf}
        return sorted({*self.world.times(), *leader_changes, *self.full.times, *moments(self.mute.values())})


Sealed = Mapping[str, Track[bool]]
"""For each member of Vault: whether its pod runs but is sealed."""


def run_group(
    group: RaftGroup,
    topology: Topology,
    parameters: Parameters,
    underlay: Underlay,
    overlay: Overlay,
    faults: Faults,
    streams: Streams,
    horizon: float,
    *,
    running: Mapping[str, Track[bool]],
    voting: Mapping[str, Track[bool]] | None = None,
    sealed: Sealed | None = None,
    leader: str = "",
) -> Group:
    """Simulate a Raft group. ``running[m]`` tracks whether member m is up and, for Vault, unsealed."""
    rng = streams.of(f"{group.name}/raft")
    frozen = {m: paused(group.name, m, faults) for m in group.voters}
    stalled = {m: faults.stalled_of(m) for m in group.voters if m in faults.stalled}
    if group.engine == "etcd":
        frozen = {m: stands_still(pauses, faults.stalled_of(m)) for m, pauses in frozen.items()}
        stalled = {}
    environment = World(
        members=group.voters,
        running={m: running[m] for m in group.voters},
        frozen=frozen,
        flows={(a, b): overlay.flow(a, b) for a in group.voters for b in group.voters if a != b},
        delay=Delays(topology, parameters, underlay, streams, group.name),
        fsync=_fsync(group, parameters, streams),
        voting=dict(voting or {}),
        leaving=faults.clean_stops,
        stalled=stalled,
    )
    environment = with_dead_voters(environment, group.name, faults)
    value = parameters.value
    engine: EtcdGroup | HashicorpGroup
    if group.engine == "etcd":
        engine = EtcdGroup(
            environment,
            heartbeat=value(f"raft.{group.name}.heartbeat"),
            election=value(f"raft.{group.name}.election"),
            rng=rng,
            leader=leader,
            prevote=group.prevote,
            check_quorum=group.check_quorum,
            fast_forward=round(value("etcd.restart-fast-forward")),
        )
        leaderships, log = engine.run(horizon)
    else:
        engine = HashicorpGroup(
            environment,
            heartbeat=value(f"raft.{group.name}.heartbeat"),
            election=value(f"raft.{group.name}.election"),
            lease=value(f"raft.{group.name}.lease"),
            rng=rng,
            leader=leader,
            prevote=group.prevote,
            startup=value("vault.startup-multiplier"),
            reconnect=parameters.distribution("vault.reconnect"),
            commit_interval=parameters.distribution("vault.commit-interval"),
        )
        leaderships, log = engine.run(horizon)
        leaderships = [
            _mounted(leadership, parameters, streams.of(f"{group.name}/mount")) for leadership in leaderships
        ]
    audit_blocked = {machine: track for (name, machine), track in faults.mute.items() if name == group.name}
    history = Group(
        group,
        environment,
        sorted(leaderships, key=lambda r: r.elected),
        log,
        [],
        [],
        faults.full_of(group.name),
        audit_blocked,
    )
    history.events = [Event(e.time, group.name, e.text, e.kind) for e in log if e.kind in _TOLD]
    history.intervals = _intervals(history, horizon, sealed or {})
    return history


_TOLD = frozenset({"leader", "split-vote", "step-down", "transfer"})


def _mounted(reign: Reign, parameters: Parameters, rng: object) -> Reign:
    """Delay the start of service until the new active Vault has mounted and the standbys know its address."""
    if reign.elected <= 0:
        return reign
    mount = float(parameters.distribution("vault.mount").sample(rng))  # type: ignore[arg-type]
    refresh = float(parameters.distribution("vault.standby-refresh").sample(rng))  # type: ignore[arg-type]
    return Reign(
        reign.leader, reign.term, reign.elected, min(reign.serving + mount + refresh, reign.end), reign.end
    )


def _fsync(group: RaftGroup, parameters: Parameters, streams: Streams) -> Callable[[str], float]:
    rng = streams.of(f"{group.name}/fsync")
    distribution = {m: parameters.distribution(f"machine.{m}.fsync") for m in group.voters}
    return lambda member: float(distribution[member].sample(rng))


class Delays:
    """Samples message delays from link latency, tunnel overhead, injected latency and TCP retransmissions."""

    def __init__(
        self, topology: Topology, parameters: Parameters, underlay: Underlay, streams: Streams, who: str
    ) -> None:
        self.underlay = underlay
        self.rng = streams.of(f"{who}/delay")
        self.links = [parameters.distribution(f"link.{link.name}.latency") for link in topology.links]
        self.local = parameters.distribution("local.latency")
        self.added = parameters.value("kubespan.added-latency") if topology.overlay else 0.0
        self.retransmit = parameters.value("tcp.retransmit")

    def __call__(self, a: str, b: str, time: float) -> float:
        link, added, loss = self.underlay.quality(a, b, time)
        distribution = self.links[link] if link >= 0 else self.local
        delay = float(distribution.sample(self.rng)) + self.added + added
        wait = self.retransmit
        while loss > 0 and wait < 60 and self.rng.random() < loss:
            delay += wait
            wait *= 2
        return delay


def _intervals(group: Group, horizon: float, sealed: Sealed) -> list[Interval]:
    """Return the group's states with their causes."""
    environment = group.world
    lane: Lane | None = None
    last_loss: tuple[float, str] = (0.0, "")
    previous: Reign | None = None
    times = sorted({*group.times(), *moments(sealed.values())})
    for now in [t for t in times if t < horizon]:
        leadership = group.leader_at(now)
        voters = environment.voters(now)
        if leadership is not None:
            missing = [v for v in voters if v not in environment.writers(leadership.leader, now)]
            missing += [v for v in group.spec.voters if v not in voters]
            state = State.DEGRADED if missing else State.UP
            reason = (
                _reached(group, leadership, last_loss)
                if previous is None or previous.leader != leadership.leader
                else ""
            )
            if missing:
                missing_cause = _why_missing(environment, missing[0], now, leadership.leader)
                reason = "; ".join(filter(None, (reason, f"missing {', '.join(missing)} ({missing_cause})")))
            else:
                reason = reason or "all voters follow the leader again"
            if group.full.at(now):
                state = State.DOWN
                reason = f"reads succeed, writes are rejected: {group.full.cause_at(now)}"
            elif leadership.leader in group.mute and (audit_blocked := group.mute[leadership.leader]).at(now):
                state = State.DOWN
                reason = f"the leader {leadership.leader} serves no requests: {audit_blocked.cause_at(now)}"
            elif lane is not None and lane.state is State.DOWN:
                reason = "writes are accepted again" + f"; {reason}" * bool(missing)
            if lane is None and not missing:
                reason = ""
        else:
            if lane is None or previous is not None:
                last_loss = (now, _why_lost(group, previous, now))
            stalled_leader = group.waiting_at(now)
            if stalled_leader is not None:
                state = State.DOWN
                reason = _why_nothing_is_written(environment, stalled_leader.leader, now)
            elif environment.has_quorum(now):
                state = State.NO_LEADER
                reason = last_loss[1]
                if lane is not None and lane.state in (State.NO_QUORUM, State.SEALED):
                    last_loss = (now, "quorum is restored")
                    reason = last_loss[1]
            else:
                sealed_members = [m for m in environment.members if m in sealed and sealed[m].at(now)]
                running = [m for m in environment.members if environment.acts(m, now) or m in sealed_members]
                blocked_by_seal = len(running) >= environment.quorum(now) and bool(sealed_members)
                state = State.SEALED if blocked_by_seal else State.NO_QUORUM
                reason = _why_no_quorum(environment, sealed_members, now)
        previous = leadership
        if lane is None:
            lane = Lane(group.spec.name, state, reason)
        else:
            lane.at(now, state, reason)
    return (lane or Lane(group.spec.name)).until(horizon)


def _why_lost(group: Group, was: Reign | None, now: float) -> str:
    if was is None:
        return "no leader at the start"
    running = group.world.running[was.leader]
    frozen = group.world.frozen[was.leader]
    if not running.at(now):
        return f"the leader {was.leader} is lost: {running.cause_at(now)}"
    if frozen.at(now):
        return f"the leader {was.leader} is lost: {frozen.cause_at(now)}"
    if was.end <= now:
        return f"the leader {was.leader} stepped down"
    causes = (_path_cause(group.world, was.leader, member, now) for member in group.world.members)
    cut = next(filter(None, causes), "")
    return f"the leader {was.leader} lost quorum" + (f": {cut}" if cut else "")


def _why_nothing_is_written(world: World, leader: str, now: float) -> str:
    slow = next(m for m in (leader, *world.members) if not world.writes(m, now))
    return f"the leader {leader} cannot commit writes: {world.stalled[slow].cause_at(now)}"


def _why_missing(world: World, member: str, now: float, leader: str) -> str:
    if not world.voting[member].at(now):
        return world.voting[member].cause_at(now)
    if not world.running[member].at(now):
        return world.running[member].cause_at(now)
    if world.frozen[member].at(now):
        return world.frozen[member].cause_at(now)
    if not world.writes(member, now):
        return world.stalled[member].cause_at(now)
    return _path_cause(world, leader, member, now) or "unreachable"


def _path_cause(world: World, a: str, b: str, now: float) -> str:
    if a == b:
        return ""
    for pair in ((a, b), (b, a)):
        if not world.flows[pair].at(now):
            return world.flows[pair].cause_at(now)
    return ""


def _why_no_quorum(world: World, locked: list[str], now: float) -> str:
    parts = []
    for member in world.members:
        if member in world.without_machine and not world.voting[member].at(now):
            continue
        if member in locked:
            parts.append(f"{member} is sealed")
        elif not world.running[member].at(now):
            parts.append(f"{member}: {world.running[member].cause_at(now)}")
        elif world.frozen[member].at(now):
            parts.append(f"{member}: {world.frozen[member].cause_at(now)}")
        elif not world.voting[member].at(now):
            parts.append(f"{member} is not a voter: {world.voting[member].cause_at(now)}")
    if not parts:
        parts = sorted({_path_cause(world, a, b, now) for a, b in world.flows} - {""})[:2]
    return "no quorum: " + "; ".join(dict.fromkeys(parts))


def _reached(group: Group, reign: Reign, lost: tuple[float, str]) -> str:
    if reign.elected <= 0:
        return f"{reign.leader} is leader" if not lost[1] else f"{reign.leader} regained quorum"
    if reign.elected < lost[0]:
        return f"{reign.leader} regained quorum"
    elapsed = duration(max(reign.elected - lost[0], 0.0))
    text = f"{reign.leader} won the election of term {reign.term} after {elapsed}"
    return text if not lost[1] else f"{lost[1]}; {text}"
