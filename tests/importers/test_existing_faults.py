"""An import keeps unready pods, newer templates and budgets that block. The eviction API confirms each verdict."""

import copy
import json
from pathlib import Path

import pytest

import meshlab
from meshlab.api.live.initial_state import without_recovered_pods
from meshlab.importers.from_snapshot import topology_of
from meshlab.importers.snapshot import Snapshot, kubernetes_record
from meshlab.model.spec import dump, parse
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import parse_scenario
from support import needs

ALWAYS = {"unhealthyPodEvictionPolicy": "AlwaysAllow"}
PHASES = {"R": "Running", "u": "Running", "p": "Pending", "s": "Succeeded"}
"""One letter for each pod: Ready, unready, Pending or Succeeded."""

# The budgets, the pods by the kind of their controller, and whether the first pod can be evicted.
LAYOUTS = {
    "spare-pod": ([{"minAvailable": 2}], {"ReplicaSet": "RRR"}, True),
    "other-crashes": ([{"minAvailable": 2}], {"ReplicaSet": "RRu"}, False),
    "other-pending": ([{"maxUnavailable": 1}], {"StatefulSet": "RRp"}, False),
    "itself-crashes": ([{"minAvailable": 2}], {"ReplicaSet": "uRR"}, True),
    "two-crash": ([{"minAvailable": 2}], {"ReplicaSet": "uuR"}, False),
    "always-allow": ([{"minAvailable": 2, **ALWAYS}], {"ReplicaSet": "uuR"}, True),
    "itself-pending": ([{"minAvailable": 2}], {"ReplicaSet": "ppR"}, True),
    "only-pod-crashes": ([{"maxUnavailable": 1}], {"ReplicaSet": "u"}, False),
    "min-percent": ([{"minAvailable": "67%"}], {"ReplicaSet": "RRR"}, False),
    "max-percent": ([{"maxUnavailable": "1%"}], {"ReplicaSet": "RRR"}, True),
    "empty-selector": ([{"minAvailable": 2, "selector": {}}], {"ReplicaSet": "RR"}, False),
    "no-selector": ([{"minAvailable": 2, "selector": None}], {"ReplicaSet": "RR"}, True),
    "shared": ([{"minAvailable": 2}], {"ReplicaSet": "R", "StatefulSet": "RR"}, True),
    "overlap": ([{"minAvailable": 1}] * 2, {"ReplicaSet": "RRR"}, False),
    "overlap-unready": ([{"minAvailable": 1, **ALWAYS}] * 2, {"ReplicaSet": "uRR"}, False),
    "no-limit": ([{}], {"ReplicaSet": "RRR"}, False),
    "no-limit-unready": ([{}], {"ReplicaSet": "uRR"}, False),
    "no-limit-always": ([ALWAYS], {"ReplicaSet": "uRR"}, True),
    "daemonset-max": ([{"maxUnavailable": 1}], {"ReplicaSet": "RR", "DaemonSet": "R"}, False),
    "daemonset-percent": ([{"minAvailable": "10%"}], {"ReplicaSet": "RR", "DaemonSet": "R"}, False),
    "daemonset-min": ([{"minAvailable": 2}], {"ReplicaSet": "RR", "DaemonSet": "R"}, True),
    "job": ([{"maxUnavailable": 1}], {"Job": "RR"}, False),
    "finished-job": ([{"maxUnavailable": 1}], {"ReplicaSet": "RR", "Job": "s"}, False),
    "bare-max": ([{"maxUnavailable": 1}], {"": "RR"}, False),
    "bare-min": ([{"minAvailable": 1}], {"": "RR"}, True),
    "bare-beside-managed": ([{"maxUnavailable": 0}], {"ReplicaSet": "RR", "": "R"}, True),
}


def build_objects(namespace, budgets, pods, create=lambda item: item, image="web:1"):
    """Return the objects of a layout. Pod number N runs on node wk-N."""
    labels = {"app": "web"}
    objects = []

    def add(kind, name, spec, status=None, **metadata):
        metadata |= {"name": name, "namespace": namespace, "labels": labels}
        objects.append(copy.deepcopy({"kind": kind, "metadata": metadata, "spec": spec, "status": status}))
        return create(objects[-1])

    spec = {"containers": [{"name": "main", "image": image, "resources": {"requests": {"memory": "2Gi"}}}]}
    number = 0
    for kind, states in pods.items():
        owners = []
        if kind:
            controller = {"template": {"metadata": {"labels": labels}, "spec": dict(spec)}}
            if kind == "Job":
                controller["template"]["spec"]["restartPolicy"] = "Never"
            else:
                controller |= {"replicas": len(states), "selector": {"matchLabels": labels}}
            uid = add(kind, kind.lower(), controller, uid=kind)["metadata"]["uid"]
            version = "batch/v1" if kind == "Job" else "apps/v1"
            owners = [
                {"apiVersion": version, "kind": kind, "name": kind.lower(), "uid": uid, "controller": True}
            ]
        for state in states:
            status = {"phase": PHASES[state], "conditions": [{"type": "Ready", "status": str(state == "R")}]}
            add("Pod", f"pod-{number}", spec | {"nodeName": f"wk-{number}"}, status, ownerReferences=owners)
            number += 1
    for number, budget in enumerate(budgets):
        add("PodDisruptionBudget", f"budget-{number}", {"selector": {"matchLabels": labels}} | budget)
    return objects


def build_nodes():
    size = {"cpu": "4", "memory": "8Gi"}
    status = {"capacity": size, "allocatable": size, "conditions": [{"type": "Ready", "status": "True"}]}
    return [
        {"apiVersion": "v1", "kind": "Node", "metadata": {"name": f"wk-{n}"}, "status": status}
        for n in range(4)
    ]


def can_drain(objects):
    records = (kubernetes_record(item["kind"], item, "cluster.json") for item in (*build_nodes(), *objects))
    topology = parse(dump(topology_of(Snapshot(records))))
    scenario = parse_scenario("horizon: 1h\nfaults: [{at: 1m, drain: wk-0, timeout: 30m}]", topology)
    return simulate(topology, scenario, replicates=1).timelines[0].nodes[0].outcome == "done"


@pytest.mark.parametrize("name", LAYOUTS)
def test_drain_follows_the_eviction_api(name):
    budgets, pods, is_evicted = LAYOUTS[name]
    assert can_drain(build_objects(name, budgets, pods)) == is_evicted


@pytest.mark.long
@pytest.mark.timeout(600)
def test_real_controllers_give_the_same_verdicts(monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "benchmarks")
    from kube_scheduler.servers import control_plane, find, wait_for

    if not all(map(find, ("etcd", "kube-apiserver", "kube-controller-manager"))):
        needs.skip("kube-controller-manager and kube-scheduler", "not found")
    verdicts = {}
    with control_plane(scheduler=False, controller_flags=["--controllers=disruption"]) as plane:
        for name, (budgets, pods, _) in LAYOUTS.items():
            plane.create({"kind": "Namespace", "metadata": {"name": name}})
            objects = build_objects(name, budgets, pods, plane.create)
            ready = "".join(pods.values()).count("R") if name != "no-selector" else 0
            for budget in objects[-len(budgets) :]:
                path = f"/apis/policy/v1/namespaces/{name}/poddisruptionbudgets/{budget['metadata']['name']}"

                def is_synced(budget=budget, path=path, ready=ready):
                    budget.update(plane.call("GET", path))
                    [condition] = budget["status"].get("conditions", [{}])
                    if condition.get("reason") == "SyncFailed":  # also until the controller's cache is filled
                        return "scale" in condition["message"]
                    return condition and budget["status"]["currentHealthy"] == ready

                wait_for(is_synced, f"the status of {path}")
            eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "pod-0"}}
            try:
                is_evicted = bool(plane.call("POST", f"namespaces/{name}/pods/pod-0/eviction", eviction))
            except RuntimeError as error:
                is_evicted = "budget" not in str(error).lower() and error
            verdicts[name] = is_evicted, can_drain(objects)
    assert verdicts == {name: (is_evicted, is_evicted) for name, (*_, is_evicted) in LAYOUTS.items()}


@pytest.mark.parametrize(("healthy", "drains"), [(3, False), (2, True)])
def test_only_a_current_status_overrides_the_model(healthy, drains):
    objects = build_objects("shop", [{"maxUnavailable": 1}], {"ReplicaSet": "RRR"})
    objects[-1]["status"] = {"observedGeneration": 1, "currentHealthy": healthy, "disruptionsAllowed": 0}
    assert can_drain(objects) == drains


def load_both_ways(objects, folder):
    """Return the cluster with its captured state, and as a saved spec."""
    document = {"apiVersion": "v1", "kind": "List", "items": [*build_nodes(), *objects]}
    (folder / "cluster.json").write_text(json.dumps(document))
    captured = meshlab.load_snapshot(folder / "cluster.json").cluster()
    captured.save(folder / "cluster.yaml")
    return captured, meshlab.load(folder / "cluster.yaml")


@pytest.mark.parametrize(
    ("image", "service"), [("zookeeper:3.9", "statefulset"), ("hashicorp/vault:1.20", "vault")]
)
def test_unready_member_does_not_count_towards_a_quorum(tmp_path, image, service):
    for cluster in load_both_ways(build_objects("shop", [], {"StatefulSet": "RRu"}, image=image), tmp_path):
        assert cluster.fail().to_frame().loc[service, ["state", "tolerates"]].tolist() == ["degraded", 0]
        assert [cluster.fail(node).states[service].serving for node in ("wk-0", "wk-2")] == [False, True]
        outage = cluster.simulate(fail="wk-0", duration="1h", replicates=1).to_frame()
        assert outage.loc[service, "downtime_p50_s"] >= 3590


@pytest.mark.parametrize(
    ("change", "serves"),
    [
        ({}, True),
        ({"resources": {"requests": {"memory": "10Gi"}}}, False),
        ({"nodeSelector": {"tier": "web"}}, False),
    ],
)
def test_replacement_is_created_from_the_template(tmp_path, change, serves):
    objects = build_objects("shop", [], {"ReplicaSet": "R"})
    objects[0]["spec"]["template"]["spec"] |= change
    for cluster in load_both_ways(objects, tmp_path):
        assert cluster.fail().states["replicaset"].serving
        assert cluster.fail("wk-0").states["replicaset"].serving == serves


@pytest.mark.parametrize("image", ["web:1", "hashicorp/vault:1.20"])
def test_pod_that_has_recovered_counts_again(tmp_path, image):
    before, after = (
        load_both_ways(build_objects("shop", [], {"StatefulSet": pods}, image=image), tmp_path)[0]
        for pods in ("RRu", "RRR")
    )
    unready = [
        without_recovered_pods(before, cluster.captured).all_workloads[0].not_ready
        for cluster in (before, after)
    ]
    assert unready == [("wk-2",), ()]
