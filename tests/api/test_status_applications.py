"""Applications in `status`, `drift` and the observed state, also when parts of the snapshot are missing."""

from dataclasses import replace
from random import Random

import pytest

import meshlab
from fakes.running_objects import make_shop_objects, running
from meshlab.importers.snapshot import Coverage, Outcome, kubernetes_record
from meshlab.importers.snapshot.kinds import WORKLOAD_KINDS

NAMESPACES = ("kube-system", "shop")


def make_snapshot(items):
    records = [kubernetes_record(item["kind"], item, "test") for item in items]
    return meshlab.Snapshot(records, map(Coverage, WORKLOAD_KINDS), "shop")


def make_cluster(items):
    """Return the spec of the healthy cluster, with these objects as its state."""
    return replace(make_snapshot(make_shop_objects()).cluster(), captured=make_snapshot(items))


def select(items, app, *kinds):
    return [item for item in items if item["metadata"]["labels"].get("app") == app and item["kind"] in kinds]


def find_drift(cluster):
    return {(item.component, item.field, item.actual) for item in cluster.drift().differences}


@pytest.mark.parametrize("app", ["web", "web-2"])
def test_a_deleted_deployment_is_down_and_missing(app):
    deleted = select(make_shop_objects(), app, "Deployment", "ReplicaSet", "Pod")
    cluster = make_cluster([item for item in make_shop_objects() if item not in deleted])
    assert cluster.status()[app].state == "down"
    assert find_drift(cluster) == {(app, "application", "missing")}
    assert cluster.fail().to_frame().state[app] == "down"
    assert cluster.simulate(fail="node-0", duration="10m", replicates=2).to_frame().downtime_p50_s[app] > 590


@pytest.mark.parametrize(
    ("software", "state"), [("zookeeper", "down"), ("unknown-stateful", "degraded"), ("", "degraded")]
)
def test_one_of_three_pods_is_down_only_for_software_with_a_quorum(software, state):
    lost = select(make_shop_objects(), "web", "Pod")[1:]
    cluster = make_cluster([item for item in make_shop_objects() if item not in lost])
    cluster = cluster.with_component(replace(cluster["web"], software=software))
    reading = cluster.status()["web"]
    assert reading.state == state and "1 of 3" in reading.detail


def test_pods_that_outlive_their_deployment_do_not_hide_its_deletion():
    cluster = make_cluster(
        [item for item in make_shop_objects() if item not in select(make_shop_objects(), "web", "Deployment")]
    )
    assert find_drift(cluster) == {("web", "application", "missing")}


def test_scaling_a_new_image_and_a_new_application_are_drift():
    items = [*make_shop_objects(), *running.deployment("tools", "miner", ["node-3"])]
    select(items, "web", "Deployment")[0]["spec"]["replicas"] = 5
    select(items, "web-2", "Pod")[0]["spec"]["containers"][0]["image"] = "other:2"
    cluster = make_cluster(items)
    assert find_drift(cluster) == {
        ("web", "replicas", "5"),
        ("web-2", "image", "other:2"),
        ("tools/miner", "application", "present"),
    }
    assert [cluster.status()[name].state for name in ("web", "tools/miner")] == ["degraded", "up"]


def test_a_failure_starts_from_the_pods_that_are_not_ready():
    items = make_shop_objects()
    select(items, "coredns", "Pod")[0]["status"]["conditions"][0]["status"] = "False"
    cluster = make_cluster(items)
    assert cluster.status()["coredns"].state == "degraded"
    assert cluster.fail().to_frame().state["coredns"] == "degraded"
    assert (
        cluster.simulate(fail="node-4", duration="10m", replicates=2).to_frame().downtime_p50_s["coredns"] > 0
    )


def test_pods_of_different_sizes_are_compared_as_one_deployment():
    items = make_shop_objects()
    select(items, "coredns", "Pod")[0]["spec"]["containers"][0]["resources"]["requests"]["cpu"] = "1"
    cluster = make_snapshot(items).cluster()
    assert len(cluster.applications) == 4
    assert find_drift(cluster) == set()


def inject_random_faults(random):
    items = [item for item in make_shop_objects() if random.random() > 0.05]
    for item in random.sample(items, 4):
        if item["kind"] in ("Node", "Pod"):
            item["status"]["conditions"][0]["status"] = "False"
        else:
            item["spec"]["replicas"] += 1
    return [*items, *running.deployment("shop", "new", ["node-3"])] if random.random() < 0.3 else items


def remove_random_parts(complete, random):
    parts = [("Node", "")]
    parts += [(kind, scope) for kind in ("Pod", "Deployment", "ReplicaSet") for scope in ("", *NAMESPACES)]
    removed = random.sample(parts, random.randint(1, 3))
    records = [item for item in complete if not {(item.kind, ""), (item.kind, item.namespace)} & set(removed)]
    outcome = random.choice([Outcome.DENIED, Outcome.FAILED, Outcome.ABSENT])
    reads = [read for read in complete.reads if (read.kind, "") not in removed]
    return meshlab.Snapshot(records, [*reads, *(Coverage(kind, outcome, scope) for kind, scope in removed)])


@pytest.mark.parametrize("seed", range(60))
def test_removing_parts_of_a_snapshot_never_improves_status_or_drift(seed):
    random = Random(seed)
    complete = make_cluster(inject_random_faults(random))
    partial = replace(complete, captured=remove_random_parts(complete.captured, random))

    def up(cluster):
        return set(cluster.status().to_frame().query("state == 'up'").index)

    assert up(partial) <= up(complete)
    assert find_drift(partial) <= find_drift(complete)
    report = partial.drift()
    mentioned = {item.component for item in (*report.differences, *report.unchecked)}
    for component, _, actual in find_drift(complete):
        assert component in mentioned or (actual == "present" and complete.name in mentioned)
