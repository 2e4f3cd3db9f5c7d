"""A plan ranks the risks of chains by failed requests, and says what each group of users can be promised."""

from __future__ import annotations

import math
from datetime import date, timedelta

import pytest

import meshlab
from meshlab.capacity.report.failure_causes import Cause, list_impacts
from meshlab.capacity.report.promises import MAX_MISS_PROBABILITY, OBJECTIVES, list_promises
from meshlab.model.resolved_design import resolve
from meshlab.simulate.availability import availability
from meshlab.simulate.availability.long_run import estimate_yearly_requests
from meshlab.simulate.verdict.table import get_loss_table

DAY = date(2026, 12, 1)
USERS = [
    {"name": "europe", "share": "70%", "latency": {"dc-1": "8ms", "tyo": "100ms"}},
    {"name": "asia", "share": "30%", "latency": {"dc-1": "110ms", "tyo": "10ms"}},
]


def build(**rates: float):
    cluster = meshlab.load("hardened").remove("tron").add_site("tyo", like="dc-1", network="10.43.0.0/24")
    cluster = cluster.update("worker-5", site="tyo").update(cluster.name, users=USERS)
    for name, rate in rates.items():
        cluster = cluster.update(
            name, requests_per_second=rate, max_requests_per_second=4000, service_time="1ms"
        )
    return cluster


def add_fork(cluster, days: int):
    fork = {"chain": "ethereum", "network": "mainnet", "fork": "Next", "client": "geth", "minimum": "99.0.0"}
    return cluster.update(cluster.name, forks=[fork | {"date": str(DAY + timedelta(days))}])


def find_impacts(cluster):
    services = availability(cluster.topology, samples=1)
    return list_impacts(cluster.topology, DAY, services, estimate_yearly_requests(cluster.topology, services))


def test_the_busier_chain_has_the_worst_risk() -> None:
    assert find_impacts(build(solana=1000, ethereum=1000))[0].cause == Cause("halt", "solana")
    assert find_impacts(build(solana=10, ethereum=1000))[0].cause == Cause("client", "ethereum")


def test_the_impacts_of_a_chain_add_up_to_its_failed_requests() -> None:
    cluster = build(solana=100, ethereum=5000)
    shares = [impact.shares.get("ethereum", 0.0) for impact in find_impacts(cluster)]
    expected = cluster.availability().to_frame().loc["ethereum", "failed_request_fraction"]
    assert sum(shares) == pytest.approx(expected, rel=0.005)


@pytest.mark.parametrize(("days", "share"), [(-20, 1.0), (73, 0.8)])
def test_a_missed_fork_fails_the_rest_of_the_year(days: int, share: float) -> None:
    worst = find_impacts(add_fork(build(), days))[0]
    assert worst.cause.kind == "fork"
    assert worst.shares == pytest.approx({"ethereum": share}, rel=0.001)


def test_a_promise_is_the_highest_objective_that_is_rarely_missed() -> None:
    cluster = build(ethereum=1000)
    table = get_loss_table(resolve(cluster.topology))
    promises = {(p.group, p.chain): p for p in list_promises(table, availability(cluster, samples=1))}
    asia = promises["asia", "ethereum"]
    higher = OBJECTIVES[OBJECTIVES.index(asia.objective) - 1]
    kept, missed = (
        cluster.availability("ethereum", objective=objective)
        .to_frame()
        .loc["ethereum", "monthly_miss_probability"]
        for objective in (asia.objective, higher)
    )
    assert kept <= MAX_MISS_PROBABILITY < missed
    assert (asia.p99_s, asia.worst_p99_s) == pytest.approx((0.021, 0.221), abs=0.003)
    assert promises["asia", "solana"].p99_s > 0.2 > promises["europe", "solana"].p99_s


def test_the_latency_after_a_loss_covers_the_losses_that_the_chain_must_survive() -> None:
    def read_p99_ms(cluster) -> float:
        promises = cluster.report(horizon="1mo", samples=100).promises()
        return promises.loc[("europe", "ethereum"), "p99_after_loss_ms"]

    one_site = build(ethereum=1000).remove("solana", "worker-1", "worker-3", "worker-4", "worker-6")
    one_site = one_site.update("worker-5", site="dc-1")
    assert read_p99_ms(one_site) < 100
    assert read_p99_ms(one_site.update("ethereum", survives="site")) == math.inf
    assert read_p99_ms(one_site.update("ethereum", machines=["worker-2"])) == math.inf


def test_an_unknown_load_is_no_good_news_and_hides_no_certain_outage() -> None:
    report = meshlab.load("hardened").report(samples=100)
    verdicts = report.to_frame()["verdict"]
    assert set(verdicts[["Is there N+1 capacity?", "Is it big enough?"]]) == {"▲ unknown"}
    assert report.title.count(". ") == 1
    assert "site dc-1 is lost" in repr(report).partition("Main risks")[0]


@pytest.mark.long
def test_the_first_page_has_the_fork_the_halts_and_the_regions(tmp_path) -> None:
    report = add_fork(build(solana=1000, ethereum=1000), 60).report(tmp_path / "plan.md", samples=100)
    counts = [risk.failed_requests for risk in report.pages[0].report.summary.risks]
    assert counts == sorted(counts, reverse=True)
    page = (tmp_path / "plan.md").read_text(encoding="utf-8").split("# Appendix")[0]
    assert all(word in page for word in ("Next", "halts", "agave", "europe", "asia"))
    assert list(report.promises().index.get_level_values("group").unique()) == ["europe", "asia"]
