"""Each shortcut of the simulator gives the same bits as the plain computation."""

from __future__ import annotations

from copy import copy
from dataclasses import replace
from itertools import combinations
from random import Random

import numpy as np
import pytest

import meshlab
from meshlab.base.distribution import Distribution
from meshlab.model import State, Timeline, Topology
from meshlab.model.health.serving import mesh_available, workers_by_site
from meshlab.simulate.layers import objectives
from meshlab.simulate.layers.faults import apply_faults, apply_reboot
from meshlab.simulate.layers.infrastructure import Infrastructure
from meshlab.simulate.layers.maintenance.evictions import EvictionApi
from meshlab.simulate.layers.overlay import OverlayHistory, build_overlay
from meshlab.simulate.layers.underlay import Underlay
from meshlab.simulate.raft.timed.timed_group import TimedGroup
from meshlab.simulate.run.run import iter_replicate_layers, simulate
from meshlab.simulate.scenario.scenario import Fault, Scenario
from meshlab.simulate.streams import RandomStreams
from meshlab.simulate.tracks import collect_change_times

HORIZON_S = 30_000.0


@pytest.fixture(scope="module")
def hardened() -> Topology:
    return meshlab.load("hardened").topology


def draw_fault(rng: Random, topology: Topology) -> Fault:
    machine = rng.choice(topology.machines).name
    at, lasts = rng.uniform(0, 3000), rng.choice((20.0, 200.0, 900.0))
    partition = Fault.partition(
        (machine,), ("dc-1" if "master" in machine else "us-east-1",), at=at, lasts=lasts
    )
    return rng.choice(
        (
            Fault.fail(machine, at, lasts),
            Fault.fail(rng.choice(("dc-1", "us-east-1a", "kubespan", "discovery")), at, lasts),
            Fault.pause(machine, at, lasts),
            Fault.lose_disk(machine, at, lasts),
            Fault.degrade("us-east-1", "dc-1", at, loss=0.4, lasts=lasts),
            partition,
            replace(partition, direction="forward"),
        )
    )


def draw_rollout(seed: int, topology: Topology) -> Scenario:
    """Return a rollout in random order, beside up to two faults."""
    rng = Random(seed)
    machines = rng.sample([machine.name for machine in topology.machines], 7)
    rollout = Fault.rolling_reboot(
        *machines, at=10, parallel=rng.randint(1, 3), timeout=600, on_timeout="reboot"
    )
    return Scenario("test", HORIZON_S, [rollout, *(draw_fault(rng, topology) for _ in range(seed % 3))])


def run_once(topology: Topology, scenario: Scenario, seed: int) -> Timeline:
    return simulate(topology, scenario, replicates=1, seed=seed).timelines[0]


def rerun_every_layer(self: Infrastructure, machine: str, time: float, cause: str) -> bool:
    """Do what `Infrastructure.add_reboot` does, keeping nothing but the list of reboots."""
    reboots = vars(self).setdefault("reboots", [])
    reboots.append((machine, time, cause))
    topology, parameters = self.topology, self.parameters
    self._fault_streams = streams = self.create_streams()
    self.faults = apply_faults(topology, self.scenario, parameters, streams)
    self.faults.evicted = self.evicted
    for reboot in reboots:
        apply_reboot(self.faults, *reboot, topology, parameters, streams)
    self.overlay = build_overlay(topology, parameters, self.underlay, self.faults, streams)
    self._run_control_plane()
    return True


@pytest.mark.parametrize("seed", range(9))
def test_a_rollout_equals_rerunning_every_layer_and_pod(
    hardened: Topology, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    scenario = draw_rollout(seed, hardened)
    fast = run_once(hardened, scenario, seed)
    build_tracks = EvictionApi._build_managed_tracks
    monkeypatch.setattr(Infrastructure, "add_reboot", rerun_every_layer)
    monkeypatch.setattr(
        EvictionApi,
        "_build_managed_tracks",
        lambda api, workload: api._known_tracks.clear() or build_tracks(api, workload),
    )
    assert fast == run_once(hardened, scenario, seed)
    assert sum(node.rebooted_at < HORIZON_S for node in fast.nodes) == 7


@pytest.mark.parametrize(("faults", "starts"), [((), 1), ((Fault.fail("master-1", 20_000, 60),), 4)])
def test_etcd_starts_again_only_if_a_later_fault_has_been_simulated(
    hardened: Topology, faults: tuple[Fault, ...], starts: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    leaders = []
    start = TimedGroup._start
    monkeypatch.setattr(TimedGroup, "_start", lambda group, leader: leaders.append(start(group, leader)))
    rollout = Fault.rolling_reboot("master-1", "master-2", "master-3", "worker-2", at=10)
    run_once(hardened, Scenario("test", HORIZON_S, [rollout, *faults]), 0)
    assert len(leaders) == starts


@pytest.mark.parametrize("seed", range(12))
def test_shared_tunnels_equal_those_simulated_one_by_one(
    hardened: Topology, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = Random(seed)
    losses = [
        Fault.fail(name, rng.choice((0, 60, 500))) for name in (rng.choice(hardened.machines).name, "dc-1")
    ]
    scenario = Scenario("test", HORIZON_S, [*losses, *(draw_fault(rng, hardened) for _ in range(seed % 2))])
    fast = run_once(hardened, scenario, seed)
    get_path = Underlay.get_path
    monkeypatch.setattr(OverlayHistory, "_simulate_loss", lambda *_: None)
    monkeypatch.setattr(Underlay, "get_path", lambda *arguments: copy(get_path(*arguments)))
    assert fast == run_once(hardened, scenario, seed)
    assert any(event.kind == "peer-down" for event in fast.events)


def test_the_mesh_equals_its_state_judged_at_every_change(hardened: Topology) -> None:
    service = next(service for service in hardened.services if service.role == "mesh")
    seen = set()
    for seed in range(20):
        rng = Random(seed)
        by_kind = {fault.kind: fault for fault in (draw_fault(rng, hardened) for _ in range(5))}
        scenario = Scenario("test", HORIZON_S, list(by_kind.values()))
        ((timeline, layers),) = iter_replicate_layers(hardened, scenario, replicates=1, seed=seed)
        faults, overlay = layers.faults, layers.overlay
        sites = workers_by_site(hardened, overlay.underlay.class_of.get)
        pairs = list(combinations((machine.name for machine in hardened.machines), 2))
        flows = [overlay.get_flow(*ends) for pair in pairs for ends in (pair, pair[::-1])]
        for now in {*collect_change_times(flows, faults.power.values()), *overlay.underlay.times}:
            instant = objectives._MeshInstant(hardened, faults, now, overlay)
            is_whole = all(instant.path(a, b) for a, b in pairs if instant.running(a) and instant.running(b))
            expected = State.UP if is_whole else State.DEGRADED
            expected = expected if mesh_available(instant, service, sites) else State.DOWN
            assert timeline.state_at(service.name, now) is expected, (seed, now)
            seen.add(expected)
    assert len(seen) == 3


def test_a_borrowed_generator_repeats_the_components_stream() -> None:
    streams = RandomStreams(3, 5)
    for component in ("a", "b", "a"):
        borrowed, own = streams.borrow(component), RandomStreams(3, 5).get(component)
        assert borrowed.integers(10, size=3).tolist() == own.integers(10, size=3).tolist()
        assert borrowed.random(9).tolist() == own.random(9).tolist()


def test_a_uniform_draw_equals_numpys() -> None:
    ours = Distribution.uniform(15.0, 35.5).sample(np.random.default_rng(1), 100)
    assert ours == pytest.approx(np.random.default_rng(1).uniform(15.0, 35.5, 100), rel=1e-15)
