"""A cluster whose sites state no uplinks, as is usual for rented servers: its routes, orders and plan."""

import pytest

from meshlab.capacity.explore.scoring.choice import Figures, choose
from meshlab.capacity.report.document import Consequence
from support.hosted import LARGE, build_hosted_cluster, with_offers
from support.single_replicas import accept_single_replicas


@pytest.fixture(scope="module")
def rented():
    """One replica of Ethereum, and one idle server."""
    cluster = build_hosted_cluster().remove("isp-a", "isp-b")
    cluster = cluster.update("ethereum", replicas=1, machines=["worker-2"], replica_names={})
    users = [{"name": "europe", "latency": {"dc-1": "8ms"}}]
    return with_offers(cluster.update(cluster.name, users=users), LARGE)


def test_a_link_to_another_site_is_not_the_uplink_of_rented_servers(rented):
    def is_up_without_link(cluster):
        return cluster.fail("us-east-1--dc-1").to_frame().loc["ethereum", "state"] != "down"

    assert is_up_without_link(rented)
    assert not is_up_without_link(with_offers(rented).update("dc-1", place="datacentre"))


def test_a_slow_link_between_sites_needs_no_order(rented):
    slow = rented.update("us-east-1--dc-1", bandwidth="20Mbps")
    assert slow.size_workers().schedule()["usd_per_month"].notna().all()
    assert not [note for note in slow.capacity().notes if "uplink" in note]


@pytest.mark.usefixtures("without_figures")
def test_the_plan_of_a_rented_cluster_buys_nothing_and_opens_with_failed_requests(rented, tmp_path):
    report = rented.remove("worker-5").report(tmp_path / "plan.md", samples=200)
    page = (tmp_path / "plan.md").read_text()
    assert "buy hardware" not in page
    assert "requests fail (machine worker-2)" in page
    assert {risk.consequence for risk in report.pages[0].report.summary.risks} == {
        Consequence.FAILED_REQUESTS
    }


def test_no_autoscaler_returns_an_idle_server(rented):
    sizing = accept_single_replicas(rented).size_workers()
    [removal] = [order for order in sizing.to_dict()["schedule"]["orders"] if "worker-5" in order["change"]]
    assert not removal["is_automatic"]


def test_replicas_that_the_load_does_not_need_are_named():
    cluster = with_offers(build_hosted_cluster(), LARGE).add_machine("worker-7", site="dc-1", offer="large")
    cluster = cluster.update("ethereum", replicas=3, machines=["worker-2", "worker-5", "worker-7"])

    def is_named(rate):
        sizing = cluster.update(
            "ethereum", requests_per_second=rate, max_requests_per_second=4000
        ).size_workers("3mo")
        return any("replicas on worker-7" in note for note in sizing.notes)

    assert is_named(300)
    assert not is_named(5000)


def test_a_budget_is_not_spent_on_slowing_a_group_of_users():
    near = Figures(2500, 2e-4, p99_s=0.25)
    between = Figures(2700, 2e-4, p99_s=0.17, is_worse=True)
    everywhere = Figures(2900, 2e-4, p99_s=0.07)
    assert choose([near, between], 3000, has_promise=False) == 0
    assert choose([near, between, everywhere], 3000, has_promise=False) == 2


def test_an_impossible_promise_names_the_common_causes(rented):
    search = rented.explore(min_availability={"ethereum": 0.999999}, horizon="3mo", samples=200)
    assert search.recommended is None
    assert "`bad-changes`" in search.notes[0]
