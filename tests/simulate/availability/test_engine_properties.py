"""Properties that hold across the engines, on seeded random clusters that run platform software."""

from __future__ import annotations

import random
from dataclasses import replace
from functools import cache
from itertools import combinations

import pytest

import meshlab
from meshlab.model import Topology
from meshlab.model.constraints import Webhook
from meshlab.model.spec import reference
from meshlab.simulate.availability import availability, structure
from meshlab.simulate.availability.trees.formula import holds
from meshlab.simulate.run.run import simulate
from meshlab.simulate.run.steady_state import compute_steady_state, compute_workload_states
from meshlab.simulate.scenario.scenario import Fault, Scenario
from support.losses import n_plus_one
from support.workload_clusters import make_app, make_rack

SEEDS = range(12)
WORKERS = ("w0", "w1", "w2", "w3")


@cache
def build_cluster(seed: int) -> Topology:
    """Return four roomy workers with a random choice and placement of platform software and applications."""
    rng = random.Random(seed)

    def pick(count: int) -> str:
        return " ".join(rng.choices(WORKERS, k=count))

    def make_pinned(name: str, software: str):
        node = pick(1)
        return make_app(name, node, 0.1, software=software, node_selector=f"kubernetes.io/hostname={node}")

    def make_stateful(name: str, count: int, **fields):
        return make_app(name, pick(count), 0.1, controller="statefulset", **fields)

    def make_on_storage(name: str, driver: str, **fields):
        volume = rng.choice(("attached", "network"))
        return make_app(name, pick(1), 0.1, storage=1e9, volume=volume, storage_driver=driver, **fields)

    guard_controller = rng.choice(("deployment", "statefulset"))
    webhook = Webhook(except_namespaces=rng.choice(((), ("policy",))))
    choices = [
        [make_app("dns", pick(2), 0.1, software="coredns", namespace="kube-system")],
        [
            make_app(
                "guard", pick(1), 0.1, namespace="policy", controller=guard_controller, webhooks=(webhook,)
            )
        ],
        [make_stateful("zk", 3, software="zookeeper"), make_app("broker", pick(2), 0.1, needs=("zk",))],
        [
            make_stateful("pg", 2, software="cloudnative-pg"),
            make_app("operator", pick(1), 0.1, software="cloudnative-pg-operator"),
        ],
        [
            *(make_pinned(f"mon-{i}", "ceph-mon") for i in range(3)),
            *(make_pinned(f"osd-{i}", "ceph-osd") for i in range(4)),
            make_on_storage("files", "ceph-rbd"),
        ],
        [
            make_on_storage("wiki", "longhorn", storage_replicas=rng.randint(1, 3)),
            make_app("proxy", pick(1), 0.1, needs=("wiki",)),
        ],
        [make_stateful("cache", 2, min_ready=2), make_stateful("cache-2", 1, part_of="cache")],
    ]
    chosen = [workload for workloads in choices if rng.random() < 0.6 for workload in workloads]
    return make_rack(make_app("web", pick(2), 0.1), *chosen, workers=len(WORKERS))


def find_down(topology: Topology, failed) -> set[str]:
    return {name for name, state in compute_steady_state(topology, failed).items() if not state.serving}


def list_machine_failures(topology: Topology, most: int) -> list[tuple[str, ...]]:
    names = [machine.name for machine in topology.machines]
    return [failed for count in range(most + 1) for failed in combinations(names, count)]


@pytest.mark.parametrize("seed", SEEDS)
def test_exact_model_agrees_with_the_steady_state(seed):
    topology = build_cluster(seed)
    formulas = structure(topology, complete=True)
    workload_failures = [(workload.name, node) for workload in topology.applications for node in WORKERS]
    for failed in (*list_machine_failures(topology, 2), *workload_failures):
        works = dict.fromkeys(failed, False)
        down = {name for name in topology.service_names if not holds(formulas[name], works)}
        assert down == find_down(topology, failed), failed


@pytest.mark.parametrize("seed", SEEDS)
def test_simulation_ends_in_the_steady_state(seed):
    topology = build_cluster(seed)
    for failed in random.Random(seed).sample(list_machine_failures(topology, 2), 8):
        scenario = Scenario("loss", 3600.0, tuple(Fault.fail(name, 10.0) for name in failed))
        [timeline] = simulate(topology, scenario, replicates=1).timelines
        down = {name for name in topology.service_names if not timeline.get_intervals(name)[-1].state.serving}
        assert down == find_down(topology, failed), failed


@pytest.mark.parametrize("seed", SEEDS)
def test_n_plus_one_table_agrees_with_the_steady_state(seed):
    topology = build_cluster(seed)
    for loss in n_plus_one(topology, "node"):
        assert set(loss.unavailable) == find_down(topology, loss.machines), loss.name


@pytest.mark.parametrize("seed", SEEDS)
def test_further_failure_restores_no_service(seed):
    topology = build_cluster(seed)
    down = {failed: find_down(topology, failed) for failed in list_machine_failures(topology, 3)}
    for failed, services in down.items():
        for fewer in combinations(failed, len(failed) - 1) if failed else ():
            assert down[fewer] <= services, (fewer, failed)


@pytest.mark.parametrize("seed", SEEDS)
def test_interruptions_are_those_that_the_simulation_shows(seed):
    topology = build_cluster(seed)
    node = WORKERS[seed % len(WORKERS)]
    prediction = simulate(topology, Scenario("loss", 3600.0, (Fault.fail(node, 10.0),)), replicates=1)
    for state in compute_workload_states(topology, [node]):
        # An election takes up to 12 seconds, which the steady state ignores.
        assert (prediction.services[state.name].mean > 30) == (
            state.interrupted or not state.state.serving
        ), state.name


@pytest.mark.parametrize("seed", range(6))
def test_worse_link_improves_no_service(seed):
    rng = random.Random(seed)
    topology = reference()
    link = rng.choice(topology.links)
    reliability = replace(
        link.reliability, rate=link.reliability.rate * rng.uniform(2, 100), low=0.0, high=0.0
    )
    worse = topology.with_component(replace(link, reliability=reliability, mtu=rng.choice((1200, 1500))))
    before, after = availability(topology), availability(worse)
    assert all(after[name].unavailability >= before[name].unavailability for name in before)
    machine = rng.choice(topology.machines).name
    assert find_down(topology, [machine]) <= find_down(worse, [machine])


@pytest.mark.parametrize("failed", ["on-prem", "cloud--on-prem"])
def test_losing_every_worker_is_an_outage_without_any_workload(failed):
    cluster = meshlab.load("starter").remove("web", "api", "jobs", "db")
    assert cluster.fail(failed).worker_outage
    assert cluster.fail(failed).worker_outage in cluster.fail(failed).title
    assert not cluster.fail("worker-1").worker_outage
