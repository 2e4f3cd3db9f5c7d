"""Incidents of known cause: the simulator's history, answered question by question as the programs would.

Nothing here knows the observer's model. The answers go the road of real ones (`observed`).
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import partial
from random import Random

from fakes.watching import REFUSES, SILENT, Answer, asked, written
from meshlab.incident.collect.observe.live_probes import BLOCK_S
from meshlab.incident.collect.observe.observed import observed
from meshlab.incident.rank.simulation.candidates import Candidate
from meshlab.incident.rank.simulation.hypotheses import Part, scenario_of
from meshlab.model import State, Timeline, Topology, Workload
from meshlab.parameters import Parameters
from meshlab.simulate import Scenario
from meshlab.simulate.run.run import histories

MISSED = 0.01
"""Share of single questions that go unanswered for no reason of the cluster's."""
NO_PATH: Answer = ("no-path", {}, 0.01)


def incident_of(
    topology: Topology,
    truth: Candidate | Sequence[Candidate],
    seed: int | tuple[int, int],
    *,
    parameters: Parameters | None = None,
    horizon: float = 90.0,
    missed: float = MISSED,
) -> Timeline:
    """Gives one incident, of one fault or several; half of those that can end do so while they are watched.

    Of two numbers as the `seed`, the first draws the leaders: with the same ones, what is simulated can be kept.
    """
    truths = (truth,) if isinstance(truth, Candidate) else tuple(truth)
    dice = Random(f"{seed} {' and '.join(one.name for one in truths)}")
    parts = [
        Part(
            one, dice.uniform(15.0, 35.0) if dice.random() < 0.5 else math.inf, n and dice.uniform(0.0, 20.0)
        )
        for n, one in enumerate(truths)
    ]
    leads = Random(seed if isinstance(seed, int) else seed[0])
    initial = {group.name: leads.choice(group.voters) for group in topology.raft_groups}
    scenario = scenario_of(parts, dice.uniform(15.0, 25.0), horizon, initial)
    table = (parameters or Parameters.defaults()).joined(topology)
    (history,) = histories(topology, scenario, table, replicates=1, seed=1_000_003 + dice.randrange(10**6))
    learners = {name for one in truths for name in one.learners}
    cluster = _Answers(topology, scenario, history, learners, inside=dice.random() < 0.5)

    def now_and_then(says: Callable[[float], Answer], time: float) -> Answer:
        return SILENT if dice.random() < missed else says(time)

    runs = (
        asked(kind, name, horizon, partial(now_and_then, says), 1.0) for kind, name, says in cluster.probes()
    )
    return observed(written(*runs, end=horizon, interval=1.0), topology)


class _Answers:
    """A cluster that answers by a history. An observer `inside` stands with the control plane."""

    def __init__(
        self, topology: Topology, scenario: Scenario, history: Timeline, learners: set[str], *, inside: bool
    ) -> None:
        self._topology = topology
        self._scenario = scenario
        self._learners = learners
        self._inside = inside
        self._history = history
        self._parts = Timeline("predicted", history.horizon, history.parts)
        self._masters = [one.name for one in topology.control_plane]
        self._grown: dict[str, int] = {}

    def probes(self) -> list[tuple[str, str, Callable[[float], Answer]]]:
        machines = [one.name for one in self._topology.machines]
        each = (
            ("machine", machines, self._machine),
            ("mesh", machines, self._mesh),
            ("etcd", self._masters, self._etcd),
            ("api-server", self._masters, self._server),
            ("vault", self._topology.raft_group("vault").voters, self._vault),
            ("kubernetes-api", ["kubernetes-api"], self._write),
            ("nodes", ["kubernetes-api"], self._nodes),
            ("management", ["management"], self._omni),
        )
        found = [(kind, name, partial(says, name)) for kind, names, says in each for name in names]
        chains = [one for one in self._topology.workloads if one.role != "vault"]
        for name in dict.fromkeys(one.machines[0] for one in chains):
            found += [
                ("disks", name, partial(self._disks, name)),
                ("width", name, partial(self._width, name)),
            ]
        return [*found, *(("chain", one.name, partial(self._chain, one)) for one in chains)]

    def _is(self, name: str, time: float) -> State:
        return self._parts.state_at(name, time) or self._history.state_at(name, time) or State.UP

    def _during(self, kind: str, time: float) -> set[str]:
        own = (one for one in self._scenario.faults if one.kind == kind and not one.machine)
        return {one.targets[0] for one in own if one.at <= time < one.until}

    def _silent(self, name: str, time: float) -> bool:
        state = self._is(name, time)
        cut = state is State.UNREACHABLE and (self._inside or name in self._during("pause", time))
        return cut or state in (State.DOWN, State.BOOTING)

    def _leader(self, group: str, time: float) -> tuple[str, int]:
        won = [
            e for e in self._history.events if (e.component, e.kind) == (group, "leader") and e.time <= time
        ]
        return (won[-1].text.split()[0] if won else self._scenario.initial[group]), 2 + len(won)

    def _machine(self, name: str, time: float) -> Answer:
        if self._silent(name, time):
            return SILENT
        stuck = self._is(f"large packets to {name}", time) is State.DOWN
        unmet = [
            f"services: {one} not running"
            for one in (("etcd",) if stuck else ("etcd", "kubelet"))
            if self._is(f"{one} on {name}", time) is State.DOWN
        ]
        if self._is(f"etcd on {name}", max(0.0, time - 15.0)) not in (State.UP, State.DOWN):
            unmet.append("services: etcd not healthy")
        if self._is(f"kubernetes-api on {name}", max(0.0, time - 10.0)) is State.DOWN:
            unmet.append("staticPods: kube-apiserver not ready")
        boot = str(self._is(f"boot of {name}", time))
        return "answered", {"stage": "running", "ready": not unmet, "unmet": unmet, "boot_id": boot}, 0.01

    def _disks(self, name: str, time: float) -> Answer:
        gone = self._is(f"data disk of {name}", time) is State.DOWN
        disks = [one.name for one in self._topology.machine(name).disks if one.system or not gone]
        return SILENT if self._silent(name, time) else ("answered", {"disks": disks}, 0.01)

    def _width(self, name: str, time: float) -> Answer:
        chain = next(one for one in self._topology.workloads if one.role != "vault" and name in one.machines)
        large = self._is(f"large packets to {name}", time) is State.UP
        return (
            NO_PATH
            if self._pod(name, self._is(chain.name, time), time)
            else ("answered", {"large": large}, 0.02)
        )

    def _mesh(self, name: str, time: float) -> Answer:
        others = (one.name for one in self._topology.machines if one.name != name)
        peers = {other: str(self._is("--".join(sorted((name, other))), time)) for other in others}
        return SILENT if self._silent(name, time) else ("answered", {"peers": peers}, 0.01)

    def _etcd(self, name: str, time: float) -> Answer:
        out = [one for one in self._masters if self._is(f"{one} in etcd", time) is State.DOWN]
        learns = name in self._learners and name in out
        state = State.UP if learns else self._is(f"etcd on {name}", time)
        if self._silent(name, time) or state is State.UNREACHABLE:
            return SILENT
        if state is State.DOWN:
            return REFUSES
        leader, term = self._leader("etcd", time)
        self._grown[name] = self._grown.get(name, 0) + (state is State.UP)
        said = {
            "member_id": f"id-{name}",
            "leader": "0" if state is State.NO_LEADER else f"id-{leader}",
            "term": term,
            "index": self._grown[name],
            "learner": learns,
            "errors": ["memberID:1 alarm:NOSPACE"] if self._during("fill", time) else [],
            "voters": [
                f"id-{one}" for one in (*self._masters, *self._during("add-voter", time)) if one not in out
            ],
            "learners": [f"id-{one}" for one in out if one in self._learners],
        }
        return "answered", said, 0.01

    def _server(self, name: str, time: float) -> Answer:
        state = self._is(f"kubernetes-api on {name}", time)
        if self._silent(name, time):
            return SILENT
        return (
            ("silent", {}, 0.01) if state is State.DOWN else ("answered", {"ready": state is State.UP}, 0.01)
        )

    def _write(self, name: str, time: float) -> Answer:
        return ("answered", {}, 0.02) if self._is(name, time).serving else SILENT

    def _reads(self, time: float) -> bool:
        return self._is("kubernetes-api", time).serving or bool(self._during("fill", time))

    def _nodes(self, _: str, time: float) -> Answer:
        names = [
            m.name for m in self._topology.machines if self._is(f"Node object of {m.name}", time) is State.UP
        ]
        return ("answered", {"nodes": names}, 0.02) if self._reads(time) else NO_PATH

    def _omni(self, name: str, time: float) -> Answer:
        return ("answered", {}, 0.02) if self._is(name, time).serving else SILENT

    def _pod(self, machine: str, state: State, time: float) -> Answer | None:
        """Gives what is answered in the place of a pod."""
        if not self._reads(time):
            return NO_PATH
        if self._is(f"way to {machine}", time) is State.DOWN or state is State.UNREACHABLE:
            return SILENT
        return REFUSES if state is State.DOWN else None

    def _vault(self, name: str, time: float) -> Answer:
        state = self._is(f"vault on {name}", time)
        group = self._is("vault", time)
        active = self._leader("vault", time)[0] == name and (group.serving or group is State.DOWN)
        said = {"initialized": True, "sealed": state is State.SEALED, "standby": not active}
        return self._pod(name, state, time) or ("answered", said, 0.01)

    def _chain(self, chain: Workload, time: float) -> Answer:
        state = self._is(chain.name, time)
        machine = chain.machines[0]
        self._grown[chain.name] = self._grown.get(chain.name, 0) + (state is not State.DEGRADED)
        waited = 0.12 if self._is(f"way to {machine}", time) is State.DEGRADED else 0.02
        said = {
            "healthy": state.serving,
            "syncing": state is State.SYNCING,
            "height": self._grown[chain.name],
        }
        said |= {"waited_s": waited, "block_s": BLOCK_S[chain.role]}
        return self._pod(machine, state, time) or ("answered", said, waited)
