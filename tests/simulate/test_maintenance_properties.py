"""Properties of drains and node losses on seeded random clusters."""

from __future__ import annotations

from dataclasses import replace
from random import Random

import pytest

from meshlab.model import State, Topology
from meshlab.model.constraints import DisruptionBudget, PodAffinity, Webhook
from meshlab.simulate.run.run import iter_replicate_layers, simulate
from meshlab.simulate.run.steady_state import compute_steady_state
from meshlab.simulate.scenario.scenario import Fault, Scenario
from support.workload_clusters import VOTERS, make_app, make_rack

WORKERS = ("w0", "w1", "w2", "w3")
BUDGETS = (
    DisruptionBudget(max_unavailable=1),
    DisruptionBudget(max_unavailable=1, name="shared"),
    DisruptionBudget(min_available="50%"),
    DisruptionBudget(min_available=1),
    None,
)
VOLUMES = ({}, {}, {"volume": "attached"}, {"volume": "network"}, {"storage": 1e9})


def draw_cluster(rng: Random, budgets: tuple[DisruptionBudget | None, ...] = BUDGETS) -> Topology:
    apps = []
    for number in range(rng.randint(2, 6)):
        is_spread = rng.random() < 0.3
        count = rng.randint(1, 4)
        machines = rng.sample(WORKERS, count) if is_spread else rng.choices(WORKERS, k=count)
        apps.append(
            make_app(
                f"app-{number}",
                " ".join(machines),
                gib=0.5,
                controller=rng.choice(("deployment", "statefulset")),
                anti_affinity=(PodAffinity("node"),) if is_spread else (),
                disruption_budget=rng.choice(budgets),
                **rng.choice(VOLUMES),
            )
        )
    if rng.random() < 0.4:
        webhook = Webhook(rng.choice((("default",), ())))
        controller = rng.choice(("deployment", "statefulset"))
        apps.append(
            make_app(
                "policy", rng.choice(WORKERS), namespace="policy", controller=controller, webhooks=(webhook,)
            )
        )
    return make_rack(*apps, workers=len(WORKERS))


def draw_operations(rng: Random) -> list[Fault]:
    if rng.random() < 0.5:
        return [
            Fault.drain(name, rng.uniform(0, 200), rng.uniform(50, 900)) for name in rng.sample(WORKERS, 3)
        ]
    machines = rng.sample([*WORKERS, VOTERS[0]], 5)
    return [Fault.rolling_reboot(*machines, at=10, parallel=rng.randint(1, 3))]


def measure_budget_slack(topology: Topology, faults: list[Fault], seed: int) -> list[int]:
    """Return, for each budget, the fewest ready pods at any time minus those that it requires."""
    ((_, layers),) = iter_replicate_layers(topology, Scenario("test", 7200, faults), replicates=1, seed=seed)
    slack = []
    for workload in topology.applications:
        if workload.disruption_budget:
            members = topology.platform.list_budget_members(workload)
            replicas = [periods for member in members for periods in layers.pods.list_ready_periods(member)]
            periods = [period for replica in replicas for period in replica]
            times = [period.end for period in periods if period.end < 7200]
            fewest = min((sum(p.start <= t < p.end for p in periods) for t in times), default=len(replicas))
            slack.append(
                workload.disruption_budget.count_allowed_evictions(len(replicas)) + fewest - len(replicas)
            )
    return slack


@pytest.mark.parametrize("first_seed", range(0, 120, 30))
def test_maintenance_never_takes_a_workload_below_its_budget(first_seed: int) -> None:
    slack, forced_slack = [], []
    for seed in range(first_seed, first_seed + 30):
        rng = Random(seed)
        topology, faults = draw_cluster(rng), draw_operations(rng)
        slack += measure_budget_slack(topology, faults, seed)
        assert min(slack, default=0) >= 0, f"seed {seed}"
        if faults[0].kind != "drain":
            forced_slack += measure_budget_slack(
                topology, [replace(faults[0], timeout=1, on_timeout="reboot")], seed
            )
    assert min(slack) == 0 > min(forced_slack)


@pytest.mark.parametrize("first_seed", range(0, 120, 30))
def test_the_end_of_a_long_node_loss_agrees_with_the_steady_state(first_seed: int) -> None:
    down_count = 0
    for seed in range(first_seed, first_seed + 30):
        rng = Random(seed)
        topology, lost = draw_cluster(rng), rng.sample(WORKERS, rng.randint(1, 2))
        scenario = Scenario("test", 7200, [Fault.fail(name, 60) for name in lost])
        (timeline,) = simulate(topology, scenario, replicates=1, seed=seed).timelines
        steady = compute_steady_state(topology, lost)
        for name in topology.service_names:
            assert timeline.state_at(name, 7199).serving == steady[name].serving, f"seed {seed}: {name}"
            down_count += not steady[name].serving
    assert down_count


def test_a_finished_upgrade_leaves_everything_up() -> None:
    for seed in range(12):
        rng = Random(seed)
        topology = draw_cluster(rng, budgets=(DisruptionBudget(max_unavailable=4), None))
        if "policy" in topology:
            topology = topology.without("policy")
        fault = Fault.rolling_upgrade(*VOTERS, *WORKERS, at=10, parallel=rng.randint(1, 4))
        (timeline,) = simulate(topology, Scenario("test", 7200, [fault]), replicates=1, seed=seed).timelines
        assert {node.outcome for node in timeline.nodes} == {"done"}, f"seed {seed}"
        assert {timeline.state_at(name, 7199) for name in topology.service_names} == {State.UP}, (
            f"seed {seed}"
        )
