"""Advice on imported clusters: what a patch may change, and the room that the nodes keep."""

import json
from copy import deepcopy

import numpy as np
import pytest

import meshlab
from fakes.priced_clusters import DAY, make_cloud, make_lab
from meshlab.capacity.purchasing.requests import build_patch, iter_recommendations
from meshlab.capacity.usage.series import Series, Usage
from meshlab.capacity.usage.trend import fit_load_trend
from support.losses import n_plus_one, survives

MIB = 2**20
TIMES = 1_798_761_600 + 7_200.0 * np.arange(-179, 1)
REQUESTS = {"cpu": "1", "memory": "2Gi"}


def make_object(kind, name="web", api="v1", **spec):
    return {
        "apiVersion": api,
        "kind": kind,
        "metadata": {"name": name, "namespace": "shop", "uid": name},
        "spec": spec,
    }


def make_container(name="app", requests=REQUESTS, limits=None, **fields):
    return {
        "name": name,
        "image": name,
        "resources": {"requests": requests, "limits": limits or {}},
        **fields,
    }


def make_deployment(*containers, name="web", replicas=2, status=None, injected=(), settings=None, **pod):
    """Return a Deployment and its running pods."""
    pod["containers"] = list(containers) or [make_container()]
    items = [
        make_object(
            "Deployment", name, "apps/v1", replicas=replicas, template={"spec": pod}, **settings or {}
        )
    ]
    for n in range(replicas):
        items.append(make_object("Pod", f"{name}-6d5c8f7b9d-x7b{n:02}", nodeName=f"w-{n}", **deepcopy(pod)))
        items[-1]["spec"]["containers"] += injected
        items[-1]["metadata"]["ownerReferences"] = [{"kind": "ReplicaSet", "name": f"{name}-6d5c8f7b9d"}]
        items[-1]["metadata"]["labels"] = {"pod-template-hash": "6d5c8f7b9d"}
        items[-1]["status"] = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
        items[-1]["status"]["containerStatuses"] = [{"name": "app", "ready": True, **(status or {})}]
    return items


def make_range(type="Container", **bounds):
    return make_object("LimitRange", limits=[{"type": type, **bounds}])


def make_quota(hard, **spec):
    return make_object("ResourceQuota", hard=hard, **spec)


def make_hpa(resource="cpu", target="averageUtilization", maximum=4):
    metrics = [{"type": "Resource", "resource": {"name": resource, "target": {target: 70}}}]
    reference = {"kind": "Deployment", "name": "web"}
    return make_object(
        "HorizontalPodAutoscaler",
        api="autoscaling/v2",
        scaleTargetRef=reference,
        maxReplicas=maximum,
        metrics=metrics,
    )


def make_series(cores=0.2, mib=400, container="app", pod=0, times=TIMES, name="web"):
    labels = {"namespace": "shop", "pod": f"{name}-6d5c8f7b9d-x7b{pod:02}", "container": container}
    amounts = {"pod cpu cores": cores, "container_memory_working_set_bytes": mib * MIB}
    return [Series(metric, labels, times, amount + 0 * times, "usage") for metric, amount in amounts.items()]


@pytest.fixture
def load(tmp_path):
    def load(items, series=()):
        """Import objects with nine m6i.xlarge workers, and read the spec back."""
        nodes = []
        for n, name in enumerate(["cp-0", "cp-1", "cp-2", *(f"w-{n}" for n in range(9))]):
            zone = f"us-east-1{'abc'[n % 3]}"
            labels = {"topology.kubernetes.io/zone": zone, "node.kubernetes.io/instance-type": "m6i.xlarge"}
            role = {"node-role.kubernetes.io/control-plane": ""} if n < 3 else {}
            node = make_object(
                "Node",
                providerID=f"aws:///{zone}/i-{n}",
                taints=[{"key": key, "effect": "NoSchedule"} for key in role],
            )
            status = {
                "capacity": {"cpu": "4", "memory": "16Gi"},
                "conditions": [{"type": "Ready", "status": "True"}],
            }
            nodes.append(node | {"metadata": {"name": name, "labels": labels | role}, "status": status})
        dns = make_deployment(make_container(requests={"memory": "70Mi"}), name="dns")
        for item in dns:
            item["metadata"]["namespace"] = "kube-system"
        (tmp_path / "cluster.json").write_text(json.dumps({"kind": "List", "items": [*nodes, *dns, *items]}))
        cluster = meshlab.load(meshlab.import_design(tmp_path / "cluster.json").to_dict())
        return cluster.with_inputs(usage=Usage(tuple(series))) if series else cluster

    return load


def advise(cluster, name="web"):
    """Return the advice for a workload, and the requests of its patch by container."""
    [advice] = (item for item in iter_recommendations(cluster, DAY) if item.current.name == name)
    pod = patch["spec"]["template"]["spec"] if (patch := build_patch(advice)) else {}
    entries = [*pod.get("containers", ()), *pod.get("initContainers", ()), {"name": "pod", **pod}]
    return advice, {
        e["name"]: " ".join(e["resources"]["requests"].values()) for e in entries if "resources" in e
    }


PLAIN = make_deployment()
LIMITED = make_deployment(make_container(limits={"cpu": "2", "memory": "2Gi"}))
SMALL = {"cpu": "100m", "memory": "256Mi"}
RECREATE = {"strategy": {"type": "Recreate"}}
RULE_CASES = {
    "plain": (PLAIN, "200m 460Mi", False),
    "limit": (
        make_deployment(make_container(requests=SMALL, limits={"memory": "420Mi"})),
        "200m 420Mi",
        False,
    ),
    "default-limit": (
        [*make_deployment(make_container(requests=SMALL)), make_range(default={"cpu": "150m"})],
        "150m 460Mi",
        False,
    ),
    "minimum": ([*PLAIN, make_range(min={"cpu": "300m"})], "300m 460Mi", False),
    "pod-minimum": ([*PLAIN, make_range("Pod", min={"memory": "1Gi"})], "200m 1024Mi", False),
    "ratio": ([*LIMITED, make_range(maxLimitRequestRatio={"cpu": 3})], "667m 460Mi", False),
    "newer-maximum": ([*LIMITED, make_range(max={"cpu": 1})], None, True),
    "guaranteed": (make_deployment(make_container(limits=REQUESTS)), None, True),
    "limits-only": (make_deployment(make_container(requests={}, limits=REQUESTS)), None, True),
    "oom-killed": (
        make_deployment(status={"lastState": {"terminated": {"reason": "OOMKilled"}}}),
        "200m",
        True,
    ),
    "hpa-memory": ([*PLAIN, make_hpa("memory")], "200m", True),
    "hpa-cpu": ([*PLAIN, make_hpa()], "460Mi", True),
    "hpa-value": ([*PLAIN, make_hpa("memory", "averageValue")], "200m 460Mi", False),
    "vpa": (
        [
            *PLAIN,
            make_object(
                "VerticalPodAutoscaler",
                api="autoscaling.k8s.io/v1",
                targetRef={"kind": "Deployment", "name": "web"},
            ),
        ],
        None,
        True,
    ),
    "quota-rise": (
        [
            *make_deployment(make_container(requests=SMALL), settings=RECREATE),
            make_quota({"memory": "900Mi"}),
        ],
        "200m",
        True,
    ),
    "quota-no-surge": ([*PLAIN, make_quota({"pods": 2})], None, True),
    "quota-recreate": ([*make_deployment(settings=RECREATE), make_quota({"cpu": 2})], "200m 460Mi", False),
    "quota-needs-limits": ([*PLAIN, make_quota({"limits.cpu": 99})], None, True),
    "quota-other-scope": ([*PLAIN, make_quota({"pods": 0}, scopes=["Terminating"])], "200m 460Mi", False),
    "resizing": (make_deployment(status={"allocatedResources": {"cpu": "3"}}), None, True),
}


@pytest.mark.parametrize(("items", "expected", "is_withheld"), RULE_CASES.values(), ids=RULE_CASES)
def test_a_patch_respects_the_rules_of_its_workload(load, items, expected, is_withheld):
    advice, requests = advise(load(items, make_series()))
    assert (requests.get("app"), bool(advice.withheld)) == (expected, is_withheld)


PROXY = make_container("network")
BOTH = {"app": "200m 460Mi", "network": "50m 115Mi"}
POD_CASES = {
    "two": (make_deployment(make_container(), PROXY), BOTH, 575),
    "only-proxy-requests": (make_deployment(make_container(requests={}), PROXY), BOTH, 575),
    "sidecar": (make_deployment(initContainers=[PROXY | {"restartPolicy": "Always"}]), BOTH, 575),
    "init": (make_deployment(initContainers=[PROXY]), {"app": BOTH["app"]}, 2048),
    "injected": (make_deployment(injected=[PROXY]), {"app": BOTH["app"]}, 2508),
    "overhead": (make_deployment(make_container(), PROXY, overhead={"memory": "25Mi"}), BOTH, 600),
    "pod-level": (
        make_deployment(*(make_container(name, {}) for name in BOTH), resources={"requests": REQUESTS}),
        {"pod": "250m 575Mi"},
        575,
    ),
    "paused": (make_deployment(make_container(), PROXY, settings={"paused": True}), {}, 4096),
    "no-template": (make_deployment(injected=[PROXY])[1:], {}, 4096),
}


@pytest.mark.parametrize(("items", "expected", "pod_mib"), POD_CASES.values(), ids=POD_CASES)
def test_each_container_is_sized_from_its_own_series(load, items, expected, pod_mib):
    advice, requests = advise(load(items, [*make_series(), *make_series(0.05, 100, "network")]))
    assert (requests, advice.counted.memory / MIB) == (expected, pod_mib)


def test_a_pod_total_is_not_divided_among_containers(load):
    assert advise(load(POD_CASES["two"][0], make_series(container="")))[1] == {}


def test_two_patches_do_not_take_the_same_room_of_a_quota(load):
    names = ("api", "web")
    items = [
        o
        for name in names
        for o in make_deployment(make_container(requests=SMALL), name=name, settings=RECREATE)
    ]
    cluster = load(
        [*items, make_quota({"cpu": "700m"})], [s for name in names for s in make_series(name=name)]
    )
    assert [advise(cluster, name)[0].recommended.cores for name in names] == [0.2, 0.1]


def test_a_request_that_fits_no_node_is_withheld(load):
    series = [*make_series(mib=15_000), *make_series(mib=3_000, name="api")]
    result = load([*PLAIN, *make_deployment(name="api")], series).rightsize(on=DAY)
    assert (list(result.withheld), [patch["metadata"]["name"] for patch in result.patches()]) == (
        ["web"],
        ["api"],
    )


def test_the_nodes_keep_room_for_an_autoscaler(load):
    fixed = load([*PLAIN, make_hpa(maximum=12)]).rightsize(on=DAY).fixed
    assert (len(fixed.workers), fixed.workload("web").replicas) == (6, 2)
    assert fixed.capacity(on=DAY, samples=100).headroom.maxima.n_plus_one


@pytest.mark.parametrize("suspend", [False, True])
def test_the_nodes_keep_room_for_a_cron_job_between_its_runs(load, suspend):
    job = {"spec": {"template": {"spec": {"containers": [make_container(requests={"memory": "12Gi"})]}}}}
    cluster = load([*PLAIN, make_object("CronJob", "nightly", "batch/v1", jobTemplate=job, suspend=suspend)])
    large = [worker for worker in cluster.rightsize(on=DAY).fixed.workers if worker.memory > 12 * 2**30]
    assert not large if suspend else len(large) >= 2


@pytest.mark.parametrize(("day_pods", "is_short"), [(12, False), (40, True)])
def test_an_export_at_night_counts_the_pods_of_the_day(load, day_pods, is_short):
    by_day = TIMES[TIMES % 86_400 >= 43_200]
    series = [s for n in range(day_pods) for s in make_series(0.7, pod=n, times=TIMES if n < 2 else by_day)]
    headroom = load([*PLAIN, make_hpa(maximum=day_pods)], series).capacity(on=DAY, samples=100).headroom
    assert (headroom.status == "lost") == is_short


def test_the_nodes_keep_room_for_a_single_measured_peak(load):
    series = [s for n in range(12) for s in make_series(1.0, pod=n, times=TIMES if n < 2 else TIMES[-40:-34])]
    fixed = load(PLAIN, series).rightsize(on=DAY).fixed
    assert len(fixed.workers) < 9 and survives(fixed.update("web", replicas=12, machines=[]))


@pytest.mark.parametrize(("cores", "mib", "is_withheld"), [(0, 0, True), (1.02, 1800, False)])
def test_no_rollout_for_an_empty_series_or_a_tiny_change(load, cores, mib, is_withheld):
    advice, requests = advise(load(PLAIN, make_series(cores, mib)))
    assert (requests, bool(advice.withheld)) == ({}, is_withheld)


def test_an_impossible_series_is_named_and_the_rest_is_used(load):
    inputs = load(PLAIN, make_series(cores=505)).inputs
    assert [measurement.resource for measurement in inputs.measurements] == ["memory"]
    assert "web" in inputs.notes[0]


@pytest.mark.parametrize(("idle_days", "daily_growth"), [(3, 0), (7, 0), (3, 0.2)])
def test_idle_days_do_not_change_the_trend(idle_days, daily_growth):
    rng = np.random.default_rng(0)
    for _ in range(50):
        values = np.full((15, 12), 0.02)
        values[:, 3:6] = (rng.uniform(5.9, 6, 15) + daily_growth * np.arange(-14, 1))[:, None]
        values[rng.choice(15, idle_days, replace=False)] = 0.02
        trend = fit_load_trend(TIMES, values.ravel())
        assert trend.interval(30)[1] == pytest.approx(6 + 30 * daily_growth, rel=0.1)


def test_a_rare_job_keeps_its_peak():
    values = np.where(np.isin(np.arange(180), (30, 80, 140)), 6.0, 0.02)
    trend = fit_load_trend(TIMES, values)
    assert (trend.pattern, trend.level, trend.slope) == ("irregular", 6, 0)


def test_the_only_zone_is_not_a_loss_to_survive():
    cluster = make_cloud(4).remove("node-1", "node-2").add_workload("web", memory="1GiB")
    for name in ("master-2", "master-3"):
        cluster = cluster.update(name, zone="us-east-1a")
    headroom = cluster.capacity(on=DAY, samples=100).headroom
    assert headroom.only_zone == "us-east-1a" and headroom.status != "lost"
    assert "us-east-1a" in [loss.name for loss in n_plus_one(cluster, ["zone"])]


def test_a_gpu_carries_its_share_of_the_node():
    cluster = make_lab(1).update("worker-1", extended_resources={"nvidia.com/gpu": 2}, monthly_cost=1000)
    cost = cluster.add_workload("ml", extended_resources={"nvidia.com/gpu": 1}).cost(
        by="workload", samples=100
    )
    usd = cost.to_frame()["usd_per_month"]
    assert usd["ml"] == pytest.approx(1000 * 0.95 / (2 * 0.95 + 8 * 0.031611 + 16 * 0.004237))
    assert usd.sum() == pytest.approx(cost.total_usd_per_month)


def test_the_cost_on_a_node_without_a_price_is_unknown():
    cluster = make_cloud().update("node-0", instance_type="x9.huge", cores=4, memory="16GiB")
    for name, machines in (("none", ["node-0"]), ("half", ["node-0", "node-1"]), ("all", ["node-1"])):
        cluster = cluster.add_workload(name, cores=1, replicas=len(machines), machines=machines)
    shares = {
        s["name"]: (s["usd_per_month"], s["is_at_least"])
        for s in cluster.cost(by="workload", samples=100).to_dict()["shares"]
    }
    assert (shares["none"], shares["half"], shares["all"][1]) == (
        (None, True),
        (shares["all"][0], True),
        False,
    )


@pytest.mark.parametrize(("mode", "can_scale"), [("ReadWriteOnce", False), ("ReadWriteMany", True)])
def test_a_claim_for_one_node_leaves_no_headroom(load, mode, can_scale):
    claim = make_object(
        "PersistentVolumeClaim", accessModes=[mode], resources={"requests": {"storage": "1Gi"}}
    )
    items = make_deployment(
        replicas=1, volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "web"}}]
    )
    assert bool(load([*items, claim]).headroom("web").to_frame().loc["web", "replicas"]) == can_scale


def test_a_pod_holds_its_allocation_until_a_resize_is_done(load):
    assert load(RULE_CASES["resizing"][0]).workload("web").cores == 3
