"""The chance of missing a monthly objective and planned restarts, against closed forms and a plain sampler."""

from __future__ import annotations

import json
import math
import sys
from dataclasses import replace

import numpy as np
import pytest

import meshlab
from meshlab.commands import cli
from meshlab.live.target import Target
from meshlab.model import Distribution, InputError, Reliability
from meshlab.provision.bringup import plan_bringup
from meshlab.simulate.availability import availability
from meshlab.simulate.availability.exact.services import DowntimeSolver
from meshlab.simulate.availability.trees.delays import replacement_seconds
from meshlab.simulate.availability.trees.restarts import is_restart
from support.exports import export_files
from support.missed_months import (
    MONTH_S,
    YEAR_S,
    draw_outages,
    find_overlaps,
    get_missed_share,
    sample_chain,
    sum_by_month,
)
from support.workload_clusters import make_app, make_rack

REFERENCE = meshlab.reference()
HARDENED = meshlab.load("hardened")
YEARS = 20_000


def compute_miss(cluster, service: str, objective: float) -> float:
    return availability(cluster, service, samples=20, objective=objective)[service].promise.miss_probability


def approx_sampled(share: float, model_error: float = 0.0):
    """Allow four standard errors of the sampled share, so a false alarm is rarer than 1 in 10,000."""
    return pytest.approx(share, abs=4 * math.sqrt(share / (12 * YEARS)) + model_error * share)


def with_omni(per_year: float, repair: Distribution):
    """The service `management` depends on nothing but Omni."""
    return REFERENCE.with_component(
        replace(REFERENCE["omni"], reliability=Reliability(per_year / YEAR_S, repair))
    )


@pytest.mark.parametrize(("minutes", "allowed"), [(60, 0), (30, 1), (10, 4)])
def test_equal_outages_follow_the_poisson_distribution(minutes: int, allowed: int) -> None:
    """99.9 % allows 43.8 minutes. There is one outage a month on average."""
    expected = 1 - sum(math.exp(-1) / math.factorial(count) for count in range(allowed + 1))
    cluster = with_omni(12, Distribution.constant(60 * minutes))
    assert compute_miss(cluster, "management", 0.999) == pytest.approx(expected, rel=0.01)


@pytest.mark.parametrize(
    ("per_year", "repair", "objective"),
    [
        (3, Distribution.lognormal(1800, 1.2), 0.999),
        (50, Distribution.exponential(60), 0.9999),
        (2, Distribution.uniform(0, 3 * MONTH_S), 0.9),
        (6, Distribution.gamma(20_000, 0.5), 0.99),
    ],
    ids=["one-long", "many-short", "longer-than-a-month", "gamma"],
)
def test_one_component_matches_sampled_months(per_year, repair, objective) -> None:
    cluster = with_omni(per_year, repair)
    history = draw_outages(cluster["omni"].reliability, YEARS, np.random.default_rng(0))
    sampled = get_missed_share(sum_by_month(history, YEARS), objective)
    assert compute_miss(cluster, "management", objective) == approx_sampled(sampled)


def test_the_reference_ethereum_misses_about_one_month_in_eight() -> None:
    """Sampling release 0.4.0's rates by hand gave about 13 %, although the yearly mean is above 99.9 %."""
    result = REFERENCE.update("ethereum", software_faults="0/y").availability(objective=0.999)
    row = result.to_frame().loc["ethereum"]
    assert row.availability > 0.999
    assert row.monthly_miss_probability == pytest.approx(0.13, abs=0.015)
    assert list(result.miss_causes().loc["ethereum"].index) == ["us-east-1--dc-1", "dc-1", "worker-2"]
    low, high = result.services["ethereum"].promise.interval
    assert low < 0.6 * row.monthly_miss_probability and high > 1.5 * row.monthly_miss_probability


@pytest.mark.parametrize(
    ("cluster", "chain"),
    [
        (REFERENCE, "ethereum"),
        (REFERENCE, "solana"),
        (REFERENCE.update("solana", planned_restarts="12/y"), "solana"),
        (
            REFERENCE.update("worker-2", fails="0.1/y", repair="1m").update(
                "dc-1", uplinks=[{"name": "a"}], fails="0/y"
            ),
            "ethereum",
        ),
        (HARDENED.update("tron", planned_restarts="12/y"), "tron"),
        (HARDENED.update("solana", planned_restarts="12/y", min_ready=2), "solana"),
        (HARDENED.update("worker-1", fails="8/y").update("solana", planned_restarts="24/y"), "solana"),
    ],
    ids=["ethereum", "solana", "restarts", "lost-disk", "pair", "no-spare", "fragile-spare"],
)
def test_a_chain_matches_sampled_months(cluster, chain: str) -> None:
    """The model takes outages to be independent, whereas a long repair can overlap several restarts."""
    downtime = sample_chain(cluster, chain, YEARS)
    for objective in (0.99, 0.999, 0.9999):
        sampled = get_missed_share(downtime, objective)
        assert compute_miss(cluster, chain, objective) == approx_sampled(sampled, model_error=0.03)


def test_a_rescheduled_pod_is_down_only_for_the_eviction_delay() -> None:
    app = make_app("web", "w0")
    cluster = make_rack(app)
    history = draw_outages(cluster["w0"].reliability, YEARS, np.random.default_rng(0))
    history[:, 1] = history[:, 0] + replacement_seconds(app)
    downtime = sum_by_month(find_overlaps(1, [history]), YEARS)
    assert compute_miss(cluster, "web", 0.9999) == approx_sampled(get_missed_share(downtime, 0.9999))
    assert compute_miss(cluster, "web", 0.999) < 1e-3


def test_restarts_of_a_single_replica_count_in_full() -> None:
    before, after = (REFERENCE.update("solana", planned_restarts=rate) for rate in ("0/y", "12/y"))
    added = sample_chain(after, "solana", YEARS).mean() - sample_chain(before, "solana", YEARS).mean()
    result = availability(after)["solana"]
    assert result.restart_unavailability == pytest.approx(added / MONTH_S, rel=0.03)
    assert result.unavailability - result.restart_unavailability == pytest.approx(
        availability(before)["solana"].unavailability
    )
    assert not any(map(is_restart, result.single_points_of_failure))
    assert DowntimeSolver()(after)["solana"] == pytest.approx(result.unavailability)


def test_two_replicas_never_restart_together() -> None:
    """Each restart exposes the chain to the other machine's failure, and to nothing else."""
    result = availability(HARDENED.update("solana", planned_restarts="12/y"), top=100)["solana"]
    single = availability(REFERENCE.update("solana", planned_restarts="12/y"))["solana"]
    with_restart = {c.events for c in result.cut_sets if any(map(is_restart, c.events))}
    assert with_restart == {
        ("worker-1 planned restart (solana)", "worker-4"),
        ("worker-1", "worker-4 planned restart (solana)"),
    }
    machine = next(c.probability for c in single.cut_sets if c.events == ("worker-1",))
    assert result.restart_unavailability == pytest.approx(
        2 * machine * single.restart_unavailability, rel=0.02
    )


def test_a_client_of_a_chain_is_down_during_its_restarts() -> None:
    cluster = REFERENCE.update("solana", planned_restarts="12/y").add_workload("indexer", needs=["solana"])
    results = availability(cluster, objective=0.999)
    indexer, solana = results["indexer"], results["solana"]
    assert indexer.restart_unavailability == pytest.approx(solana.restart_unavailability, rel=1e-3)
    assert indexer.promise.causes[0].events == solana.promise.causes[0].events


def test_planned_restarts_are_saved_and_change_no_manifest_or_plan(tmp_path) -> None:
    changed = HARDENED.update("solana", planned_restarts="12/y")
    changed.save(tmp_path / "changed.yaml")
    assert meshlab.load(tmp_path / "changed.yaml")["solana"] == changed["solana"]
    for mode in ("direct", "omni"):
        assert export_files(changed, Target.live(), mode) == export_files(HARDENED, Target.live(), mode)
    before, after = (
        plan_bringup(cluster, Target.live(), "omni", compare_live=False) for cluster in (HARDENED, changed)
    )
    assert [step.to_dict() for step in after] == [step.to_dict() for step in before]


@pytest.mark.parametrize(
    ("workload", "value"), [("vault-server", "12/y"), ("solana", 12), ("solana", "-1/y")]
)
def test_invalid_planned_restarts_are_refused(workload: str, value) -> None:
    with pytest.raises(InputError, match=r"planned.restarts"):
        HARDENED.update(workload, planned_restarts=value)


@pytest.mark.parametrize("objective", [99.9, "99.9%", "99.9 %", "0.999", np.float64(0.999)])
def test_an_objective_can_be_a_percentage(objective) -> None:
    result = REFERENCE.availability("etcd", objective=objective)
    assert result.to_frame().equals(REFERENCE.availability("etcd", objective=0.999).to_frame())


@pytest.mark.parametrize("objective", [0, 1, 3, 100, "100%", 999, -0.5, math.nan, True, "", "high", [0.999]])
def test_an_impossible_or_ambiguous_objective_is_refused(objective) -> None:
    with pytest.raises(InputError, match="objective"):
        REFERENCE.availability(objective=objective)


def test_a_stricter_objective_is_missed_more_often() -> None:
    misses = [compute_miss(HARDENED, "solana", 1 - 10.0**-nines) for nines in (0.3, 1, 2, 3, 4, 12)]
    assert misses == sorted(misses)
    # An outage begins in the month, or is in progress at its start.
    solana = availability(HARDENED)["solana"]
    assert misses[-1] == pytest.approx(
        -math.expm1(-solana.outages_per_year / 12 - solana.unavailability), rel=0.01
    )


def test_missing_rates_give_no_probability_and_a_broken_design_misses_every_month() -> None:
    unrated = replace(REFERENCE, components=tuple(replace(part, reliability=None) for part in REFERENCE))
    result = unrated.availability(objective=0.999)
    assert result.to_frame()["monthly_miss_probability"].isna().all()
    assert result.services["etcd"].to_dict()["monthly_miss_probability"] is None
    assert "unknown" in result.title
    assert compute_miss(make_rack(replace(make_app("web", "", gib=1e6), replicas=1)), "web", 0.5) == 1


def test_an_overload_misses_as_many_months_as_needing_both_replicas() -> None:
    def compute(rate: int, min_ready: int) -> float:
        chain = {"requests_per_second": rate, "max_requests_per_second": 400, "min_ready": min_ready}
        result = HARDENED.update("tron", request_timeout="5s", **chain).availability("tron", objective=0.999)
        return result.services["tron"].promise.miss_probability

    assert compute(600, 1) == pytest.approx(compute(100, 2))
    assert compute(600, 1) > compute(100, 1)


def test_the_chains_come_before_omni() -> None:
    for result in (HARDENED.availability(), HARDENED.availability(objective=0.999)):
        assert "solana" in result.title
        rows = result._split_rows()
        assert "tron" in rows.shown.index and "management" in rows.folded.index


def move_replicas_to_second_site(cluster):
    """Move the second replica of each chain to a new data centre."""
    cluster = cluster.add_site(
        "dc-2",
        network="10.43.0.0/24",
        fails="0.3/y",
        repair={"median": "2h", "sigma": 1.0},
        uplinks=[
            {
                "name": "isp-c",
                "bandwidth": "10Gbps",
                "fails": "3/y",
                "repair": {"median": "30m", "sigma": 1.2},
            }
        ],
    )
    for other in ("dc-1", "dc-2", "us-east-1"):
        cluster = cluster.add_link("dc-2", other, latency="4ms", bandwidth="10Gbps")
    for machine in ("worker-4", "worker-5", "worker-6"):
        cluster = cluster.update(machine, site="dc-2")
    return cluster


def test_compare_shows_what_a_replica_an_uplink_and_a_site_change() -> None:
    today = HARDENED.update("solana", planned_restarts="12/y")
    designs = {
        "today": today,
        "one replica": today.update("solana", machines=["worker-1"]).remove("worker-4"),
        "one uplink": today.remove("isp-b"),
        "two sites": move_replicas_to_second_site(today),
    }
    comparison = meshlab.compare(designs, objective="99.99%", samples=100)
    solana = comparison.promises().xs("solana", level="service")
    for label, design in designs.items():
        sampled = get_missed_share(sample_chain(design, "solana", YEARS), 0.9999)
        assert solana.loc[label, "monthly_miss_probability"] == approx_sampled(sampled, model_error=0.03)
    frame = comparison.to_frame()
    assert list(frame["monthly_miss_probability"].sort_values().index) == [
        "two sites",
        "today",
        "one uplink",
        "one replica",
    ]
    assert solana.loc["one replica", "extra_usd_per_month"] < -500
    assert solana["usd_per_month"].equals(frame["usd_per_month"])
    assert "two sites" in comparison.title


def run_command(monkeypatch, capsys, *arguments: str) -> tuple[int, str]:
    monkeypatch.setattr(sys, "argv", ["meshlab", "availability", *arguments])
    with pytest.raises(SystemExit) as exit_info:
        cli.main()
    return int(exit_info.value.code or 0), "".join(capsys.readouterr())


def test_the_command_gives_the_same_probabilities(monkeypatch, capsys) -> None:
    expected = REFERENCE.availability(objective=0.999).to_frame()["monthly_miss_probability"].to_dict()
    _, output = run_command(monkeypatch, capsys, "reference", "--objective", "99.9%", "--json")
    document = json.loads(output)
    assert document["objective"] == 0.999
    assert {name: row["monthly_miss_probability"] for name, row in document["services"].items()} == expected
    _, output = run_command(monkeypatch, capsys, "reference", "hardened", "--objective", "0.999", "--json")
    rows = {(row["design"], row["service"]): row for row in json.loads(output)["promises"]}
    assert rows["reference", "tron"]["monthly_miss_probability"] == expected["tron"]
    assert rows["hardened", "tron"]["extra_usd_per_month"] > 0


@pytest.mark.parametrize(
    "options", [(), ("--service", "tron"), ("--verbose",), ("--service", "tron", "--mission", "30d")]
)
def test_the_command_prints_the_missed_months(monkeypatch, capsys, options) -> None:
    code, output = run_command(monkeypatch, capsys, "reference", "--objective", "99.9", *options)
    assert code == 0 and "months missed" in output


def test_the_command_refuses_an_objective_that_it_cannot_use(monkeypatch, capsys) -> None:
    code, output = run_command(monkeypatch, capsys, "reference", "--objective", "1")
    assert code == 2 and "--objective" in output
