"""On seeded random designs, all analyses give one answer about requests, and more resources never worsen it."""

from __future__ import annotations

import random
from functools import cache

import pytest

import meshlab
from support.chain_designs import EXPOSED, add_replica, build_pair, build_two_sites, with_users

SEEDS = range(6)
CHAIN = "ethereum"


@cache
def draw_design(seed):
    rng = random.Random(seed)
    cluster = build_two_sites() if seed % 2 else build_pair()
    for _ in range(rng.randint(0, 2)):
        cluster = add_replica(cluster, rng.choice(["worker-2", "worker-5"]))
    if seed % 3 == 1:
        delays = {site.name: f"{rng.randint(5, 60)}ms" for site in cluster.sites[1:]}
        cluster = with_users(cluster, {"name": "near", "share": "60%", "latency": delays})
    return cluster.update(
        CHAIN,
        expose=EXPOSED if seed % 3 else None,
        requests_per_second=4000 * rng.uniform(0.3, 0.95) * cluster[CHAIN].replicas,
        planned_restarts=rng.choice([None, "12/y"]),
        queueing=rng.choice(["shared", "fifo"]),
        abandoned_requests=rng.choice(["dropped", "finished"]),
        request_retries=rng.choice([0, 0, 2]),
        connections=rng.choice(["new", "new", "pooled"]),
        proxy=rng.choice([None, None, {"max-in-flight": 60, "retries": 1, "health-check": "2s"}]),
    )


def list_failures(cluster, seed):
    names = [part.name for part in (*cluster.sites, *cluster.links, *cluster.workers, *cluster.zones)]
    rng = random.Random(seed)
    return [["worker-2"], ["dc-1"], *(rng.sample(names, rng.randint(1, 3)) for _ in range(4))]


@pytest.mark.parametrize("seed", SEEDS)
def test_fail_latency_and_the_end_of_a_simulation_agree(seed):
    cluster = draw_design(seed)
    for lost in list_failures(cluster, seed):
        settled = cluster.fail(*lost)
        share = settled.requests[CHAIN].failed_fraction
        assert share == 1 or settled.states[CHAIN].serving, lost
        steady = cluster.latency(request=CHAIN, fail=lost, samples=4000).to_frame().iloc[0]
        assert steady["failed_fraction"] == pytest.approx(share, abs=0.001), lost
        # Under an endless overload, the cheapest requests still succeed for days.
        last = cluster.simulate(fail=lost, horizon="60d", replicates=1).requests().iloc[-1]
        assert last["failed_fraction"] == pytest.approx(share, abs=0.001), lost
        assert last["p50_ms"] == pytest.approx(steady["p50_ms"], rel=0.1), lost


@pytest.mark.parametrize("seed", SEEDS)
def test_simulate_and_latency_count_the_same_requests(seed):
    cluster = draw_design(seed)
    for lost in list_failures(cluster, seed)[:4]:
        scenario = {"horizon": "2h", "faults": [{"at": "1m", "fail": name, "for": "10m"} for name in lost]}
        result = cluster.simulate(scenario, replicates=1, seed=seed)
        count = result.to_frame().loc[CHAIN, "failed_requests_p50"]
        assert result.requests().eval("failed_per_s * duration_s").sum() == pytest.approx(count, rel=1e-6)
        history = cluster.latency(
            request=CHAIN, scenario=scenario, replicates=1, seed=seed, samples=200
        ).history
        assert history.failed_s * cluster[CHAIN].requests_per_second == pytest.approx(count, rel=1e-6)
        assert (
            history.failed_s >= result.to_frame().loc[CHAIN, "downtime_p50_s"] - 2
        )  # a retry can outlast an outage


@pytest.mark.parametrize("seed", SEEDS[:3])
def test_availability_compare_and_check_give_one_yearly_share(seed):
    cluster = draw_design(seed)
    availability = cluster.availability(CHAIN)
    row = availability.to_frame().loc[CHAIN]
    assert row["failed_request_fraction"] > 1 - row["availability"]
    compared = meshlab.compare({"design": cluster}, samples=200).to_frame().iloc[0]
    assert compared["failed_request_fraction"] == pytest.approx(row["failed_request_fraction"])
    steady = cluster.latency(request=CHAIN).to_frame().iloc[0]
    assert compared["chain_p99_ms"] == pytest.approx(steady["p99_ms"], rel=0.1)
    assert availability.requests[CHAIN].describe() in cluster.check().to_frame().loc["requests", "after"]


@pytest.mark.parametrize(("build", "lost"), [(build_pair, "worker-2"), (build_two_sites, "dc-1")])
def test_the_yearly_failovers_are_the_simulated_ones(build, lost):
    """With only one fallible component, a year has its rate times the requests that one simulated failure fails."""
    cluster = build().update(CHAIN, software_faults="0/y")
    for part in (part for part in cluster.components if part.reliability and part.name != lost):
        cluster = (
            cluster.update(part, fails=None, fails_between=None, repair=None)
            if part.kind not in ("zone", "uplink")
            else cluster
        )
    year = cluster.availability(CHAIN).requests[CHAIN]
    failed_s = cluster.simulate(fail=lost, duration="1h", replicates=15).to_frame().loc[CHAIN, "failed_p50_s"]
    assert year.failover == pytest.approx(cluster[lost].reliability.rate * failed_s, rel=0.15)


def test_check_fails_a_change_that_only_fails_more_requests():
    before = build_pair()
    problems = before.update(CHAIN, request_timeout="20ms").check(against=before).to_frame()["passed"]
    assert list(problems.index[~problems]) == ["review", "N+1", "requests"]


def list_answers(cluster):
    steady = [
        cluster.latency(request=CHAIN, fail=lost, samples=4000).to_frame().iloc[0]
        for lost in ((), "worker-2")
    ]
    crash = cluster.simulate(fail="worker-2", duration="20m", replicates=3).to_frame()
    return [
        *(row[column] for row in steady for column in ("p50_ms", "p99_ms", "failed_fraction")),
        crash.loc[CHAIN, "failed_requests_p50"],
        cluster.availability(CHAIN).requests[CHAIN].failed_fraction,
    ]


@pytest.mark.parametrize("seed", SEEDS)
def test_more_cores_bandwidth_or_replicas_never_worsen_an_answer(seed):
    cluster = draw_design(seed)
    uplinks = [part.name for part in cluster.components if part.kind == "uplink"]
    faster = cluster
    for name in (*uplinks, *(link.name for link in cluster.links)):
        faster = faster.update(name, bandwidth="40Gbps")
    larger = cluster.update(CHAIN, cores=11, max_requests_per_second=4700)
    before = list_answers(cluster)
    for better in (cluster.update(CHAIN, cores=11), larger, faster, add_replica(cluster)):
        for position, (old, new) in enumerate(zip(before, list_answers(better), strict=True)):
            assert new <= old * 1.001, position
