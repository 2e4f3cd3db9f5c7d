"""Who calls a chain, and what its queues and networks can carry."""

from __future__ import annotations

import pytest

import meshlab
from meshlab.model import MeshlabError
from meshlab.simulate.paths.hops import format_failed_share
from support.chain_designs import EXPOSED, build_pair, build_two_sites, with_users
from support.generated_designs import generate_design

EUROPE = {"name": "europe", "share": "70%", "latency": {"dc-1": "45ms", "dc-2": "8ms"}}
AMERICA = {"name": "america", "share": "30%", "latency": {"dc-1": "10ms", "dc-2": "50ms"}}


def ask(cluster, request="ethereum", **options):
    return cluster.latency(request=request, samples=4000, **options).to_frame().iloc[0]


@pytest.fixture(scope="module")
def placed():
    return with_users(build_two_sites().update("ethereum", service_time="1ms"), EUROPE, AMERICA)


def test_users_go_to_their_nearest_healthy_site(placed):
    assert ask(placed, origin="europe")["p50_ms"] == pytest.approx(2 * 8 + 1, abs=0.2)
    assert ask(placed, origin="america")["p50_ms"] == pytest.approx(2 * 10 + 1, abs=0.2)
    without_site = ask(placed, origin="europe", fail="dc-2")
    assert (without_site["p50_ms"], without_site["failed_fraction"]) == (pytest.approx(91, abs=0.5), 0)


def test_a_busy_site_passes_users_on_before_any_request_fails(placed):
    busy = ask(placed, origin="europe", load=7000)
    assert busy["failed_fraction"] == 0
    assert busy["p50_ms"] < 20 < 90 < busy["p99_ms"]
    shedding = placed.update("ethereum", proxy={"max-in-flight": 100})
    assert ask(shedding, load=10_000)["failed_fraction"] == pytest.approx(0.2, abs=0.001)


def test_a_full_site_is_no_rejection_while_another_has_room():
    """All users are nearest to a site that is under 80 % full, so only the proxy's limit sends any to the other."""
    cluster = build_two_sites().update("ethereum", max_requests_per_second=500, proxy={"max-in-flight": 4})
    cluster = with_users(cluster, EUROPE | {"share": "100%"})
    shares = [ask(cluster, load=rate)["failed_fraction"] for rate in (200, 300, 390, 410, 500)]
    assert shares == sorted(shares) and shares[2] < 0.01
    assert ask(cluster, load=390)["p95_ms"] > 2 * 45


def test_a_lost_replica_behind_a_proxy_leaves_the_others_equally_loaded():
    """Two of its three replicas are in one site. Each can serve 500 of the 630 requests per second."""
    chain = generate_design(137).fail("ethereum-1").workloads().loc["ethereum"]
    assert chain["load"] == pytest.approx(630 / 1000)


@pytest.mark.parametrize(("share", "text"), [(0.9497, "94.9 %"), (0.9503, "95 %"), (0.00997, "0.9 %")])
def test_a_share_is_not_rounded_into_another_state(share, text):
    assert format_failed_share(share) == text


def test_equal_groups_of_users_get_equal_answers(placed):
    twins = with_users(placed, EUROPE | {"share": "50%"}, EUROPE | {"name": "twin", "share": "50%"})
    first, second = (ask(twins, origin=name, load=5000) for name in ("europe", "twin"))
    assert first["p50_ms"] == second["p50_ms"] < 20 < 90 < first["p95_ms"] == second["p95_ms"]


def test_a_busy_uplink_adds_its_wait():
    uplink = {"name": "isp", "bandwidth": "1Gbps"}
    cluster = with_users(
        build_pair().update("dc-1", uplinks=[uplink]), {"name": "all", "latency": {"dc-1": "1ms"}}
    )
    idle = ask(cluster, load=1, payload=("1KB", "1MB"))
    busy = ask(cluster, load=0.9 * idle["max_per_s"], payload=("1KB", "1MB"))
    assert busy["p50_ms"] > 2 * idle["p50_ms"]
    assert busy["failed_fraction"] == 0


def test_a_site_or_a_machine_can_call_anything(placed):
    assert ask(placed, origin="master-1")["p50_ms"] > 8
    assert ask(placed, origin="master-1", fail="master-1")["failed_fraction"] == 1
    assert (
        ask(placed, "api-read", origin="dc-1")["p50_ms"]
        > ask(placed, "api-read", origin="us-east-1")["p50_ms"] + 5
    )


def test_pods_behind_a_partition_still_call_the_far_replica(placed):
    link = placed.link_between("dc-1", "dc-2").name
    assert ask(placed, origin="dc-1", fail=link)["failed_fraction"] == 0.5
    assert ask(placed, fail=link)["failed_fraction"] == 0


@pytest.mark.parametrize(
    "options",
    [{"origin": "asia"}, {"origin": "europe", "request": "api-read"}, {"origin": "dc-1", "request": None}],
)
def test_a_wrong_origin_is_refused(placed, options):
    with pytest.raises(MeshlabError):
        placed.latency(**{"request": "ethereum"} | options)


@pytest.mark.parametrize(
    "groups",
    [
        [EUROPE, AMERICA | {"share": "70%"}],
        [EUROPE, EUROPE | {"share": "10%"}],
        [EUROPE | {"name": "dc-1"}],
        [EUROPE | {"share": "0%"}],
        [EUROPE | {"latency": {"dc-3": "1ms"}}],
        [EUROPE | {"latency": {"worker-2": "1ms"}}],
    ],
)
def test_wrong_users_are_refused(groups):
    with pytest.raises(MeshlabError):
        with_users(build_two_sites(), *groups)


def test_users_are_saved_and_follow_their_sites(placed, tmp_path):
    placed.save(tmp_path / "cluster.yaml")
    assert meshlab.load(tmp_path / "cluster.yaml").users == placed.users
    assert [site for site, _ in placed.update("dc-2", name="fra").users[0].latency] == ["dc-1", "fra"]
    one_site = placed.update("worker-5", site="dc-1").remove("dc-2")
    assert [site for site, _ in one_site.users[0].latency] == ["dc-1"]


def test_a_backlog_grows_before_requests_fail():
    cluster = build_pair().update(
        "ethereum", requests_per_second=4400, queueing="fifo", abandoned_requests="dropped"
    )
    rows = cluster.simulate(fail="worker-2", replicates=1).requests()
    saturated_at = rows.loc[
        rows["cause"].str.contains("saturated") & (rows["failed_fraction"] > 0.1), "time_s"
    ].min()
    removed_at = rows.loc[rows["failed_fraction"] == 0.5].eval("time_s + duration_s").max()
    assert saturated_at - removed_at == pytest.approx(30 / 0.1, rel=0.02)
    growing = rows[(rows["time_s"] >= removed_at) & (rows["time_s"] < saturated_at - 5)]
    assert growing["p50_ms"].is_monotonic_increasing
    assert growing["failed_fraction"].max() < 0.001
    # The excess is 9 %. Most of the others begin just before their deadline, and end after it.
    assert 0.35 < rows["failed_fraction"].iloc[-1] < 0.55


def test_a_response_that_is_slower_than_the_timeout_fails_everywhere():
    cluster = build_pair().update(
        "ethereum", service_time={"low": "0s", "high": "2s"}, request_timeout="1500ms", requests_per_second=10
    )
    assert ask(cluster)["failed_fraction"] == pytest.approx(0.25, abs=0.02)
    assert cluster.fail().requests["ethereum"].failed_fraction == pytest.approx(0.25, abs=0.02)


def test_a_caller_passes_through_the_queue_of_the_chain():
    cluster = build_pair().add_workload("gateway", machines=["worker-5"], needs=["ethereum"])
    cluster = cluster.update("ethereum", proxy={"max-in-flight": 100})
    overloaded = ask(cluster, "gateway", load=20_000)
    assert (overloaded["failed_fraction"], overloaded["max_per_s"]) == (pytest.approx(0.6, abs=0.001), 8000)
    # The chain's other callers fill it, although the gateway sends little.
    busy = cluster.update("ethereum", requests_per_second=6000)
    assert ask(busy, "gateway", load=10, fail="worker-2")["failed_fraction"] == pytest.approx(
        1 / 3, abs=0.001
    )
    crash = {"horizon": "10m", "faults": [{"at": "1m", "fail": "worker-2"}]}
    histories = [
        cluster.latency(request=name, scenario=crash, replicates=2).history
        for name in ("gateway", "ethereum")
    ]
    assert histories[0].failed_s == pytest.approx(histories[1].failed_s, rel=0.01)


def test_a_syncing_replica_shares_the_uplink_with_the_requests():
    uplink = {"name": "isp", "bandwidth": "200Mbps"}
    cluster = build_pair().update("dc-1", uplinks=[uplink]).update("ethereum", expose=EXPOSED)
    capacity = ask(cluster)["max_per_s"]
    assert 3000 < capacity < 200e6 / (8 * 4166)
    scenario = {"horizon": "2h", "faults": [{"at": "1m", "lose-disk": "worker-2", "for": "1m"}]}
    syncing = cluster.simulate(scenario, replicates=1).requests().iloc[-1]
    assert syncing["served_per_s"] == pytest.approx(capacity / 2)


def test_a_full_uplink_fails_all_its_chains_alike_and_every_headline_says_so():
    cluster = build_pair().add_workload(
        "tron", role="tron", machines=["worker-2"], requests_per_second=1000, max_requests_per_second=2000
    )
    cluster = with_users(
        cluster.update("dc-1", uplinks=[{"name": "isp", "bandwidth": "140Mbps"}]), {"name": "all"}
    )
    shares = [requests.failed_fraction for requests in cluster.fail().requests.values()]
    assert 0 < shares[0] == pytest.approx(shares[1])
    for result in (cluster.fail(), cluster.chains(), cluster.availability()):
        assert format_failed_share(shares[0]) in result.title


def test_a_copy_that_joins_the_service_adds_no_traffic():
    cluster = build_pair().update("ethereum", machines=["worker-2"])
    options = {"like": "ethereum", "machines": ["worker-5"]}
    assert cluster.add_workload("reth", client="reth", **options)["reth"].requests_per_second == 0
    assert cluster.add_workload("reth", requests_per_second=5, **options)["reth"].requests_per_second == 5
    assert cluster.add_workload("old", mode="archive", **options)["old"].requests_per_second == 3000


def test_a_service_time_can_be_stated_by_its_p99():
    cluster = build_pair().update("ethereum", service_time={"median": "3ms", "p99": "30ms"})
    assert cluster["ethereum"].service_time.quantile(0.99) == pytest.approx(0.03, rel=0.001)
    with pytest.raises(MeshlabError):
        cluster.update("ethereum", service_time={"median": "3ms", "p99": "1ms"})


def test_two_resyncs_at_once_share_the_uplink():
    cluster = build_pair().update("dc-1", uplinks=[{"name": "isp", "bandwidth": "100Mbps"}])

    def measure_sync(*machines):
        faults = [{"at": "1m", "lose-disk": machine, "for": "1m"} for machine in machines]
        [timeline] = cluster.simulate({"horizon": "30d", "faults": faults}, replicates=1).prediction.timelines
        return sum(
            i.length for i in timeline.chain_layers.replicas["ethereum", "worker-2"] if i.state == "syncing"
        )

    assert measure_sync("worker-2", "worker-5") == pytest.approx(2 * measure_sync("worker-2"))


def test_uplinks_and_kubespan_limit_a_transfer():
    cluster = build_pair()
    uplinks = [{"name": "fast", "bandwidth": "1Gbps"}, {"name": "slow", "bandwidth": "10Mbps"}]
    cluster = cluster.update("dc-1", uplinks=uplinks)
    seconds = [
        cluster.latency("worker-2", "master-1", payload=("1KB", "5MB"), fail=lost, samples=200)
        .requests[0]
        .p50.value
        for lost in ((), "fast")
    ]
    assert seconds[0] < 4 < seconds[1]
    for name in ("worker-2", "worker-5"):
        cluster = cluster.update(name, network_rate="100Gbps")
    cluster = cluster.update("dc-1--dc-1", bandwidth="100Gbps")
    [inside] = cluster.latency("worker-2", "worker-5", payload="1MB", samples=200).requests
    assert 3e9 < inside.most * 8e6 < 12e9


def test_the_limits_of_etcd_and_vault_follow_their_sources():
    cluster = build_pair()
    assert cluster["master-1"].cores == 8
    assert ask(cluster, "etcd-put", payload="256B")["max_per_s"] == pytest.approx(44_341, rel=0.01)
    assert ask(cluster, "vault-read")["max_per_s"] == pytest.approx(27_385 * 8 / 32, rel=0.01)
    # The benchmark does not name its disk, so only the order of magnitude can be compared.
    assert 140 / 4 < ask(cluster, "vault-write")["max_per_s"] < 140 * 4
    slow_disks = [{"name": "xvda", "size": "100GiB", "medium": "gp3", "system": True, "fsync": "50ms"}]
    for master in cluster.control_plane:
        cluster = cluster.update(master, disks=slow_disks)
    assert ask(cluster, "vault-write")["max_per_s"] < 1 / 0.05
