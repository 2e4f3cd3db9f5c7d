"""The answers of notebook 05 in the example project agree with arithmetic and with a plain sampler."""

from __future__ import annotations

import math
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from notebook_code import read_code, run_code

import meshlab
from meshlab.api.scaffold import init_project
from meshlab.model.chains.recovery import estimate_recovery
from support.missed_months import get_missed_share, sample_chain

pytestmark = pytest.mark.long
CHAINS = ("solana", "ethereum", "tron")
DELIVERY_DAYS = 42
YEARS = 20_000


@pytest.fixture(scope="module")
def answers(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    """The notebook's variables if today's design is chosen, without the search and the report."""
    project = init_project(tmp_path_factory.mktemp("project"), "hardened").directory
    cells = [cell for cell in read_code(project, "05") if "promise = " in cell or "TRAFFIC = " in cell]
    return run_code(project, ["import meshlab; design = cluster = meshlab.load()", *cells])


def assert_matches_sampler(probability: float, cluster: Any, chain: str, objective: float) -> None:
    """Allow four standard errors (a false alarm in 15,000), and 5 % for the library's approximation."""
    sampled = get_missed_share(sample_chain(cluster, chain, YEARS), objective)
    error = math.sqrt(max(probability, 1e-5) / (12 * YEARS))
    assert abs(probability - sampled) <= 4 * error + 0.05 * probability


def test_doubled_traffic_buys_the_replicas_that_arithmetic_gives(answers: dict[str, Any]) -> None:
    cluster, sizing = answers["cluster"], answers["sizing"]
    [step] = answers["future"].demand
    loads = cluster.chains().to_frame()["load_after_loss"]
    schedule = sizing.schedule()
    added = {}
    for chain in map(cluster.workload, CHAINS):
        busy_replicas = chain.requests_per_second / chain.max_requests_per_second
        assert loads[chain.name] == busy_replicas / (chain.replicas - 1)
        added[chain.name] = math.ceil(2 * busy_replicas) + 1 - chain.replicas
        assert sizing.fixed[chain.name].replicas == chain.replicas + added[chain.name]
        orders = schedule[schedule["change"].str.contains(f"replica of {chain.name}")]
        assert len(orders) == added[chain.name]
        sync_days = math.ceil(estimate_recovery(cluster, chain).unattended.quantile(0.9) / 86_400)
        for order in orders.itertuples():
            assert str(order.needed_by.date()) == step.at
            assert order.needed_by - order.order_by == timedelta(DELIVERY_DAYS + sync_days)
    assert added == {"solana": 1, "ethereum": 1, "tron": 0}
    new_workers = sizing.fixed.workers[len(cluster.workers) :]
    assert sorted(worker.cores for worker in new_workers) == [16, 48]
    assert schedule["usd_per_month"].iloc[-1] == pytest.approx(sizing.fixed.cost().total_usd_per_month)


@pytest.mark.parametrize("chain", CHAINS)
def test_the_chance_of_missing_three_nines_matches_the_sampler(answers: dict[str, Any], chain: str) -> None:
    probability = answers["promise"].to_frame().loc[chain, "monthly_miss_probability"]
    assert_matches_sampler(probability, answers["cluster"], chain, 0.999)


def test_the_design_for_the_reference_survives_the_loss_of_any_machine(tmp_path: Path) -> None:
    project = init_project(tmp_path, "reference").directory
    answers = run_code(project, read_code(project, "05"))
    design, first = (meshlab.load(project / name) for name in ("design.yaml", "stage-1.yaml"))
    bills = answers["path"]["usd_per_month"]
    for cluster, usd in ((first, bills.iloc[0]), (design, bills.iloc[-1])):
        assert cluster.cost().total_usd_per_month == pytest.approx(usd)
        assert not cluster.candidates
    assert f"{bills.iloc[-1]:,.0f} USD" in answers["report"].title
    assert "demand" not in (project / "out/decision.md").read_text().partition("## Decision")[0]
    assert meshlab.load(project / "cluster.yaml").workloads != design.workloads
    for machine in design.machines:
        assert design.fail(machine).to_frame().loc[list(CHAINS), "serving"].all()
    assert "error" not in set(design.review().to_frame()["severity"])
    assert len(design.plan().to_frame())
