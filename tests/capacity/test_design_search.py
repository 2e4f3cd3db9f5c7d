"""`explore` and `size_workers` on clusters with chains: the candidates, the choice among them, and the saved result."""

import json
import pickle

import pytest

import meshlab
from meshlab.capacity.explore.chains import search as chain_search
from meshlab.capacity.explore.chains.steps import list_one_step_changes
from meshlab.capacity.explore.scoring.frontier import Point, Tolerance, select_front
from support.hosted import LARGE, build_hosted_cluster, with_offers
from support.single_replicas import accept_single_replicas

pytestmark = pytest.mark.long
SMALL = LARGE | {"name": "small", "cores": 4, "memory": "16GiB", "monthly_cost": 50}
COLUMNS = ["usd_per_month", "failed_request_fraction", "p99_ms"]


def with_requests(cluster, rate):
    return cluster.update("ethereum", requests_per_second=rate, max_requests_per_second=4000)


def list_sites(cluster):
    return sorted(cluster.machine(name).site for name in cluster.platform.get_service("ethereum").machines)


def list_errors(cluster):
    findings = cluster.review().to_frame()
    return list(findings.index[findings["severity"] == "error"])


@pytest.fixture(scope="module")
def market():
    """Two Ethereum replicas in Europe, users in Asia too, and a candidate site that states only its name."""
    cluster = with_requests(build_hosted_cluster(), 1500).add_site("tyo", place="hosted", candidate=True)
    users = [
        {"name": "europe", "share": "70%", "latency": {"dc-1": "8ms", "tyo": "110ms"}},
        {"name": "asia", "share": "30%", "latency": {"dc-1": "110ms", "tyo": "8ms"}},
    ]
    return with_offers(cluster.update(cluster.name, users=users), SMALL, LARGE | {"sites": ["tyo"]})


@pytest.fixture(scope="module")
def search(market):
    return market.explore(budget=market.cost().total_usd_per_month + 300)


def test_a_budget_buys_another_site_and_other_clients(market, search):
    design = search.design(search.recommended)
    assert list_sites(design) == ["dc-1", "tyo"]
    members = design.platform.get_service("ethereum").workloads
    assert {workload.consensus_client for workload in members} == {"", "lodestar"}
    figures = search.frontier().loc[search.recommended]
    assert figures["p99_asia_ms"] < 100 < search.to_frame().loc["today", "p99_asia_ms"]
    assert set(search.changes(search.recommended)) == {"new"}


def test_no_design_has_a_client_without_a_usable_release(search):
    for name in (*search.frontier().index, *search.steps().index):
        assert not [
            workload.name for workload in search.design(name).workloads if "VERSION" in workload.image
        ]


def test_every_design_is_complete_and_gives_its_figures_once_saved(search, tmp_path):
    for name, figures in search.frontier().iterrows():
        saved = meshlab.load(search.design(name).save(tmp_path / f"{name}.yaml"))
        failed = saved.availability(service="ethereum").to_frame().loc["ethereum", "failed_request_fraction"]
        assert (saved.cost().total_usd_per_month, failed) == pytest.approx(
            tuple(figures[COLUMNS[:2]]), rel=1e-9
        )
        assert all(machine.address for machine in saved.machines)
        assert not list_errors(saved)
    assert len(saved.plan().to_frame())


def test_a_site_that_states_no_failure_rate_gets_an_assumed_one(search):
    design = search.design(search.recommended)
    assert design["tyo"].reliability.rate == design["dc-1"].reliability.rate
    assert {"fails", "network"} <= {gap.field for gap in design.gaps if gap.component == "tyo"}


def test_no_design_of_the_frontier_beats_another(search):
    frame = search.frontier()
    rows = frame[[*COLUMNS, "p99_europe_ms", "p99_asia_ms"]].to_numpy()
    assert len(rows) > 2
    assert [int((rows <= row).all(axis=1).sum()) for row in rows] == [1] * len(rows)


def test_the_best_next_step_is_the_free_one(search):
    step = search.steps().loc[search.next_step]
    assert step["extra_usd_per_month"] == pytest.approx(0, abs=5)
    assert "ethereum-lodestar" in search.design(search.next_step)


def test_a_promise_gets_the_cheapest_design_that_keeps_it(market, search):
    promised = market.explore(max_latency={"asia": "100ms", "europe": "100ms"})
    fast = search.frontier().query("p99_ms <= 100")
    assert promised.frontier().loc[promised.recommended, "usd_per_month"] == pytest.approx(
        fast["usd_per_month"].min(), rel=0.01
    )


def test_common_causes_leave_an_extreme_promise_without_a_design():
    result = build_hosted_cluster().explore(min_availability={"ethereum": 0.999999})
    assert result.recommended is None and result.win_share is None
    assert result.to_dict()["recommendation"]["nearest"]["misses"] == ["min-availability ethereum"]
    with pytest.raises(meshlab.InputError):
        result.design(result.recommended)


def test_a_narrow_promise_names_the_rate_that_decides_it():
    cluster = build_hosted_cluster()
    failed = cluster.explore().frontier()["failed_request_fraction"].min()
    narrow = cluster.explore(min_availability={"ethereum": 1 - 1.01 * failed})
    wide = cluster.explore(budget=10_000)
    assert 0.1 < narrow.win_share < 0.9 < wide.win_share
    assert narrow.measurement and wide.measurement is None


def test_a_small_budget_returns_the_idle_servers():
    cluster = build_hosted_cluster().add_machine("spare", like="worker-2")
    result = cluster.explore(budget=cluster.cost().total_usd_per_month - 900)
    assert len(result.design(result.recommended).workers) == 1
    fewer = cluster.explore(chain_replicas=[1], samples=100)
    assert "worker-5" not in fewer.design("chain-replicas=1")
    assert list(fewer.frontier().index) == ["chain-replicas=1", "today"]


def test_the_json_document_keeps_its_keys_and_gains_the_frontier(market, search):
    document = json.loads(json.dumps(search.to_dict(), allow_nan=False))
    stated = market.explore(masters=[3], samples=100).to_dict()
    assert document.keys() == stated.keys() >= {"designs", "n_plus_one", "frontier", "steps", "certainty"}
    assert document["designs"][0].keys() == stated["designs"][0].keys()
    assert document["recommendation"]["design"] == search.recommended


def test_a_search_on_dask_gives_the_same_frontier(monkeypatch):
    def map_copies(work, jobs, _address):
        copy = pickle.loads(pickle.dumps(work))
        return (pickle.loads(pickle.dumps(copy(pickle.loads(pickle.dumps(job))))) for job in jobs)

    monkeypatch.setattr(chain_search, "map_on_dask", map_copies)
    cluster = build_hosted_cluster()
    assert cluster.explore(scheduler="tcp://unused").frontier().equals(cluster.explore().frontier())


def test_a_client_that_meshlab_cannot_deploy_gets_no_further_replica():
    cluster = build_hosted_cluster().update("ethereum", client="besu", image="hyperledger/besu:VERSION")
    added = [
        step.topology for step in list_one_step_changes(cluster.topology, "ethereum") if step.kind == "add"
    ]
    assert added and all(design.workload("ethereum").replicas == 2 for design in added)


def test_a_third_site_saves_a_server():
    cluster = build_hosted_cluster().add_site("b", like="dc-1").add_site("c", like="dc-1", candidate=True)
    cluster = with_offers(with_requests(cluster.update("worker-5", site="b"), 4500), SMALL, LARGE)
    sizing = cluster.update("ethereum", survives="site").size_workers("6mo")
    assert list_sites(sizing.fixed) == ["b", "c", "dc-1"]
    assert sizing.fixed.workers[-1].offer == "large"
    assert sizing.fixed.size_workers("6mo").fixed is None and not list_errors(sizing.fixed)


def test_the_orders_return_an_idle_rented_server_unless_a_replica_needs_it():
    cluster = build_hosted_cluster().add_machine("spare", like="worker-2")
    assert "spare" not in with_requests(cluster, 1000).size_workers("6mo").fixed
    assert "spare" in with_requests(cluster, 5000).size_workers("6mo").fixed["ethereum"].machines


def test_a_worker_for_applications_is_one_of_the_offers():
    cluster = with_offers(build_hosted_cluster(), SMALL, LARGE).add_workload(
        "shop", replicas=3, memory="35GiB"
    )
    fixed = cluster.size_workers("6mo").fixed
    assert {worker.offer for worker in fixed.workers if worker.name not in cluster} == {"large"}


def test_a_candidate_data_centre_gets_a_priced_copy_and_its_firewall_rules():
    cluster = meshlab.load("hardened").add_site("dc-2", candidate=True)
    [step] = [
        s for s in list_one_step_changes(cluster.topology, "tron") if (s.kind, s.site) == ("add", "dc-2")
    ]
    assert step.usd_per_month > 0
    assert any("dc-2" in rule.sources for rule in step.topology["control-plane-firewall"].rules)
    assert step.topology.workload("tron").machines[-1] in step.topology["worker-firewall"].machines


def test_one_replica_has_no_n_plus_one_unless_the_risk_is_accepted():
    cluster = build_hosted_cluster().update("ethereum", machines=["worker-2"]).remove("worker-5")
    sizing = cluster.size_workers("6mo")
    assert sizing.status == "lost"
    assert sizing.fixed.fail("worker-2").to_frame().loc["ethereum", "serving"]
    assert accept_single_replicas(cluster).size_workers("6mo").fixed is None


def test_a_point_does_not_match_another_through_a_site_that_it_would_pay_alone():
    points = [Point(100, (1.0,), frozenset({"a"})), Point(120, (1.0,), frozenset({"b"}))]
    assert select_front(points, Tolerance(), {"a": 10, "b": 10}) == [0]
    assert select_front(points, Tolerance(), {"a": 50, "b": 50}) == [0, 1]
