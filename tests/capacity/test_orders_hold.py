"""The orders remove the bottleneck that the headline names, and after them the verdict holds through the horizon."""

from __future__ import annotations

from datetime import timedelta

import pytest

import meshlab
from meshlab.base.environment.clock import today
from meshlab.capacity.explore.sizing import size_workers
from meshlab.capacity.purchasing.schedule import build_schedule
from meshlab.model.resolved_design import resolve
from meshlab.simulate.verdict.losses import Level
from meshlab.simulate.verdict.row import Resource, Status
from meshlab.simulate.verdict.table import get_loss_table
from support.generated_designs import CURRENT_LIGHTHOUSE, generate_design, three_site_design

DAYS = 365
CI_SEEDS = (*range(12), 38, 258)
"""In design 38, only replicas near the users end the timeouts. In design 258, only a longer timeout does."""
OTHERS = ("solana", "tron", "worker-1", "worker-3", "worker-4", "worker-6")
MACHINES = ("worker-2", "worker-5")


def plan(design):
    sizing = size_workers(design, horizon=DAYS * 86_400.0)
    return sizing, build_schedule(sizing)


def list_failing(design, days, levels):
    """Return the chains that miss their N+1 or one of the `levels` after some days of fast growth."""
    table = get_loss_table(resolve(design).look_ahead(days, 0.9))
    findings = [*table.evaluate_all(), *(table.evaluate(chain, level) for chain, level in levels.items())]
    return {finding.service for finding in findings if finding.status is Status.FAILS}


@pytest.mark.parametrize(
    "seed", [pytest.param(seed, marks=() if seed in CI_SEEDS else pytest.mark.nightly) for seed in range(500)]
)
def test_each_order_comes_in_time_and_no_level_drops(seed):
    design = generate_design(seed)
    sizing, schedule = plan(design)
    for blocker in sizing.blockers:
        assert blocker.row.bottleneck.resource is Resource.TIMEOUT
        assert "`request-timeout`" in blocker.describe(today())
        design = design.update(blocker.row.service, request_timeout="10s")
        sizing, schedule = plan(design)
    assert not sizing.blockers
    table = get_loss_table(resolve(design))
    levels = {chain: table.find_kept_level(chain) for chain in table.services}
    ordered, applied_on = design, today()
    for order in schedule.orders:
        if order.needed_by > applied_on:
            assert not list_failing(ordered, (order.needed_by - today()).days - 1, levels), order
        ordered, applied_on = order.change.apply(ordered), order.needed_by
    fixed = meshlab.load(sizing.fix.apply(design).to_dict()) if sizing.fix else design
    assert not list_failing(ordered, DAYS, levels)
    assert not list_failing(fixed, 0, levels) | list_failing(fixed, DAYS, levels)
    if sizing.headroom.first_limit.limited_by == "request load":
        chain = design.platform.get_service(sizing.headroom.overloads[0].workload)
        change = schedule.urgent.change
        subjects = {replica.workload for replica in change.replicas} | {u.subject for u in change.upgrades}
        sites = {design.machine(name).site for name in chain.machines}
        assert subjects & {*chain.workload_names, *chain.machines, *sites}


@pytest.fixture(scope="module")
def pair():
    requests = {"requests_per_second": 1221, "max_requests_per_second": 2000}
    cluster = meshlab.load("hardened").remove(*OTHERS)
    expose = {"type": "NodePort", "sources": ["10.50.0.0/24"]}
    return cluster.update("ethereum", consensus_image=CURRENT_LIGHTHOUSE, expose=expose, **requests)


def with_slow_ports(cluster):
    for name in MACHINES:
        cluster = cluster.update(name, network_rate="1Gbps")
    uplinks = [{"name": "isp", "bandwidth": "10Gbps"}]
    return cluster.update("dc-1", uplinks=uplinks).update("ethereum", response_size="100KB")


def with_slow_uplink(cluster):
    uplinks = [{"name": "isp", "bandwidth": "1Gbps"}]
    return cluster.update("dc-1", uplinks=uplinks).update("ethereum", response_size="100KB")


def with_tight_proxy(cluster):
    return cluster.update("ethereum", proxy={"max-in-flight": 3})


def with_slow_disk(cluster):
    return cluster.update("worker-2", disks=[{"name": "sda", "size": "8TB", "medium": "hdd", "system": True}])


@pytest.mark.parametrize(
    ("narrow", "resource", "kind"),
    [
        (with_slow_ports, Resource.PORT, "network"),
        (with_slow_uplink, Resource.UPLINK, "uplink"),
        (with_tight_proxy, Resource.PROXY, "proxy"),
        (with_slow_disk, Resource.DISK, "disk"),
    ],
)
def test_the_next_step_removes_the_bottleneck_and_no_replica_is_bought_for_it(pair, narrow, resource, kind):
    design = narrow(pair)
    sizing, schedule = plan(design)
    assert sizing.headroom.overloads[0].finding.deciding_row.bottleneck.resource is resource
    assert {upgrade.kind for upgrade in schedule.urgent.change.upgrades} == {kind}
    fixed = design.size_workers("12mo").fixed
    assert fixed["ethereum"].machines == MACHINES
    assert all(fixed.fail(name).requests["ethereum"].failed_fraction < 0.01 for name in MACHINES)


@pytest.mark.parametrize(
    ("keys", "setting"),
    [
        ({"request_timeout": "5ms"}, "`request-timeout`"),
        ({"max_latency": "2ms"}, "`max-latency`"),
        ({"survives": "site"}, "`offers`"),
        ({"requests_per_second": 1e9}, "request rate"),
    ],
)
def test_where_no_order_helps_the_title_says_what_does(pair, keys, setting):
    result = pair.update("ethereum", **keys).size_workers("3mo")
    assert (result.status, result.fixed) == ("lost", None)
    assert setting in result.title.partition("No order helps")[2]


def test_a_chain_that_cannot_survive_its_site_still_gets_the_replica_for_a_machine(pair):
    sizing, _ = plan(pair.update("ethereum", survives="site", requests_per_second=3000))
    assert len(sizing.fix.replicas) == 1
    assert [blocker.row.loss.level for blocker in sizing.blockers] == [Level.SITE]
    assert "except for the requests to ethereum" in sizing.goal


def test_a_replica_goes_to_another_provider_if_the_chain_must_survive_one():
    design = three_site_design(6).remove("solana", "tron")
    design = design.update("ethereum", survives="provider", requests_per_second=1000)
    [replica] = plan(design)[0].fix.replicas
    assert design[replica.machine.site].provider == "globex"


def test_the_orders_keep_a_level_that_n_plus_one_does_not_ask_for():
    step_day = today() + timedelta(200)
    design = three_site_design(6).remove("solana", "tron").update("ethereum", requests_per_second=1000)
    design = design.add_demand(at=step_day, scale=3)
    sizing, schedule = plan(design)
    assert {order.needed_by for order in schedule.orders if order.change.replicas} == {step_day}
    assert [replica.machine.site for replica in sizing.fix.replicas] == ["site-3"]
    assert not list_failing(sizing.fix.apply(design), DAYS, {"ethereum": Level.SITE})


def test_the_price_of_an_order_is_the_rise_of_the_bill():
    """Design 9010 has uncertain prices of traffic, whose medians do not add up."""
    _, schedule = plan(generate_design(9010))
    order = schedule.orders[0]
    assert order.change.monthly == pytest.approx(order.usd_per_month - schedule.usd_today)


def test_n_plus_one_is_unknown_until_every_chain_has_a_rate(pair):
    unrated = pair.update("ethereum", requests_per_second=None)
    for cluster, status in ((unrated, "unknown"), (pair, "holds")):
        sizing = cluster.size_workers("1mo")
        assert sizing.status == status
        assert [p.headroom.status for p in sizing.pools if MACHINES[0] in p.headroom.machines] == [status]
        assert cluster.capacity(horizon="1mo").headroom.status == status
        assert meshlab.compare({"it": cluster}, samples=100).to_frame().loc["it", "n_plus_one"] == status
