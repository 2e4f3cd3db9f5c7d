"""Triage names the lowest failing object, quotes its own explanation, and groups the rest as consequences."""

from __future__ import annotations

import json

import pytest
from small_shop import NOW, PORT, Shop, ago, condition

from meshlab.commands.incidents.printing import format_diagnosis
from meshlab.importers.snapshot import Health, system_record
from meshlab.incident.graph.needed_logs import ContainerLog, MachineLog, list_needed_logs
from meshlab.incident.serialization import from_json
from meshlab.incident.summary.records import Summary
from meshlab.model import Topology

CART = "Pod shop/cart-5d9c7b6f48-k2m4x"
REFUSED = f"ERROR cannot load the cart: dial tcp 10.96.0.21:{PORT}: connect: connection refused"
SWAP_ERROR = (
    f'{ago(30)} E0504 11:59:30.0 7 run.go:72] "command failed" err="running with swap on is not supported"\n'
)


@pytest.fixture
def shop():
    return Shop()


def get_first(summary):
    cause = summary["ranking"]["causes"][0]
    return cause["object"], cause["fault"], cause["role"]


def get_quote(summary):
    return summary["ranking"]["causes"][0]["quote"]["text"]


def test_healthy_cluster_has_no_cause(shop, tmp_path):
    summary = shop.triage(tmp_path)
    assert (summary["ongoing"], summary["capture"]["healthy"]) == (False, True)
    assert summary["failing"] == summary["broken_references"] == summary["ranking"]["causes"] == []


def test_scheduler_message_is_a_cause(shop, tmp_path):
    shop.unschedule(
        "cart", "0/3 nodes are available: 2 Insufficient cpu. preemption: 0/3 nodes are available."
    )
    summary = shop.triage(tmp_path)
    assert get_first(summary) == (CART, "no-place", "cause")
    assert "Insufficient cpu" in get_quote(summary)
    assert summary["ranking"]["causes"][0]["consequences"] == ["Deployment shop/cart", "Service shop/cart"]


def test_error_without_a_rule_is_quoted_from_the_last_lines(shop, tmp_path):
    shop.crash("cart")
    shop.log("cart", "ERROR the cache is cold", "INFO loading", "FATAL frobnicator 7 is not ours", end_s=60)
    summary = shop.triage(tmp_path)
    assert get_first(summary) == (CART, "container-exits", "cause")
    assert "frobnicator 7" in get_quote(summary)


def test_crash_without_a_log_has_no_cause(shop, tmp_path):
    shop.crash("cart")
    assert get_first(shop.triage(tmp_path)) == (CART, "ends-again", "symptom")


def test_memory_limit(shop, tmp_path):
    shop.crash("cart", "OOMKilled", 137)
    assert get_first(shop.triage(tmp_path)) == (CART, "container-oom", "cause")


def test_liveness_probe_of_a_pod_that_is_ready_between_restarts(shop, tmp_path):
    terminated = {"reason": "Error", "exitCode": 137, "startedAt": ago(70), "finishedAt": ago(30)}
    shop.pod("cart")["status"]["containerStatuses"][0].update(
        restartCount=4, lastState={"terminated": terminated}
    )
    shop.add_event(
        "Pod", "cart", "Unhealthy", "Liveness probe failed: dial tcp 10.244.0.9:81: connection refused"
    )
    summary = shop.triage(tmp_path)
    assert get_first(summary) == (CART, "liveness-fails", "intermediate")
    assert summary["ongoing"] is True


@pytest.mark.parametrize(
    ("ran_s", "exited_s", "node_ready_s"), [(9000, 30, 86_400), (40, 900, 86_400), (40, 30, 120)]
)
def test_old_restarts_and_those_of_a_boot_are_no_crash_loop(shop, tmp_path, ran_s, exited_s, node_ready_s):
    terminated = {
        "reason": "Error",
        "exitCode": 1,
        "startedAt": ago(exited_s + ran_s),
        "finishedAt": ago(exited_s),
    }
    shop.pod("cart")["status"]["containerStatuses"][0].update(
        restartCount=4, lastState={"terminated": terminated}
    )
    shop.objects["Node", "worker-2"]["status"]["conditions"] = [
        condition("Ready", True, since_s=node_ready_s)
    ]
    assert shop.triage(tmp_path)["failing"] == []


@pytest.mark.parametrize(
    ("reason", "message", "fault"),
    [
        ("CreateContainerConfigError", "couldn't find key token in Secret shop/api", "missing-reference"),
        ("CreateContainerConfigError", 'configmap "settings" not found', "missing-reference"),
        ("RunContainerError", "container init was OOM-killed (memory limit too low?)", "container-oom"),
        ("ImagePullBackOff", 'Back-off pulling image "cart:9"', "image"),
    ],
)
def test_waiting_container(shop, tmp_path, reason, message, fault):
    shop.make_unready("cart", "Pending", state={"waiting": {"reason": reason, "message": message}})
    summary = shop.triage(tmp_path)
    assert get_first(summary)[:2] == (CART, fault)
    assert message in get_quote(summary)


@pytest.mark.parametrize(
    ("message", "fault"),
    [
        ('error looking up service account shop/cart: serviceaccount "cart" not found', "missing-reference"),
        ("exceeded quota: team, requested: pods=1, used: pods=2, limited: pods=2", "quota-exceeded"),
        ("the policy of the house denies it", "pods-rejected"),
    ],
)
def test_rejected_pods_outrank_old_events_of_healthy_objects(shop, tmp_path, message, fault):
    shop.remove_pod("cart")
    shop.add_event("ReplicaSet", "cart-5d9c7b6f48", "FailedCreate", f'pods "cart-" is forbidden: {message}')
    shop.add_event("Pod", "web", "FailedCreatePodSandBox", "failed to setup network for sandbox", age_s=200)
    summary = shop.triage(tmp_path)
    assert get_first(summary) == ("Deployment shop/cart", fault, "cause")
    assert [cause["fault"] for cause in summary["ranking"]["causes"]] == [fault]


def test_claim_is_below_its_pod(shop, tmp_path):
    shop.unschedule("cart", "0/3 nodes are available: pod has unbound immediate PersistentVolumeClaims.")
    shop.pod("cart")["spec"]["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    shop.add("PersistentVolumeClaim", "data", status={"phase": "Pending"})
    shop.add("PersistentVolumeClaim", "unused", status={"phase": "Pending"})
    shop.add_event("PersistentVolumeClaim", "data", "ProvisioningFailed", 'storageclass "fats" not found')
    summary = shop.triage(tmp_path)
    assert get_first(summary) == ("PersistentVolumeClaim shop/data", "claim-unbound", "cause")
    assert len(summary["ranking"]["causes"]) == 1


def test_pod_that_no_scheduler_has_seen(shop, tmp_path):
    shop.unschedule("cart")
    (cause,) = shop.triage(tmp_path)["ranking"]["causes"]
    assert (cause["fault"], cause["components"]) == ("scheduler-down", ["cp-1"])
    assert CART in cause["consequences"]


def test_node_explains_its_pods_and_their_services(shop, tmp_path):
    shop.fail_node("worker-2")
    summary = shop.triage(tmp_path)
    assert get_first(summary) == ("Node worker-2", "node-unreachable", "intermediate")
    assert [failure["object"] for failure in summary["failing"] if not failure["caused_by"]] == [
        "Node worker-2"
    ]
    assert {CART, "Service shop/stock"} <= set(summary["ranking"]["causes"][0]["consequences"])


def test_talos_service_is_below_the_kubelet_and_the_node(shop, tmp_path):
    shop.fail_node("worker-2")
    shop.add_service("worker-2", "kubelet", "down", "Waiting", 'Waiting for service "cri" to be "up"')
    shop.add_service("worker-2", "cri", "down", "Failed", "cannot parse the configuration")
    summary = shop.triage(tmp_path)
    assert get_first(summary)[:2] == ("Talos service cri on worker-2", "service-fails")
    assert "Node worker-2" in summary["ranking"]["causes"][0]["consequences"]


def test_cni_agent_is_below_its_node(shop, tmp_path):
    shop.add_application("cilium", "worker-2")
    shop.crash("cilium")
    shop.log("cilium", "FATAL the BPF file system is not mounted", end_s=60)
    shop.fail_node("worker-2", False, "NetworkPluginNotReady: cni plugin not initialized")
    summary = shop.triage(tmp_path)
    assert get_first(summary) == ("Pod shop/cilium-5d9c7b6f48-k2m4x", "container-exits", "cause")


def test_client_that_exits_follows_from_its_server(shop, tmp_path):
    shop.crash("web")
    shop.log("web", REFUSED.replace("ERROR", "FATAL"), end_s=60)
    shop.crash("cart", "OOMKilled", 137)
    (cause,) = shop.triage(tmp_path)["ranking"]["causes"]
    assert cause["object"] == CART
    assert "Deployment shop/web" in cause["consequences"]


def test_independent_failures_are_separate_causes_with_the_lowest_first(shop, tmp_path):
    shop.crash("web", "OOMKilled", 137)
    shop.fail_node("worker-2")
    causes = shop.triage(tmp_path)["ranking"]["causes"]
    assert [cause["fault"] for cause in causes] == ["node-unreachable", "container-oom"]


def test_workloads_with_one_explanation_share_a_cause(shop, tmp_path):
    for name in ("cart", "stock"):
        shop.unschedule(name, "0/3 nodes are available: 3 Insufficient memory.")
    (cause,) = shop.triage(tmp_path)["ranking"]["causes"]
    assert len(cause["objects"]) == 2


def break_selector(shop):
    shop.objects["Service", "cart"]["spec"]["selector"] = {"app": "trolley"}


def break_target_port(shop):
    shop.objects["Service", "cart"]["spec"]["ports"][0]["targetPort"] = 9090


def break_port_name(shop):
    shop.objects["Service", "cart"]["spec"]["ports"][0]["targetPort"] = "grpc"


def break_protocol(shop):
    shop.objects["Service", "cart"]["spec"]["ports"][0]["protocol"] = "UDP"


def delete_service(shop):
    del shop.objects["Service", "cart"]


def scale_to_zero(shop):
    shop.remove_pod("cart")
    shop.objects["Deployment", "cart"]["spec"]["replicas"] = 0


def call_wrong_port(shop):
    shop.add_application("web", "worker-1", env={"CART_ADDR": "cart:8081"})


@pytest.mark.parametrize(
    ("damage", "name", "fault"),
    [
        (break_selector, "Service shop/cart", "no-endpoints"),
        (break_target_port, "Service shop/cart", "service-port"),
        (break_port_name, "Service shop/cart", "service-port"),
        (break_protocol, "Service shop/cart", "service-port"),
        (delete_service, "Service shop/cart", "missing-service"),
        (scale_to_zero, "Deployment shop/cart", "zero-replicas"),
        (call_wrong_port, "Deployment shop/web", "wrong-address"),
    ],
)
def test_broken_reference(shop, tmp_path, damage, name, fault):
    damage(shop)
    summary = shop.triage(tmp_path)
    assert get_first(summary) == (name, fault, "cause")
    assert (summary["ongoing"], summary["capture"]["healthy"]) == (True, False)


def test_failing_client_raises_the_confidence(shop, tmp_path):
    break_selector(shop)
    before = shop.triage(tmp_path / "before")["ranking"]["causes"][0]["confidence"]
    shop.log("web", *[REFUSED] * 10)
    after = shop.triage(tmp_path / "after")["ranking"]["causes"][0]["confidence"]
    assert (before, after) == ("medium", "high")


def test_references_that_healthy_clusters_have_raise_no_alarm(shop, tmp_path):
    ports = [{"port": 9100, "targetPort": 9100}]
    shop.add(
        "Service", "scrape", spec={"selector": {"k8s-app": "proxy"}, "clusterIP": "None", "ports": ports}
    )
    shop.add(
        "Service", "standby", spec={"selector": {"app": "cart", "role": "standby"}, "clusterIP": "10.96.1.1"}
    )
    shop.add(
        "Service", "metrics", spec={"selector": {"app": "cart"}, "clusterIP": "10.96.1.2", "ports": ports}
    )
    shop.add("Deployment", "retired", spec={"replicas": 0}, status={"observedGeneration": 2})
    shop.add_application("stock", "worker-2", env={"TRACING_ADDR": "collector:4317"})
    summary = shop.triage(tmp_path)
    assert (summary["ongoing"], summary["failing"]) == (False, [])
    assert [reference["name"] for reference in summary["broken_references"]] == [
        "scrape",
        "standby",
        "metrics",
    ]


def test_replica_without_a_log_joins_the_explained_one(shop, tmp_path):
    shop.crash("cart")
    shop.log("cart", "FATAL frobnicator 7 is not ours", end_s=60)
    pod = shop.pod("cart")
    owner = ("ReplicaSet", "cart-5d9c7b6f48")
    shop.add("Pod", "cart-5d9c7b6f48-b7b7b", owner=owner, spec=pod["spec"], status=pod["status"])
    summary = shop.triage(tmp_path)
    assert [cause["fault"] for cause in summary["ranking"]["causes"]] == ["container-exits"]
    assert "frobnicator 7" in get_quote(summary)


def test_fault_of_one_failing_pod_does_not_explain_another_object(shop, tmp_path):
    shop.add_service("worker-2", "etcd", "down", "Unhealthy", "etcdserver: leader changed")
    shop.crash("cart")
    shop.log("cart", "Error: unknown flag: --frobnicate", end_s=60)
    causes = shop.triage(tmp_path)["ranking"]["causes"]
    assert [(cause["object"], cause["fault"]) for cause in causes] == [
        ("Talos service etcd on worker-2", "service-fails"),
        (CART, "invalid-flag"),
    ]


def test_pod_that_a_log_explains_precedes_one_without_an_explanation(shop, tmp_path):
    shop.make_unready("cart")
    shop.make_unready("stock")
    shop.log(
        "stock",
        *["WARN write /data/1.log: no space left on device"] * 3,
        *["INFO serving"] * 60,
        interval_s=0,
    )
    assert get_first(shop.triage(tmp_path))[1] == "full-disk"


def test_node_condition_without_a_rule_is_quoted(shop, tmp_path):
    shop.fail_node("worker-2", False, "the frobnicator is cold")
    summary = shop.triage(tmp_path)
    assert get_first(summary)[:2] == ("Node worker-2", "node-not-ready")
    assert "frobnicator" in get_quote(summary)


def test_retired_applications_are_only_listed(shop, tmp_path):
    shop.remove_pod("stock")
    shop.objects["Deployment", "stock"]["spec"]["replicas"] = 0
    shop.add("Service", "legacy", spec={"selector": {"app": "legacy"}, "clusterIP": "10.96.1.1"})
    shop.add_application("cart", "worker-2", env={"PUBLIC_URL": "http://cart:3000"})
    for key in (("Deployment", "stock"), ("Service", "legacy")):
        shop.objects[key]["metadata"]["creationTimestamp"] = ago(30 * 86_400)
    summary = shop.triage(tmp_path / "settled")
    assert (summary["ongoing"], summary["failing"]) == (False, [])
    assert {reference["name"] for reference in summary["broken_references"]} == {"stock", "legacy", "cart"}
    shop.add_event("Deployment", "stock", "ScalingReplicaSet", "Scaled down to 0", event_type="Normal")
    assert get_first(shop.triage(tmp_path / "recent"))[1] == "zero-replicas"


def test_events_of_deleted_pods_are_resolved(shop, tmp_path):
    shop.add_event("Pod", "gone", "BackOff", "Back-off restarting failed container")
    summary = shop.triage(tmp_path)
    assert summary["ongoing"] is False


def test_ready_static_pod_follows_from_its_node(shop, tmp_path):
    shop.fail_node("cp-1", False, "container runtime network not ready: cni plugin not initialized")
    pod = {key: shop.pod("cart")[key] for key in ("spec", "status")}
    pod["spec"] = {**pod["spec"], "nodeName": "cp-1"}
    shop.add("Pod", "etcd-cp-1", "kube-system", owner=("Node", "cp-1"), **pod)
    assert get_first(shop.triage(tmp_path))[:2] == ("Node cp-1", "network-plugin")


def test_fault_that_came_and_went_after_the_failure_does_not_explain_it(shop, tmp_path):
    shop.fail_node("cp-1")
    shop.objects["Node", "cp-1"]["status"]["conditions"][0]["lastTransitionTime"] = ago(9000)
    lines = [(3000, "warn", "slow fdatasync"), (1, "info", "finished scheduled compaction")]
    shop.logs["etcd-cp-1.log"] = "".join(
        json.dumps({"level": level, "ts": ago(age_s), "msg": message, "took": "2.5s"}) + "\n"
        for age_s, level, message in lines
    )
    assert get_first(shop.triage(tmp_path))[1] == "node-unreachable"


@pytest.mark.parametrize(
    ("failing_s", "first"), [(5, "Node worker-2"), (600, "Talos service kubelet on cp-1")]
)
def test_health_check_that_just_failed_ranks_last(shop, tmp_path, failing_s, first):
    shop.fail_node("worker-2")
    health = Health("down", "Unhealthy", "context deadline exceeded", NOW.timestamp() - failing_s)
    shop.system_records.append(
        system_record("TalosService", "kubelet", health, "Talos", node="cp-1", phase="Running")
    )
    assert get_first(shop.triage(tmp_path))[0] == first


def test_client_that_cannot_reach_a_healthy_service(shop, tmp_path):
    shop.log(
        "web",
        *["ERROR dial tcp: lookup example.org on 10.96.0.10:53: i/o timeout"] * 9,
        end_s=55,
        interval_s=1,
    )
    shop.log("web", *[REFUSED] * 10)
    summary = shop.triage(tmp_path)
    assert get_first(summary) == ("Deployment shop/web", "service-unreachable", "intermediate")
    assert summary["failing"][0]["node"] == "worker-1"


def test_connection_errors_that_ended_are_no_failure(shop, tmp_path):
    shop.log("web", *[REFUSED] * 10, *["INFO served"] * 20)
    assert shop.triage(tmp_path)["failing"] == []


def test_passing_check_refutes_a_fault_while_something_else_fails(shop, tmp_path):
    shop.fail_node("worker-2")
    shop.add_service("cp-1", "etcd")
    line = '{"level":"fatal","ts":"%s","caller":"etcdmain/etcd.go:204","msg":"walpb: crc mismatch"}\n'
    shop.logs["cp-1/service-logs/etcd.log"] = line % ago(280)
    summary = shop.triage(tmp_path)
    assert get_first(summary)[0] == "Node worker-2"
    assert all(cause["confidence"] == "low" for cause in summary["ranking"]["causes"][1:])
    assert not any(advice["destructive"] for advice in summary["ranking"]["advice"])


def test_fault_in_the_log_of_the_failing_node_explains_it(shop, tmp_path):
    shop.fail_node("worker-2")
    shop.logs["worker-2/service-logs/kubelet.log"] = SWAP_ERROR
    assert get_first(shop.triage(tmp_path)) == ("Node worker-2", "kubelet-config", "cause")


def test_same_fault_on_another_node_does_not_explain_it(shop, tmp_path):
    shop.fail_node("worker-2")
    shop.logs["worker-1/service-logs/kubelet.log"] = SWAP_ERROR
    assert get_first(shop.triage(tmp_path))[:2] == ("Node worker-2", "node-unreachable")


@pytest.mark.parametrize("has_successor", [False, True])
def test_exited_container_fails_unless_another_runs(tmp_path, has_successor):
    shop = Shop()
    shop.objects.clear()
    shop.add_service("cp-1", "etcd")
    folder = "cp-1/kubernetes-logs/kube-system"
    shop.logs[f"{folder}/kube-apiserver-exited.log"] = (
        f"{ago(280)} stderr F Error: the audit policy has no rules\n"
    )
    if has_successor:
        shop.logs[f"{folder}/kube-apiserver.log"] = (
            f"{ago(200)} stderr F I0504 11:56:40.0 1 server.go:1] Serving\n"
        )
    summary = shop.triage(tmp_path)
    assert [failure["fault"] for failure in summary["failing"]] == (
        [] if has_successor else ["api-server-exits"]
    )


def test_needed_logs_are_those_of_root_causes_and_of_ready_workloads(shop):
    logs = list_needed_logs(shop.to_snapshot(), Topology("shop", ()), about="shop/stock")
    assert [log.pod.partition("-")[0] for log in logs] == ["stock", "web", "cart"]
    shop.crash("web")
    shop.fail_node("worker-2")
    assert set(list_needed_logs(shop.to_snapshot(), Topology("shop", ()))) == {
        MachineLog("worker-2", "kubelet"),
        MachineLog("worker-2", "kernel"),
        ContainerLog("shop", "web-5d9c7b6f48-k2m4x", "app"),
        ContainerLog("shop", "web-5d9c7b6f48-k2m4x", "app", previous=True),
    }


def test_overview_fits_one_screen_however_much_fails(shop, tmp_path):
    for number in range(30):
        name = f"application-with-a-long-name-{number}"
        shop.add_application(name, "worker-1")
        shop.crash(name)
        word = "".join(chr(ord("g") + int(digit)) for digit in str(number))
        shop.log(
            name, *(f"FATAL {word} {level} {'unbroken' * 40} {'word ' * 200}" for level in "xyz"), end_s=60
        )
    summary = shop.triage(tmp_path)
    lines = format_diagnosis(from_json(Summary, summary)).splitlines()
    assert len(summary["failing"]) == 90
    command = summary["ranking"]["advice"][0]["commands"][0]
    assert command in map(str.strip, lines), "a command is never wrapped, so that it can be copied"
    assert len(lines) <= 30 and max(len(line) for line in lines if line.strip() != command) <= 120
