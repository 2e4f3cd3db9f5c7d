"""What `explore` may not trade away, and the figures that `compare` and the orders share with it."""

import pytest

import meshlab
from meshlab.capacity.report.chapters.sources import Sources
from meshlab.capacity.report.chapters.users import _advise_on_clients
from meshlab.model.resolved_design import resolve
from meshlab.simulate.verdict.table import get_loss_table
from support.hosted import LARGE, add_candidate, build_hosted_cluster, with_offers


@pytest.mark.long
def test_a_cheaper_design_that_no_longer_survives_a_site_is_not_recommended():
    cluster = build_hosted_cluster().update("ethereum", requests_per_second=500, max_requests_per_second=1000)
    cluster = cluster.add_site("tyo", like="dc-1", network="10.43.0.0/24")
    cluster = cluster.update("worker-5", site="tyo", monthly_cost=1500).update("dc-1", fails="0.001/y")
    search = cluster.explore()
    frame = search.to_frame()
    levels = {name: search.design(name).chains().to_frame()["survives"].iloc[0] for name in frame.index}
    figures = frame[["usd_per_month", "failed_request_fraction"]]
    bargains = frame.index[(figures < figures.loc["today"]).all(axis=1)]
    assert {levels[name] for name in bargains} >= {"machine"}
    assert levels["today"] == levels[search.recommended] == "site"


@pytest.mark.long
def test_a_full_port_rules_out_n_plus_one_in_the_search():
    cluster = build_hosted_cluster().update("hardened", users=[{"name": "all", "latency": {"dc-1": "5ms"}}])
    cluster = cluster.update(
        "ethereum", requests_per_second=1221, max_requests_per_second=2000, response_size="100KB"
    )
    for name in ("worker-2", "worker-5"):
        cluster = cluster.update(name, network_rate="1Gbps")
    assert not cluster.explore().shortlist().loc["today", "n_plus_one"]


@pytest.mark.long
@pytest.mark.parametrize("share", [0.999, 0.999999])
def test_a_promise_leaves_the_other_chains_no_worse(share):
    search = meshlab.load("hardened").explore(min_availability={"ethereum": share})
    for name in search.frontier().index:
        replicas = [search.design(name).platform.get_service(c).replica_count for c in ("solana", "tron")]
        assert min(replicas) >= 2


@pytest.mark.long
def test_each_unusable_site_has_its_own_reason():
    cluster = add_candidate(build_hosted_cluster()).add_site("ams", place="hosted", candidate=True)
    offers = (
        LARGE | {"sites": ["tyo"], "cores": 1},
        LARGE | {"name": "thin", "sites": ["ams"], "storage": "100GB"},
    )
    reasons = with_offers(cluster, *offers).explore().exploration.unusable_sites["ethereum"]
    assert "cores" in reasons["tyo"] and "storage" in reasons["ams"]


@pytest.mark.long
def test_compare_has_the_p99_of_the_search_and_shows_a_faster_group_beside_a_slower_one():
    def place(europe):
        users = [
            {"name": "europe", "share": "90%", "latency": {"dc-1": europe}},
            {"name": "asia", "share": "10%", "latency": {"dc-1": "110ms"}},
        ]
        return build_hosted_cluster().update("hardened", users=users)

    comparison = meshlab.compare({"far": place("40ms"), "near": place("5ms")}, samples=100)
    p99_ms = place("40ms").explore().shortlist().loc["today", "p99_ms"]
    assert comparison.to_frame().loc["far", "chain_p99_ms"] == pytest.approx(p99_ms)
    assert comparison._split_rows().shown.loc["ethereum: p99 for europe", "near"].startswith("●")
    far_ms, near_ms = (bar.get_width() for bar in comparison.plot().axes[1].patches)
    assert far_ms - near_ms == pytest.approx(70, abs=5)


def test_identical_designs_show_only_an_unknown_n_plus_one():
    cluster = build_hosted_cluster()
    comparison = meshlab.compare({"a": cluster, "b": cluster}, horizon="1mo", samples=100)
    assert comparison._split_rows().shown.to_dict("index") == {
        "N+1 capacity": {"a": "unknown", "b": "unknown"}
    }
    assert "holds for 1 month is unknown" in comparison.title


def test_the_advice_on_clients_counts_the_replicas_that_have_others():
    def advise(cluster):
        table = get_loss_table(resolve(cluster.topology))
        return _advise_on_clients(table, cluster.platform.get_service("ethereum").workloads)

    same = build_hosted_cluster()
    mixed = same.update("ethereum", machines=["worker-2"]).add_workload(
        "other", role="ethereum", machines=["worker-5"], client="reth", consensus_client="lodestar"
    )
    assert "geth" in advise(same) and "geth" not in advise(mixed)


def test_a_report_cites_a_spec_by_its_file_name():
    places = Sources(meshlab.load("starter").topology, "starter").cite_table("growth.csv")
    assert any(place.startswith("starter.yaml:") for place in places)
