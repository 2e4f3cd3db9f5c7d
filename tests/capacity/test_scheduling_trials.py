"""The trials leave the same pods unscheduled as separate placements, and the date search agrees with the N+1 table."""

from dataclasses import replace
from datetime import date
from pathlib import Path
from random import Random

import numpy as np
import pytest

from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.shortfalls import FailureDomains
from meshlab.capacity.forecast.trials import BEFORE_ANY_LOSS, Trials, WorkloadSizes
from meshlab.model import Machine, Topology, Workload
from meshlab.model.constraints import PodAffinity, TopologySpread, Volume
from meshlab.model.scheduling import place
from meshlab.model.scheduling.compiled import CompiledCluster
from meshlab.model.scheduling.placement import place_compiled
from meshlab.model.scheduling.redundancy import DOMAINS
from support.forecasts import get_stated_sizes
from support.losses import n_plus_one

ZONE = "topology.kubernetes.io/zone"
SEEDS = range(250)


@pytest.fixture
def draw_cluster(monkeypatch):
    """Return a generator of clusters that extends those of the comparison with kube-scheduler."""
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "benchmarks")
    from kube_scheduler.clusters import random_cluster

    def draw(seed: int) -> Topology:
        rng = Random(seed)
        topology, _ = random_cluster(seed)
        # Above 20 nodes, preemption chooses its node differently.
        copies = 5 if seed % 10 == 0 else 1
        machines = [draw_machine(rng, m, f"{m.name}-{n}") for m in topology.machines for n in range(copies)]
        workloads = [draw_workload(rng, w, machines, copies) for w in topology.all_workloads]
        return replace(topology, components=(*topology.sites, *machines, *workloads))

    return draw


def draw_machine(rng: Random, machine: Machine, name: str) -> Machine:
    return replace(
        machine,
        name=name,
        zone=dict(machine.labels)[ZONE],
        not_ready=rng.random() < 0.05,
        memory=0 if rng.random() < 0.03 else machine.memory,
    )


def draw_workload(rng: Random, workload: Workload, machines: list[Machine], copies: int) -> Workload:
    names = [machine.name for machine in machines]
    variations = (
        {"controller": "daemonset"},
        {"controller": "static", "machines": (rng.choice(names),), "replicas": 1},
        {"node_selector": f"kubernetes.io/hostname={rng.choice(names)}"},
        {"priority": -10},
        {"min_ready": 2},
        {"tolerations": ("*",)},
        {"extra_volumes": (Volume("shared", 1e9, rng.choice(("local", "zonal")), shared=True),)},
        {
            "anti_affinity": (PodAffinity("zone", required=False),),
            "affinity": (PodAffinity("node", "tier=x", required=False),),
        },
        {"spread": (TopologySpread("node", required=False),)},
    )
    workload = replace(workload, replicas=workload.replicas * copies)
    if rng.random() < 0.4:
        workload = replace(workload, machines=tuple(rng.choices(names, k=workload.replicas)))
    return replace(workload, **rng.choice(variations)) if rng.random() < 0.5 else workload


def draw_sizes(seed: int, topology: Topology) -> WorkloadSizes:
    rng = np.random.default_rng(seed)
    cores, memory, _ = get_stated_sizes(topology)
    is_scalable = np.array([workload.controller == "deployment" for workload in topology.all_workloads])
    factors = rng.uniform(0.2, 2.0, (2, len(cores)))
    return WorkloadSizes(
        cores * factors[0], memory * factors[1], rng.integers(0, 3, len(cores)) * is_scalable
    )


def list_unscheduled(topology: Topology, losses: list[list[str]]) -> dict[int, list]:
    """Return the unscheduled pods by loss, from a new cluster and a new copy of its state for each loss."""
    start = place_compiled(CompiledCluster(topology), True, topology.not_ready)
    pods = {BEFORE_ANY_LOSS: start.list_unscheduled()}
    if topology.not_ready:
        start = start.after_loss(topology.not_ready)
        pods[BEFORE_ANY_LOSS] += start.list_unscheduled()
    pods |= {loss: start.after_loss(machines).list_unscheduled() for loss, machines in enumerate(losses)}
    return {loss: unscheduled for loss, unscheduled in pods.items() if unscheduled}


def test_the_trials_leave_the_same_pods_unscheduled_as_separate_placements(draw_cluster):
    outcome_count = 0
    for seed in SEEDS:
        topology = draw_cluster(seed)
        cluster = CompiledCluster(topology)
        losses = FailureDomains(topology, dict.fromkeys(cluster.names, "all"), DOMAINS)
        trials = Trials(topology, cluster, losses.machines)
        for sizes in (get_stated_sizes(topology), draw_sizes(seed, topology)):
            outcomes = trials.iter_outcomes(sizes, losses.list_losses(""))
            expected = list_unscheduled(sizes.apply(topology), losses.machines)
            assert {outcome.loss: outcome.unscheduled for outcome in outcomes} == expected, seed
            outcome_count += len(expected)
    assert outcome_count > 4 * len(SEEDS)


def test_the_search_and_the_table_agree_on_which_losses_lack_capacity(draw_cluster):
    verdicts = set()
    for seed in SEEDS[:120]:
        topology = draw_cluster(seed)
        check = ClusterDemand(topology, date(2027, 1, 1)).get_check()
        short = {(s.domain, s.name) for s in check.pods.iter_shortfalls(get_stated_sizes(topology))}
        for loss in n_plus_one(topology):
            is_short = bool(short & {("", ""), (loss.domain, loss.name)})
            assert is_short == (loss.has_capacity is False), (seed, loss.name)
            verdicts.add(is_short)
    assert verdicts == {True, False}


def test_a_loss_that_is_sure_to_be_absorbed_leaves_no_pod_unscheduled(draw_cluster):
    sure_losses_with_moves = 0
    for seed in range(0, 400, 10):  # These are the large clusters.
        start = place(draw_cluster(seed), reschedule=True)
        for name in start.cluster.names:
            if start.is_sure_to_absorb([name]):
                placement = start.after_loss([name])
                assert not placement.list_unscheduled(), (seed, name)
                sure_losses_with_moves += any(move.target for move in placement.moves)
    assert sure_losses_with_moves > 50


def test_a_reverted_state_equals_a_new_copy(draw_cluster):
    for seed in SEEDS[:40]:
        start = place(draw_cluster(seed))
        losses = [[name] for name in start.cluster.names]
        for loss, found in zip(losses, start.iter_after_losses(losses), strict=True):
            expected = start.after_loss(loss)
            assert (found.nodes, found.pending) == (expected.nodes, expected.pending), seed
            assert all(found.running(name) == sum(map(bool, nodes)) for name, nodes in found.nodes.items())
