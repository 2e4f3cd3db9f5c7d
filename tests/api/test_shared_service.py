"""Workloads that share a chain's Service give the answers of one workload, and no other Service is a spare."""

from __future__ import annotations

import random
from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

import meshlab
from meshlab.api.analysis.failures import SteadyState
from meshlab.api.live.assessment import Assessment
from meshlab.api.live.initial_state import InitialClusterState
from meshlab.base.environment.clock import today
from meshlab.capacity.evaluated_design import Conditions, EvaluatedDesign
from meshlab.capacity.explore.workers import add_worker
from meshlab.capacity.forecast.overloads import list_overloads
from meshlab.capacity.regressions import answer_questions
from meshlab.importers.snapshot import Snapshot
from meshlab.importers.snapshot.records import kubernetes_record
from meshlab.model import State
from meshlab.model.chains.load import build_chain_load
from meshlab.model.platform.budgets import find_budget
from meshlab.model.resolved_design import resolve
from meshlab.review import review
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import load_scenario

MAIN, CANARY = "ethereum", "ethereum-canary"
YEAR_S = 365 * 86_400.0


@pytest.fixture(scope="module")
def pair():
    """Two Ethereum replicas, on worker-2 and worker-5."""
    others = ("solana", "tron", "worker-1", "worker-3", "worker-4", "worker-6")
    return meshlab.load("hardened").remove(*others).update(MAIN, replica_names={})


def add_machine(cluster):
    return add_worker(cluster, cluster.machine("worker-5"))


def split(cluster, count=1, **fields):
    """Move the last `count` replicas to a second workload, which also states half of the requests."""
    chain = cluster.workload(MAIN)
    chain = replace(chain, requests_per_second=chain.requests_per_second / 2)
    main = replace(chain, machines=chain.machines[:-count], replicas=chain.replicas - count)
    canary = replace(chain, name=CANARY, machines=chain.machines[-count:], replicas=count)
    return cluster.with_component(main).with_component(replace(canary, **fields))


def collect_answers(cluster, lost):
    """Return what each analysis says about the chain and its client, by question."""
    names = [MAIN, "indexer"]
    scenario = {
        "horizon": "2d",
        "faults": [
            {"at": "1m", "fail": lost, "for": "1h"},
            {"at": "1d", "drain": "worker-2", "for": "10m"},
            {"at": "1d", "drain": "worker-5", "for": "10m"},
        ],
    }
    failure = cluster.fail(lost)
    budget = find_budget(cluster.platform, cluster.workload(MAIN))
    tables = {
        "availability": cluster.availability(objective=0.999).to_frame().loc[names].select_dtypes("number"),
        "fail": failure.to_frame().loc[names],
        "pods": failure.workloads().loc[names],
        "simulate": cluster.simulate(scenario, replicates=2).to_frame().loc[names],
        "latency": cluster.latency(request=MAIN, load=500, fail=lost, samples=200).to_frame(),
        "chains": cluster.chains().to_frame().loc[[MAIN]].drop(columns="service", errors="ignore"),
    }
    answers = {
        (analysis, row, column): value if isinstance(value, float) else str(value)
        for analysis, table in tables.items()
        for column in table
        for row, value in table[column].items()
    }
    return answers | {
        "budget": f"{budget.name} {budget.limit}",
        "overloads": str(
            [item for item in list_overloads(resolve(cluster.topology), 365) if item.workload == MAIN]
        ),
        "advise": str(cluster.advise(lost).format_chain_warnings()),
    }


def draw_design(pair, seed):
    """Return a chain of two or three replicas with a client, and one of its machines."""
    rng = random.Random(seed)
    cluster, third = add_machine(pair)
    machines = ["worker-2", "worker-5", third][: 2 + seed % 2]
    cluster = cluster.update(
        MAIN,
        machines=machines,
        replicas=len(machines),
        min_ready=1 + seed // 2,
        requests_per_second=rng.randrange(2000, 9000, 2),
        max_requests_per_second=4000,
        planned_restarts=f"{rng.randrange(1, 24) if seed else 0}/y",
    )
    return cluster.add_workload("indexer", cores=0.1, memory="1GiB", needs=[MAIN]), rng.choice(machines)


@pytest.mark.parametrize("seed", range(4))
def test_splitting_a_workload_changes_no_answer(pair, seed):
    whole, lost = draw_design(pair, seed)
    parts = split(whole, 2 if seed == 3 else 1)
    assert collect_answers(parts, lost) == pytest.approx(collect_answers(whole, lost), nan_ok=True)
    assert {finding.rule for finding in review(parts)} == {finding.rule for finding in review(whole)}


@pytest.mark.parametrize("fields", [{"mode": "archive"}, {"chain_network": "sepolia"}])
def test_another_service_is_no_spare(pair, fields):
    cluster, lost = draw_design(pair, 0)
    cluster, machine = add_machine(cluster)
    other = replace(cluster.workload(MAIN), name="other", machines=(machine,), replicas=1, **fields)
    extended = cluster.with_component(replace(other, requests_per_second=0))
    assert collect_answers(extended, lost) == pytest.approx(collect_answers(cluster, lost), nan_ok=True)
    assert extended.fail(machine).states["other"] is State.DOWN
    assert [f.components[0] for f in review(extended) if f.rule == "single-replica-local-disk"] == ["other"]


def test_a_service_counts_once_in_sums_and_a_split_passes_the_check(pair):
    pair = pair.update(MAIN, memory="8GiB")  # An old shortage does not become new.
    parts = split(pair)
    frame = meshlab.compare({"whole": pair, "parts": parts}, samples=100).to_frame()
    pd.testing.assert_series_equal(frame.loc["whole"], frame.loc["parts"], check_names=False)
    whole, parts = (EvaluatedDesign(resolve(design), Conditions(5 * YEAR_S)) for design in (pair, parts))
    for answer in answer_questions(whole, parts, None):
        assert (answer.after, answer.problems) == (answer.before, ())


@pytest.mark.parametrize("removed", [MAIN, CANARY])
def test_removing_either_workload_fails_the_check(pair, removed):
    frame = split(pair).remove(removed).check(against=split(pair), horizon="1y").to_frame()
    assert not frame.loc["downtime", "passed"]


def test_every_workload_keeps_its_row_and_the_service_is_named(pair):
    parts = split(pair)
    frame = parts.chains().to_frame()
    assert frame[["service", "replicas"]].T.to_dict("list") == {MAIN: [MAIN, 2], CANARY: [MAIN, 1]}
    for result in (
        parts.availability(),
        parts.fail("worker-2"),
        parts.simulate(fail="worker-2", replicates=1),
    ):
        assert result.to_frame().loc[MAIN].equals(result.to_frame().loc[CANARY])
        assert any(f"{MAIN}, {CANARY}" in note for note in result.notes)


def test_requests_add_up_and_the_lowest_stated_limit_counts(pair):
    whole = pair.update(MAIN, requests_per_second=3000, max_requests_per_second=4000)
    for limit, state, expected in ((2000, "down", 1.5), (0, "up", 0.75)):
        row = split(whole, max_requests_per_second=limit).fail(MAIN).workloads().loc[MAIN]
        assert (row["state"], row["ready"], row["load"]) == (state, 1, expected)


def test_a_workload_is_no_spare_before_it_starts(pair):
    whole = pair.update(MAIN, requests_per_second=3000, max_requests_per_second=4000)
    assert not list_overloads(resolve(split(whole).topology), 30)
    [overload] = list_overloads(resolve(split(whole, starts=f"{today().year + 2}-01-01").topology), 30)
    assert overload.date == today()


def with_cpu_use(cluster, machines):
    hours = pd.date_range(end=pd.Timestamp(today()), periods=24 * 21, freq="h")
    cores = np.where((hours.hour >= 8) & (hours.hour < 20), 6.5, 2.0)
    columns = {f"{machine} cpu (cores)": cores for machine in machines}
    return cluster.with_inputs(usage=pd.DataFrame({"time": hours, **columns}))


@pytest.mark.parametrize("is_measured", [False, True])
def test_sizing_buys_the_same_for_a_split_workload(pair, is_measured):
    if is_measured:
        whole = with_cpu_use(pair, ["worker-2", "worker-5"])
    else:
        whole = pair.update(MAIN, requests_per_second=9000, max_requests_per_second=4000)
    fixed = [design.size_workers(horizon="6mo").fixed for design in (whole, split(whole))]
    rows = [
        design.chains().to_frame().loc[MAIN, ["replicas", "load_after_loss"]].tolist() for design in fixed
    ]
    assert rows[0] == rows[1]
    assert rows[1][1] <= 1 < whole.chains().to_frame().loc[MAIN, "load_after_loss"]


def test_the_cpu_use_of_one_workload_does_not_give_the_load_of_its_service(pair):
    parts = with_cpu_use(split(pair), ["worker-2"])
    assert not build_chain_load(parts, parts.workload(MAIN)).is_known


@pytest.mark.parametrize(
    ("fields", "state"),
    [({}, "degraded"), ({"mode": "archive"}, "degraded"), ({"chain_network": "sepolia"}, "up")],
)
def test_a_halt_affects_the_workloads_of_its_network(pair, fields, state):
    scenario = {"horizon": "1h", "faults": [{"at": "1m", "halt": CANARY}]}
    cluster = split(pair, **fields)
    timeline = simulate(cluster, load_scenario(scenario, cluster), replicates=1).timelines[0]
    assert [str(interval.state) for interval in timeline.intervals if interval.component == MAIN][-1] == state


def test_an_unready_replica_leaves_no_tolerance_in_any_row(pair):
    observed = InitialClusterState(members_down=((CANARY, "worker-5"),))
    for result in (
        SteadyState(split(pair), (), observed),
        SteadyState(split(pair, not_ready=("worker-5",)), ()),
    ):
        rows = result.to_frame().loc[[MAIN, CANARY], ["state", "tolerates"]]
        assert rows.to_numpy().tolist() == [["up", 0]] * 2


def test_a_chain_at_its_min_ready_has_no_spare(pair):
    cluster, lost = draw_design(pair, 3)
    [warning] = split(cluster).advise(lost).format_chain_warnings()
    assert all((machine in warning) == (machine != lost) for machine in cluster.workload(MAIN).machines)
    assert "min-ready" in str(split(pair, min_ready=2).chains())


def test_a_service_needs_what_any_of_its_workloads_needs(pair):
    states = split(pair, needs=("vault",)).fail("vault").states
    assert states[MAIN] is states[CANARY] is State.DOWN


def test_a_budget_that_any_workload_states_is_reviewed(pair):
    parts = split(pair).update(CANARY, disruption_budget={"max-unavailable": 0})
    assert [f.components for f in review(parts) if f.rule == "budget-blocks-drain"] == [(MAIN, CANARY)]


def test_status_gives_the_state_of_the_service(pair):
    records = []
    for machine, is_ready in (("worker-2", True), ("worker-5", False)):
        node = {
            "metadata": {"name": machine},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        }
        pod = {
            "metadata": {"name": machine, "namespace": "chains", "labels": {"app.kubernetes.io/name": MAIN}},
            "spec": {"nodeName": machine},
            "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": str(is_ready)}]},
        }
        records += [kubernetes_record("Node", node, "test"), kubernetes_record("Pod", pod, "test")]

    def list_states(cluster):
        readings = Assessment(cluster, Snapshot(records)).readings
        return [readings[name].state for name in (MAIN, CANARY) if name in readings]

    assert list_states(split(pair)) == ["degraded", "degraded"]
    assert list_states(split(pair, mode="archive")) == ["up", "down"]
    assert list_states(pair.update(MAIN, min_ready=2)) == ["down"]
