"""Sites, instance types, cordons and autoscalers in the N+1 answer and its fix."""

import ctypes
from pathlib import Path

import pytest
import scipy.optimize

import meshlab
from fakes.priced_clusters import DAY, make_cloud, make_lab
from meshlab.capacity.explore.workers import resize_machine
from meshlab.model.scheduling import place
from support.losses import n_plus_one, survives


def make_two_sites(routed=True):
    cluster = make_lab(0, workers=4).add_site("b").add_link("dc-1", "b", latency="4ms", routed=routed)
    return cluster.update("worker-3", site="b").update("worker-4", site="b")


def test_each_site_with_workers_is_a_failure_domain():
    cluster = make_two_sites().update("shop", replicas=6)
    sites = {loss.name: loss.pending[0].pods for loss in n_plus_one(cluster) if loss.domain == "site"}
    sizing = cluster.size_workers()
    assert (sites, sizing.status) == ({"dc-1": 2, "b": 2}, "lost")
    assert sorted(machine.site for machine in sizing.fixed.workers) == 3 * ["b"] + 3 * ["dc-1"]


def test_the_only_site_is_named_but_not_lost():
    result = make_lab(4).size_workers().to_dict()
    assert (result["status"], result["only_site"], result["covered_domains"]) == (
        "no-growth-data",
        "dc-1",
        ["node"],
    )


def test_disconnected_workers_have_no_n_plus_one():
    cluster = make_two_sites(routed=False).update("shop", replicas=1)
    result = cluster.size_workers().to_dict()
    assert (result["status"], result["disconnected"], result["fix"]) == (
        "lost",
        ["worker-3", "worker-4"],
        None,
    )
    assert survives(cluster, capacity_only=True) is False


def test_pods_that_no_node_would_accept_again_are_listed():
    cluster = make_lab(3).update("shop", machines=["worker-1", "worker-2"], node_selector="pool=gone")
    cluster = cluster.update("worker-1", labels={"pool": "new"})
    assert [pods["kind"] for pods in cluster.size_workers().to_dict()["exceptions"]] == ["irreplaceable"]


@pytest.mark.parametrize(
    "selector", ["node.kubernetes.io/instance-type=m6i.xlarge", "karpenter.k8s.aws/instance-category=m"]
)
def test_the_fix_keeps_the_labels_that_pods_select(selector):
    cluster = make_cloud(labels={"karpenter.k8s.aws/instance-category": "m"}).add_workload(
        "shop", replicas=9, memory="4GiB", node_selector=selector, machines=["node-0", "node-1", "node-2"]
    )
    fixed = cluster.size_workers().fixed
    assert survives(fixed) and not place(fixed).violations()
    assert {machine.instance_type[0] for machine in fixed.workers} == {"m"}


@pytest.mark.parametrize(
    ("limit", "name", "expected"), [(58, "t3a.small", 8), (58, "m5.large", 29), (110, "t3a.small", 110)]
)
def test_the_pod_limit_follows_the_type_only_with_the_vpc_cni(limit, name, expected):
    """The limits are those of misc/eni-max-pods.txt in aws/amazon-vpc-cni-k8s b521883."""
    assert resize_machine(make_cloud(max_pods=limit).workers[0], name).max_pods == expected


@pytest.mark.parametrize(("replicas", "added"), [(6, 0), (8, 1)])
def test_a_spare_is_uncordoned_before_buying(replicas, added):
    sizing = make_lab(replicas, workers=4).update("worker-4", unschedulable=True).size_workers()
    fix = sizing.to_dict()["fix"]
    assert (fix["uncordoned"], len(fix["added"]), fix["costs_more_per_month"]) == (
        ["worker-4"],
        added,
        40 * added,
    )


def test_the_needed_size_is_stated():
    [pool] = make_lab().update("shop", memory="700GiB").size_workers().pools
    assert pool.fix is None and "701 GiB" in pool.advice


@pytest.mark.parametrize(
    ("limits", "status", "is_automatic"),
    [
        ({"max-nodes": 5}, "no-growth-data", True),
        ({"max-cores": 32}, "lost", False),
        ({"max-memory": "80GiB"}, "no-growth-data", True),
        ({}, "unknown", True),
    ],
)
def test_an_autoscaled_pool_is_judged_by_its_limits(limits, status, is_automatic):
    spec = make_lab(8).to_dict()
    group = {"name": "auto", "machines": ["worker-1", "worker-2", "worker-3"], "autoscaler": "karpenter"}
    sizing = meshlab.load(spec | {"groups": [group | limits]}).size_workers(on=DAY)
    [order] = sizing.to_dict()["schedule"]["orders"]
    assert (sizing.status, order["is_automatic"], len(sizing.fixed.workers)) == (status, is_automatic, 5)
    assert "karpenter" in sizing.pools[0].headroom.autoscaler
    assert sizing.fixed["auto"].max_cores == (0 if is_automatic else 40)


@pytest.mark.long
def test_the_fix_is_within_five_percent_of_an_exhaustive_search(monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "benchmarks")
    import fixes

    assert fixes.compare_with_exhaustive(0, 8)["price_ratio_by_missed_seed"] == {}
    _, cluster, prices, fixed = next(fixes.iter_fixes(0))
    usd = sum(prices[m.instance_type] for m in fixed.workers) - sum(
        prices[m.instance_type] for m in cluster.workers
    )
    assert fixes.find_cheapest(cluster, prices, usd + 1) == pytest.approx(usd, rel=0.05)


def test_the_solver_cannot_write_to_stdout(monkeypatch, capfd):
    milp = scipy.optimize.milp

    def noisy_milp(*args, **options):
        ctypes.CDLL(None).puts(b"debug line")
        return milp(*args, **options)

    monkeypatch.setattr(scipy.optimize, "milp", noisy_milp)
    assert make_lab().size_workers().fixed
    output = capfd.readouterr()
    assert not output.out and "debug line" in output.err
