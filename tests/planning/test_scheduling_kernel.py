"""The compiled scheduler makes the same decisions as the plain one, and the date search agrees with the N+1 table."""

from dataclasses import replace
from datetime import date
from pathlib import Path
from random import Random

import numpy as np
import pytest

import meshlab
from meshlab.model import Machine, Topology, Workload
from meshlab.model.constraints import PodAffinity, TopologySpread, Volume
from meshlab.model.scheduling import n_plus_one, place
from meshlab.model.scheduling.compiled import CompiledCluster
from meshlab.model.scheduling.redundancy import DOMAINS
from meshlab.planning.capacity import shortfalls
from meshlab.planning.capacity.checks import ClusterDemand
from meshlab.planning.capacity.kernels import arrays
from meshlab.planning.capacity.kernels.arrays import KernelTrials
from meshlab.planning.capacity.projection import n_plus_one_date
from meshlab.planning.capacity.shortfalls import FailureDomains
from meshlab.planning.capacity.trials import PlainTrials, WorkloadSizes
from meshlab.simulate.deferred_kernels import SharedPythonBudget

pytestmark = pytest.mark.timeout(600)  # the kernel compiles on first use
ZONE = "topology.kubernetes.io/zone"
SEEDS = range(250)
GROUPINGS = [(1, 0), (2, 3), (64, 0), (arrays.MAX_BLOCK_NODES, arrays.MAX_COARSE_DOMAINS)]
"""Limits on the nodes of a block and on coarse domains. The first evaluates every node by itself."""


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
    cores, memory, _ = WorkloadSizes.from_spec(topology)
    is_scalable = np.array([workload.controller == "deployment" for workload in topology.all_workloads])
    factors = rng.uniform(0.2, 2.0, (2, len(cores)))
    return WorkloadSizes(
        cores * factors[0], memory * factors[1], rng.integers(0, 3, len(cores)) * is_scalable
    )


def test_the_kernel_leaves_the_same_pods_unscheduled(draw_cluster, monkeypatch):
    outcome_count = 0
    for seed in SEEDS:
        topology = draw_cluster(seed)
        cluster = CompiledCluster(topology)
        losses = FailureDomains(topology, dict.fromkeys(cluster.names, "all"), DOMAINS)
        not_ready = [cluster.node_index[name] for name in topology.not_ready]
        plain = PlainTrials(topology, cluster, losses.machines)
        kernels = []
        for block_nodes, coarse_domains in GROUPINGS:
            monkeypatch.setattr(arrays, "MAX_BLOCK_NODES", block_nodes)
            monkeypatch.setattr(arrays, "MAX_COARSE_DOMAINS", coarse_domains)
            kernels.append(KernelTrials(cluster, not_ready, losses.nodes))
        for sizes in (WorkloadSizes.from_spec(topology), draw_sizes(seed, topology)):
            expected = list(plain.iter_outcomes(sizes, losses.list_losses("")))
            for grouping, kernel in zip(GROUPINGS, kernels, strict=True):
                assert list(kernel.iter_outcomes(sizes, losses.list_losses(""))) == expected, (seed, grouping)
            outcome_count += len(expected)
    assert outcome_count > 4 * len(SEEDS)


@pytest.mark.parametrize("min_pods_for_kernel", [0, 10**6])
def test_the_search_and_the_table_agree_on_which_losses_lack_capacity(
    draw_cluster, monkeypatch, min_pods_for_kernel
):
    monkeypatch.setattr(shortfalls, "MIN_PODS_TO_COMPILE", min_pods_for_kernel)
    verdicts = set()
    for seed in SEEDS[:120]:
        topology = draw_cluster(seed)
        check = ClusterDemand(topology, date(2027, 1, 1)).get_check()
        short = {(s.domain, s.name) for s in check.pods.iter_shortfalls(WorkloadSizes.from_spec(topology))}
        for loss in n_plus_one(topology):
            is_short = bool(short & {("", ""), (loss.domain, loss.name)})
            assert is_short == (loss.has_capacity is False), (seed, loss.name)
            verdicts.add(is_short)
    assert verdicts == {True, False}


def test_a_medium_cluster_gets_the_same_date_without_compiling(monkeypatch, tmp_path):
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "benchmarks")
    from capacity import GROWTH_TABLE, build_spec

    (tmp_path / "growth.csv").write_text(GROWTH_TABLE)
    cluster = meshlab.load(build_spec(30)).with_inputs(growth=tmp_path / "growth.csv")

    def find_date(prefers_kernel, unused_trials):
        with monkeypatch.context() as patch:
            patch.setattr(SharedPythonBudget, "prefers_kernel", lambda _: prefers_kernel)
            patch.delattr(unused_trials, "iter_outcomes")
            return n_plus_one_date(cluster, horizon=1e8, day=date(2027, 1, 1))

    headroom = find_date(False, unused_trials=KernelTrials)
    assert headroom.status == "ends"
    assert find_date(True, unused_trials=PlainTrials) == headroom


def test_a_reverted_state_equals_a_new_copy(draw_cluster):
    for seed in SEEDS[:40]:
        start = place(draw_cluster(seed))
        losses = [[name] for name in start.cluster.names]
        for loss, found in zip(losses, start.iter_after_losses(losses), strict=True):
            expected = start.after_loss(loss)
            assert (found.nodes, found.pending) == (expected.nodes, expected.pending), seed
            assert all(found.running(name) == sum(map(bool, nodes)) for name, nodes in found.nodes.items())
