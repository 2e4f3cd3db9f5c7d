"""Results have numeric frames, compact displays and plots, and agree with each other."""

import inspect
import math
from datetime import timedelta

import networkx as nx
import pandas as pd
import pytest
from matplotlib.figure import Figure

import meshlab
from meshlab.api.result import Table

CLUSTER = meshlab.reference()
BARE = meshlab.load(
    {
        "name": "bare",
        "sites": [{"name": "rack"}],
        "machines": [{"name": "a", "role": "control-plane", "site": "rack"}],
    }
)
WAN = "us-east-1--dc-1"
ANALYSES_BY_COLUMN = {
    "tolerates": lambda c: c.fail(c.machines[0]),
    "downtime_p50_s": lambda c: c.simulate(fail=c.machines[0], duration="5m", replicates=2),
    "downtime_min_per_year": lambda c: c.availability(),
    "p99_ms": lambda c: c.latency(samples=200),
    "runs_out_p50_days": lambda c: c.capacity(samples=200),
    "usd_per_month": lambda c: c.cost(samples=200),
    "runs_out_p50_months": lambda c: c.explore(masters=3, samples=200),
    "component_count": lambda c: c.review(),
    "duration_p50_s": lambda c: c.advise(c.machines[0]),
    "p50_ms": lambda c: c.sweep(c.machines[0], lambda d: d.latency(samples=200), cores=[4, 8]),
}


@pytest.mark.parametrize("cluster", [CLUSTER, BARE], ids=["reference", "bare"])
@pytest.mark.parametrize("column", ANALYSES_BY_COLUMN)
def test_every_result_has_a_numeric_frame_and_compact_displays(column, cluster):
    if cluster is BARE and column == "downtime_min_per_year":
        with pytest.raises(meshlab.InputError):  # no service to report on
            cluster.availability()
        return
    result = ANALYSES_BY_COLUMN[column](cluster)
    assert pd.api.types.is_numeric_dtype(result.to_frame()[column])
    assert len(repr(result)) < 2000 and result.title[:40] in repr(result)
    assert ("<table" in result._repr_html_()) or cluster is BARE
    if hasattr(result, "plot"):
        ax = Figure().add_subplot()
        assert result.plot(ax=ax) is ax
        assert ax.has_data() or cluster is BARE


def test_displays_escape_text_and_stay_short():
    frame = pd.DataFrame({f"<b{n}>": ["<script>" * 50] * 500 for n in range(30)})
    table = Table("<script>" * 500, frame, ["<script>" * 500] * 50)
    assert len(repr(table)) < 2000 and len(repr(CLUSTER)) < 2000
    assert "<script>" not in table._repr_html_() and "<b0>" not in table._repr_html_()


def test_the_graph_agrees_with_the_latency_model():
    graph = CLUSTER.to_networkx("network")
    edge = graph.edges["worker-1", "master-1"]
    assert (len(graph), len(graph.edges), edge["bandwidth"], edge["loss"]) == (6, 15, 1e9, 0.0005)
    one_way = nx.shortest_path_length(graph, "worker-1", "master-1", weight="latency_ms")
    assert CLUSTER.latency("worker-1", "master-1").to_frame()["p50_ms"].item() == pytest.approx(
        2 * one_way, rel=0.03
    )


def test_peers_behind_two_nats_have_no_edge_and_no_round_trip():
    cluster = (
        CLUSTER.add_site("dc-2")
        .add_link("dc-2", "dc-1", latency="5ms")
        .add_link("dc-2", "us-east-1", latency="5ms")
    )
    cluster = cluster.add_machine("far", like="worker-1", site="dc-2")
    assert set(cluster.to_networkx()["far"]) == {"master-1", "master-2", "master-3"}
    assert cluster.latency("far", "worker-1").to_frame()["failed_fraction"].item() == 1
    assert CLUSTER.latency("worker-1", "master-1", fail="us-east-1a").to_frame()["p50_ms"].item() == math.inf


def test_the_wan_link_is_a_single_point_of_failure_in_every_answer():
    assert CLUSTER.availability().cut_sets().loc[("mesh", WAN), "downtime_min_per_year"] == pytest.approx(
        185, abs=1
    )
    assert not CLUSTER.fail(WAN).to_frame().loc["mesh", "serving"]
    outage = CLUSTER.simulate(fail=WAN, duration=timedelta(minutes=20), replicates=2).to_frame()
    assert outage.loc["mesh", "downtime_p50_s"] == pytest.approx(1200, abs=60)
    assert outage["recovered"].all()


def test_an_outage_cut_off_by_the_horizon_is_flagged():
    short, long = (
        CLUSTER.simulate(fail="worker-1", duration="20m", horizon=h, replicates=2) for h in ("10m", None)
    )
    assert [result.to_frame().loc["solana", "recovered"] for result in (short, long)] == [False, True]


def test_sealed_member_affects_only_vault_quorum():
    from meshlab.api.analysis.failures import SteadyState
    from meshlab.api.live.initial_state import InitialClusterState

    state = SteadyState(CLUSTER, ["master-2"], InitialClusterState(members_down=(("vault", "master-1"),)))
    assert (state.states["vault"], state.states["etcd"]) == ("no-quorum", "degraded")
    assert state.widget().states["vault"] == "no-quorum"


def test_a_slow_wan_does_not_slow_etcd():
    frame = CLUSTER.update(WAN, latency="45ms").latency(samples=500).to_frame()
    assert 90 < frame.loc["kubelet-api", "p50_ms"] < 100 and frame.loc["etcd-put", "p50_ms"] < 5


def test_unknown_inputs_yield_nan():
    etcd = {"raft_groups": [{"name": "etcd", "engine": "etcd", "voters": ["a"]}]}
    row = meshlab.load(BARE.to_dict() | etcd).availability().to_frame().loc["etcd"]
    assert math.isnan(row["availability"]) and row["unrated_components"] == 2
    assert CLUSTER.cost(samples=200).to_frame()["usd_per_month"].isna().sum() == 1


@pytest.mark.parametrize(
    ("call", "pattern"),
    [
        (lambda c: c.simulte, "'simulate'"),
        (lambda c: meshlab.laod, "'load'"),
        (lambda c: c.fail().to_fram, "'to_frame'"),
        (lambda c: c.fail("mastr-1"), "'master-1'"),
        (lambda c: c.fail("control-plane-firewall"), "firewall"),
        (lambda c: c.simulate("lose-zones"), "lose-zone'"),
        (lambda c: c.simulate("master-1"), "fail="),
        (lambda c: c.simulate(), "fail="),
        (lambda c: c.simulate(fail="master-1", duration=20), "unit"),
        (lambda c: c.simulate(fail="master-1", replicates=0), "replicates"),
        (lambda c: c.latency(request="api-wirte"), "'api-write'"),
        (lambda c: c.latency("worker-1"), "two machines"),
        (lambda c: c.latency(fail="control-plane-firewall"), "control-plane-firewall"),
        (lambda c: c.explore(master=[3]), "'masters'"),
        (lambda c: c.to_networkx("netwrok"), "'network'"),
        (lambda c: c.status(), "bind"),
        (lambda c: c.latency(c.workers, "master-1"), "worker-1, worker-2"),
        (lambda c: c.simulate(fail="master-1", leaders="master-1"), "leaders"),
        (lambda c: c.explore(min_availability=0.999), "min_availability"),
        (lambda c: c.report(against=c), "against"),
        (lambda c: c.review(upgrade={"talos": "1.14"}), "^upgrade"),
        (lambda c: c.sweep("worker-1", "capacity", cores=[1]), "function"),
    ],
)
def test_invalid_call_has_helpful_error(call, pattern):
    with pytest.raises((meshlab.MeshlabError, AttributeError), match=pattern):
        call(CLUSTER)


def test_public_docstrings_name_each_parameter_and_have_an_example():
    functions = [
        f for owner in (meshlab, meshlab.Cluster) for _, f in inspect.getmembers(owner, inspect.isfunction)
    ]
    public = [
        f for f in functions if f.__module__.startswith("meshlab.api") and not f.__name__.startswith("_")
    ]
    assert len(public) > 30
    for function in public:
        assert ">>>" in function.__doc__, function
        for name in inspect.signature(function).parameters:
            if name != "self":
                assert name in function.__doc__.partition("Parameters")[2], (function, name)


def test_a_report_displays_the_designs_that_it_is_compared_against():
    cluster = meshlab.load("starter")
    report = cluster.report(against={"third-worker": cluster.size_workers().fixed}, samples=200)
    assert list(report.comparison.to_frame().index) == ["today", "third-worker"]
    assert "third-worker" in report._repr_html_()
