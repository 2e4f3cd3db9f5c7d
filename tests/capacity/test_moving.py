"""The move from today's cluster to a chosen design: its stages, their price, and the page that asks for it."""

from __future__ import annotations

import math
import random
import re
from datetime import date
from itertools import pairwise
from pathlib import Path

import pytest
from report_page import find_numbers, parse_page

import meshlab
from meshlab.api.analysis.check import ChangeChecker
from meshlab.base.environment.clock import today as get_today
from meshlab.base.reporting.blocks import Table, to_plain_text
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.explore.moving.move import Move, plan_move
from meshlab.provision.modelled.change import predict_change
from support.generated_designs import CURRENT_LIGHTHOUSE, generate_design, three_site_design

DAYS_PER_MONTH = 730 / 24
OFFER = {
    "name": "cheap",
    "cores": 48,
    "memory": "768GiB",
    "storage": "7.68TB",
    "network_rate": "10Gbps",
    "monthly_cost": 900,
    "setup_cost": 200,
    "delivery": "3d",
}


@pytest.fixture(scope="module")
def rented() -> meshlab.Cluster:
    """Two Solana servers for 1,150 USD each, and a cheaper offer."""
    cluster = meshlab.load("hardened").remove(
        "ethereum", "tron", "worker-2", "worker-3", "worker-5", "worker-6"
    )
    cluster = cluster.update("dc-1", place="hosted", uplinks=None).update(cluster.name, offers=[OFFER])
    cluster = cluster.update("worker-1", monthly_cost=1150).update("worker-4", monthly_cost=1150)
    return cluster.update("solana", requests_per_second=600, max_requests_per_second=2000)


def replace_both_servers(cluster: meshlab.Cluster) -> meshlab.Cluster:
    for name in ("worker-7", "worker-8"):
        cluster = cluster.add_machine(name, offer="cheap", site="dc-1")
    return cluster.update("solana", machines=["worker-7", "worker-8"]).remove("worker-1", "worker-4")


def write_page(today: meshlab.Cluster, chosen: meshlab.Cluster, folder: Path, **options):
    """Return the report, and the rows of the tables on its first page."""
    report = today.report(
        folder / "page.html", against={"chosen": chosen}, horizon="3mo", samples=100, **options
    )
    first = report.pages[0].report.sections[0]
    tables = (block for block in first.blocks if isinstance(block, Table))
    return report, [[list(map(to_plain_text, row)) for row in table.rows] for table in tables]


def follow_path(cluster: meshlab.Cluster, search, folder: Path) -> None:
    """Assert that each saved stage passes `check`, that the path names each server, and that its figures add up."""
    name = search.recommended
    path, current = search.path(name), cluster
    assert len(path) and list(path.index) == list(range(1, len(path) + 1)) and not any(path["problems"])
    for number, change in path["change"].items():
        search.design(name, stage=number).save(folder / f"stage-{number}.yaml")
        stage = meshlab.load(folder / f"stage-{number}.yaml")
        assert stage.check(against=current, horizon="3mo").passed
        old, new = ({machine.name for machine in design.machines} for design in (current, stage))
        assert all(machine in change for machine in old ^ new)
        current = stage
    assert current.to_dict() == search.design(name).to_dict()
    figures = search.frontier().loc[name]
    assert figures["usd_once"] == pytest.approx(path["usd_once"].sum())
    assert figures["usd_per_month"] == pytest.approx(path["usd_per_month"].iloc[-1])


@pytest.mark.parametrize(
    "seed", [2, *(pytest.param(seed, marks=pytest.mark.nightly) for seed in (5, 7, 10, 12))]
)
def test_each_stage_of_a_generated_design_passes_check(seed: int, tmp_path: Path) -> None:
    cluster = generate_design(seed)
    follow_path(cluster, cluster.explore(horizon="3mo"), tmp_path)


def edit_chains(cluster: meshlab.Cluster, seed: int) -> meshlab.Cluster:
    """Return a design that is no less redundant. Chains of one site exchange servers, and others get new ones."""
    rng = random.Random(seed)
    chains = {w.name: list(w.machines) for w in cluster.workloads if w.is_blockchain}
    slots = [(name, index) for name, machines in chains.items() for index in range(len(machines))]
    rng.shuffle(slots)
    returned = []
    for number, (name, index) in enumerate(slots[:3]):
        old, edit = cluster[chains[name][index]], rng.choice(["swap", "swap", "take", "replace", "add"])
        alike = {m.name for m in cluster.workers if m.site == old.site and m.memory == old.memory}
        partners = [(n, i) for n, i in slots[number + 1 :] if n != name and chains[n][i] in alike]
        other, position = partners[0] if partners and edit in ("swap", "take") else (name, index)
        if edit == "swap" and partners:
            chains[name][index], chains[other][position] = chains[other][position], old.name
            continue
        cluster = cluster.add_machine(new := f"new-{number}", like=old.name)
        if edit == "add":
            chains[name].append(new)
        else:
            chains[name][index], chains[other][position] = chains[other][position], new
            returned.append(old.name)
    for name, machines in chains.items():
        cluster = cluster.update(name, machines=machines, replicas=len(machines))
    return cluster.remove(*returned) if returned else cluster


def check_stages(today: meshlab.Cluster, chosen: meshlab.Cluster) -> Move:
    """Assert that each stage passes `check` and keeps the number of replicas."""
    move = plan_move(today.topology, chosen.topology, get_today(), PriceSampler(100, 0))
    designs = [today.topology, *(stage.transition.after for stage in move.stages)]
    for before, after in pairwise(designs):
        assert ChangeChecker(before, get_today(), 90 * 86_400).list_problems(after) == []
        assert all(len(after[w.name].machines) >= len(w.machines) for w in today.workloads)
    assert designs[-1] == chosen.topology
    return move


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.nightly) for seed in range(1, 16))]
)
def test_each_stage_between_two_generated_designs_passes_check(seed: int) -> None:
    today = three_site_design(6, seed) if seed % 2 else generate_design(seed)
    check_stages(today, edit_chains(today, seed))


def test_chains_swap_servers_by_way_of_a_temporary_one() -> None:
    today = three_site_design(6).remove("solana", "solana-1", "solana-2")
    [one], [other] = (
        [m for m in today[w].machines if today[m].site == "site-1"] for w in ("ethereum", "tron")
    )
    chosen = today
    for name, old, new in (("ethereum", one, other), ("tron", other, one)):
        chosen = chosen.update(name, machines=[new if m == old else m for m in today[name].machines])
    move = check_stages(today, chosen)
    designs = [today, *(stage.transition.after for stage in move.stages)]
    assert [len(design.workers) for design in designs] == [4, 5, 5, 5, 4]
    sync_days = sum(stage.transition.sync_days for stage in move.stages)
    assert move.usd_once == pytest.approx(400 * sync_days / DAYS_PER_MONTH, rel=0.02)


def test_check_accepts_the_repair_of_a_chain_despite_the_warnings_that_it_uncovers() -> None:
    down = generate_design(5)
    [uplink] = down.to_dict()["sites"][-1]["uplinks"]
    repaired = down.update("site-1", uplinks=[uplink | {"bandwidth": "10Gbps"}])
    assert {"chain-load-margin", "single-uplink"} <= set(repaired.review().to_frame().reset_index()["rule"])
    assert repaired.check(against=down, horizon="3mo").passed


def test_a_cheaper_server_pays_back_its_move(rented: meshlab.Cluster, tmp_path: Path) -> None:
    search = rented.explore(horizon="3mo")
    follow_path(rented, search, tmp_path)
    figures = search.frontier().loc[search.recommended]
    assert figures["usd_once"] > OFFER["setup_cost"]
    assert figures["payback_months"] == pytest.approx(figures["usd_once"] / -figures["extra_usd_per_month"])
    assert search.path("today").empty
    for stage in (0, 3, True, "1"):
        with pytest.raises(meshlab.InputError, match="has 2 stages"):
            search.design(search.recommended, stage=stage)


@pytest.mark.usefixtures("without_figures")
def test_first_page_has_the_price_the_dates_and_the_promise_of_the_move(rented, tmp_path: Path) -> None:
    today = rented.update(rented.name, users=[{"name": "home", "share": "100%", "latency": {"dc-1": "5ms"}}])
    report, (stages, chains) = write_page(today, replace_both_servers(today), tmp_path, budget=4000)
    (move, start, synced, once, both_bills), (back, next_start, _, nothing, bill) = stages
    assert all(name in move for name in ("worker-7", "worker-8")) and "worker-1" in back
    assert start < synced == next_start
    once_usd, both_usd, final_usd = (float(cell.replace(",", "")) for cell in (once, both_bills, bill))
    sync_days = (date.fromisoformat(synced) - date.fromisoformat(start)).days - 3
    assert both_usd - final_usd == pytest.approx(2 * 1150, abs=5) and nothing == "0"
    assert once_usd == pytest.approx(2 * 200 + 2 * 1150 * sync_days / DAYS_PER_MONTH, abs=2)
    assert f"pays back {math.ceil(once_usd / 500)} months" in report.title
    assert "budget of 4,000 USD per month in stage 1." in report.title and "`check`" not in report.title
    assert [row[:2] for row in chains] == [["solana", "2"]]
    markup = report.files[0].read_text()
    assert find_numbers(" ".join(parse_page(markup).unlinked_text)) == []
    assert "can then be promised in 19 of 20 months: solana 99.5 %" in re.sub("<[^>]+>", "", markup)


def test_other_clients_sync_on_a_temporary_server() -> None:
    today = meshlab.load("hardened").remove("solana", "tron", "worker-1", "worker-3", "worker-4", "worker-6")
    today = today.update("ethereum", consensus_image=CURRENT_LIGHTHOUSE)
    chosen = today.update("ethereum", client="reth", image="ghcr.io/paradigmxyz/reth:v99.0.0")
    assert not chosen.check(against=today, horizon="3mo").to_frame().loc["plan", "passed"]
    move = plan_move(today.topology, chosen.topology, get_today(), PriceSampler(100, 0))
    designs = [today.topology, *(stage.transition.after for stage in move.stages)]
    assert [len(design.workers) for design in designs] == [2, 4, 4, 2]
    assert all(len(design.workload("ethereum").machines) == 2 for design in designs)
    assert not any(predict_change(before, after).problems for before, after in pairwise(designs))


def test_check_accepts_an_offer_without_endurance_but_not_its_removal(rented: meshlab.Cluster) -> None:
    ordered = rented.add_machine("worker-7", offer="cheap", site="dc-1")
    ordered = ordered.update("solana", machines=["worker-1", "worker-7"])
    assert "disk-endurance-unknown" in set(ordered.review().to_frame().reset_index()["rule"])
    assert ordered.check(against=rented, horizon="3mo").passed
    disks = [{"name": "sda", "size": "480GB", "system": True}, {"name": "nvme0n1", "size": "7.68TB"}]
    forgotten = ordered.update("worker-1", disks=disks).check(against=rented, horizon="3mo")
    assert "disk-endurance-unknown" in forgotten.to_frame().loc["review", "problems"]


@pytest.mark.parametrize(("budget", "mark"), [(9000, "▲ another"), (100, "✖ none")])
@pytest.mark.usefixtures("without_figures")
def test_a_plan_opens_with_the_move_that_its_search_recommends(budget, mark, tmp_path: Path) -> None:
    cluster = meshlab.reference()
    search = cluster.explore(horizon="12mo", budget=budget, spare_workers=[0, 1], samples=100)
    report = cluster.report(tmp_path / "page.html", comparison=search, horizon="3mo", samples=100)
    assert tuple(report.to_frame().loc["Which design?"]) == (mark, search.title)
    assert (f'The move to "{search.recommended}"' in report.title) == (mark == "▲ another")
    assert find_numbers(" ".join(parse_page(report.files[0].read_text()).unlinked_text)) == []
