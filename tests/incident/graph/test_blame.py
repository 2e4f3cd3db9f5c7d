"""A dependency outranks its clients, current state refutes old events, and a line explains only its writer."""

from __future__ import annotations

import json

import pytest
from small_shop import Shop, ago, condition

from meshlab.commands.incidents.printing import format_diagnosis
from meshlab.importers.snapshot import Health, system_record
from meshlab.incident.pipeline import analyse_files
from meshlab.incident.serialization import from_json
from meshlab.incident.summary.records import Summary
from meshlab.model import InputError

CART = "Pod shop/cart-5d9c7b6f48-k2m4x"
WEB = "Pod shop/web-5d9c7b6f48-k2m4x"


@pytest.fixture
def shop():
    return Shop()


def list_causes(summary, *keys):
    return [
        tuple(cause.get(key) for key in keys or ("object", "fault")) for cause in summary["ranking"]["causes"]
    ]


def crash(shop, name, message):
    shop.crash(name)
    shop.log(name, message, end_s=60)


def scale_to_zero(shop, name):
    shop.remove_pod(name)
    shop.objects["Deployment", name]["spec"]["replicas"] = 0


def triage_files(tmp_path, files):
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    return analyse_files([tmp_path / name for name in files], tmp_path / "incident").to_dict()


@pytest.mark.parametrize(
    "error",
    [
        'error: connection to server at "stock" (10.96.0.22), port 8080 failed: Connection refused',
        "FATAL Can't connect to MySQL server on 'stock' (111)",
        "redis.exceptions.ConnectionError: Error 111 connecting to stock:8080.",
        "FATAL no luck with stock.shop.svc.cluster.local",
        "FATAL 10.96.0.22 went away",
    ],
)
def test_error_names_a_service_in_any_wording(shop, tmp_path, error):
    scale_to_zero(shop, "stock")
    crash(shop, "web", error)
    summary = shop.triage(tmp_path)
    assert list_causes(summary)[0] == ("Deployment shop/stock", "zero-replicas")
    assert WEB in summary["ranking"]["causes"][0]["consequences"]


def test_word_that_is_also_a_service_name_is_no_dependency(shop, tmp_path):
    shop.crash("stock")
    crash(shop, "web", 'FATAL relation "stock" does not exist')
    assert list_causes(shop.triage(tmp_path), "object", "confidence")[0] == (WEB, "high")


def test_client_with_its_own_error_ranks_after_its_unexplained_server(shop, tmp_path):
    shop.crash("cart")
    crash(shop, "web", "FATAL frobnicator 7 is not ours")
    assert list_causes(shop.triage(tmp_path), "object", "confidence") == [(CART, "low"), (WEB, "medium")]


def test_dependency_behind_a_ready_server(shop, tmp_path):
    shop.add_application("cart", "worker-2", env={"STOCK_ADDR": "stock:8080"})
    scale_to_zero(shop, "stock")
    crash(shop, "web", "FATAL GET http://cart:8080/api: status 500")
    assert list_causes(shop.triage(tmp_path)) == [("Deployment shop/stock", "zero-replicas")]


def test_failed_lookup_follows_from_cluster_dns(shop, tmp_path):
    shop.add_application("kube-dns", "cp-1", namespace="kube-system")
    shop.crash("kube-dns")
    crash(shop, "stock", "Error: getaddrinfo EAI_AGAIN example.org")
    assert list_causes(shop.triage(tmp_path))[0][0] == "Pod kube-system/kube-dns-5d9c7b6f48-k2m4x"


@pytest.mark.parametrize(
    ("address", "server"),
    [("cart:8080", "Service shop/cart"), ("db.example.org:5432", "address db.example.org:5432")],
)
def test_several_clients_point_to_their_shared_address(shop, tmp_path, address, server):
    crash(shop, "web", f"FATAL dial tcp {address}: connection refused")
    assert list_causes(shop.triage(tmp_path / "one"), "object", "confidence")[0] == (WEB, "medium")
    crash(shop, "stock", f"FATAL connection to {address} was closed")
    assert list_causes(shop.triage(tmp_path / "two"))[0] == (server, "dependency-fails")


@pytest.mark.parametrize(("stall_s", "is_blamed"), [(205, True), (5000, False)])
def test_lost_lease_follows_from_a_simultaneous_etcd_stall(shop, tmp_path, stall_s, is_blamed):
    shop.add_service("cp-1", "etcd")
    shop.crash("stock")
    shop.log("stock", 'stderr F E0504 11:56:40.000000 1 main.go:9] "leaderelection lost"', end_s=200)
    shop.logs["cp-1/service-logs/etcd.log"] = "".join(
        json.dumps({"level": level, "ts": ago(age_s), "msg": message, "took": "18s"}) + "\n"
        for age_s, level, message in [(stall_s, "warn", "slow fdatasync"), (1, "info", "compacted")]
    )
    fault, confidence = list_causes(shop.triage(tmp_path), "fault", "confidence")[0]
    assert (fault == "slow-disk") == is_blamed
    assert is_blamed or confidence != "high"


def test_pod_that_has_outlasted_its_crashes_is_healthy(shop, tmp_path):
    status = shop.pod("web")["status"]
    status["conditions"] = [condition("Ready", True, since_s=30)]
    status["containerStatuses"][0].update(
        restartCount=4,
        state={"running": {"startedAt": ago(35)}},
        lastState={
            "terminated": {"reason": "Error", "exitCode": 1, "startedAt": ago(81), "finishedAt": ago(80)}
        },
    )
    for name in ("web", "gone"):
        shop.add_event("Pod", name, "BackOff", "Back-off restarting failed container", age_s=40)
    assert shop.triage(tmp_path)["ongoing"] is False


def test_repaired_fault_does_not_explain_a_later_node_failure(shop, tmp_path):
    shop.add_event("Pod", "cart", "NetworkNotReady", "cni plugin not initialized", age_s=270)
    shop.add_event("Node", "worker-2", "NodeReady", "Node is Ready", age_s=260, count=1, event_type="Normal")
    shop.fail_node("worker-2")
    assert list_causes(shop.triage(tmp_path)) == [("Node worker-2", "node-unreachable")]


def test_new_service_that_nobody_uses_is_a_note(shop, tmp_path):
    shop.add("Service", "trial", spec={"selector": {"app": "trial"}, "clusterIP": "10.96.1.1"})
    summary = shop.triage(tmp_path)
    assert (summary["ongoing"], [one["name"] for one in summary["broken_references"]]) == (False, ["trial"])


@pytest.mark.parametrize(
    ("runs", "is_scheduled", "fails"),
    [
        ({60: "Failed"}, False, True),
        ({200_000: "Failed"}, False, False),
        ({200_000: "Failed", 300_000: "Complete"}, True, True),
        ({60: "Complete", 120: "Failed"}, True, False),
    ],
)
def test_failed_job_counts_if_it_is_recent_or_the_latest_run(shop, tmp_path, runs, is_scheduled, fails):
    shop.add("CronJob", "backup")
    for age_s, result in runs.items():
        owner = ("CronJob", "backup") if is_scheduled else None
        shop.add(
            "Job", f"run-{age_s}", owner=owner, status={"conditions": [condition(result, True, "", age_s)]}
        )
    summary = shop.triage(tmp_path)
    assert (summary["ongoing"], [one["fault"] for one in summary["failing"]]) == (
        fails,
        ["job-failed"] * fails,
    )


@pytest.mark.parametrize(("ages_s", "fails"), [((20, 50), True), ((20,), False), ((2000, 2030), False)])
def test_evictions_count_while_they_repeat(shop, tmp_path, ages_s, fails):
    for age_s in ages_s:
        status = {
            "phase": "Failed",
            "reason": "Evicted",
            "conditions": [condition("Ready", False, "", age_s)],
        }
        shop.add(
            "Pod", f"cart-5d9c7b6f48-b{age_s:04}", owner=("ReplicaSet", "cart-5d9c7b6f48"), status=status
        )
    assert [one["fault"] for one in shop.triage(tmp_path)["failing"]] == ["evicted-repeatedly"] * fails


def test_init_container_between_restarts_is_not_starting(shop, tmp_path):
    shop.make_unready("cart", "Pending", state={"waiting": {"reason": "PodInitializing"}})
    shop.pod("cart")["status"].update(
        conditions=[condition("Ready", False, since_s=20)],
        initContainerStatuses=[{"name": "init", "restartCount": 2, "state": {"terminated": {"exitCode": 1}}}],
    )
    assert list_causes(shop.triage(tmp_path))[0] == (CART, "ends-again")


@pytest.mark.parametrize("is_ready", [False, True])
def test_sealed_pod(shop, tmp_path, is_ready):
    shop.pod("cart")["metadata"]["labels"]["vault-sealed"] = "true"
    if not is_ready:
        shop.make_unready("cart")
    assert list_causes(shop.triage(tmp_path)) == [(CART, "sealed")]


@pytest.mark.parametrize(
    ("result", "word"),
    [("statuscode: 404", "path"), ("connection refused", "port"), ("deadline exceeded", "CPU")],
)
def test_advice_fits_the_result_of_the_probe(shop, tmp_path, result, word):
    shop.make_unready("cart")
    shop.add_event("Pod", "cart", "Unhealthy", f"Readiness probe failed: {result}")
    assert word in shop.triage(tmp_path)["ranking"]["advice"][0]["do"]


@pytest.mark.parametrize(
    ("image", "program"), [("Talos (v1.12.6)", "talosctl"), ("Debian GNU/Linux 12", "ssh")]
)
def test_commands_fit_the_operating_system(shop, tmp_path, image, program):
    shop.fail_node("worker-2")
    shop.objects["Node", "worker-2"]["status"]["nodeInfo"] = {"osImage": image}
    commands = shop.triage(tmp_path)["ranking"]["advice"][0]["commands"]
    assert {command.split()[0] for command in commands} == {program}


def test_log_of_an_unlisted_pod_explains_no_other(shop, tmp_path):
    shop.crash("cart")
    shop.logs["cart-worker-6f7b8c9d54-c5d7f.log"] = (
        f"{ago(30)} FATAL write /data/1: no space left on device\n"
    )
    assert list_causes(shop.triage(tmp_path))[0] == (CART, "ends-again")


@pytest.mark.parametrize("prefix", [None, "", "stderr F "])
@pytest.mark.parametrize(
    "trace",
    [
        [
            "panic: the decisive words",
            "",
            "goroutine 1 [running]:",
            *["main.f()", "\t/src/a.go:8 +0x25"] * 50,
        ],
        [
            "Traceback (most recent call last):",
            '  File "a.py", line 1',
            "    f()",
            "KeyError: the decisive words",
        ],
        [
            "2026-05-04 11:59:00.000 ERROR 1 --- [main] Application run failed",
            "org.example.BeanException: cannot create a bean",
            "Caused by: org.example.WrapperException: failed",
            "\tat org.example.A.run(A.java:1)",
            "Caused by: java.io.IOException: the decisive words",
            "\t... 12 more",
        ],
        [f"FATAL {'context ' * 60}failed: the decisive words {'key=value ' * 60}"],
    ],
)
def test_last_fatal_line_is_on_the_screen(shop, tmp_path, trace, prefix):
    lines = ['2026/05/04 11:58:00 level=info msg="starting"', *trace]
    if prefix is not None:
        shop.crash("cart")
        shop.log("cart", *(prefix + line for line in lines), end_s=60, interval_s=0)
        summary = shop.triage(tmp_path)
    else:
        summary = triage_files(tmp_path, {"app.log": "\n".join(lines) + "\n"})
    first_quote = format_diagnosis(from_json(Summary, summary)).split("  | ")[1]
    assert "the decisive words" in " ".join(first_quote.split())


def test_table_without_namespaces_invents_no_pods(tmp_path):
    header = "NAME    READY   STATUS    RESTARTS   AGE\n"
    db, web, new = (f"{name:8}1/1     Running   0          9d\n" for name in ("db-0", "web-0", "new-0"))
    everywhere = f"NAMESPACE   {header}shop        {db}shop        {web}test        {db}"
    summary = triage_files(
        tmp_path, {"a.txt": everywhere, "b.txt": header + db + web + new, "c.txt": header + db}
    )
    pods = sorted(f"{check['namespace']}/{check['name']}" for check in summary["capture"]["checks"])
    assert pods == ["shop/db-0", "shop/new-0", "shop/web-0", "test/db-0"]


@pytest.mark.parametrize(
    ("about", "names"),
    [
        ("shop", ["cart", "stock"]),
        ("shop/web", ["cart"]),
        ("svc/stock", ["stock"]),
        ("shop/deployment/cart", ["cart"]),
        ("blog", []),
    ],
)
def test_about_keeps_the_causes_that_affect_its_subject(shop, tmp_path, about, names):
    shop.add_application("posts", "worker-2", namespace="blog")
    shop.crash("cart", "OOMKilled", 137)
    crash(shop, "stock", "FATAL frobnicator 7 is not ours")
    summary = analyse_files([shop.save(tmp_path / "evidence")], tmp_path / "incident", about=about).to_dict()
    assert list_causes(summary, "object") == [(f"Pod shop/{name}-5d9c7b6f48-k2m4x",) for name in names]
    assert summary["ongoing"] is bool(names)


def test_unknown_subject_is_refused_with_a_suggestion(shop, tmp_path):
    with pytest.raises(InputError, match="shop/cart"):
        analyse_files([shop.save(tmp_path / "evidence")], tmp_path / "incident", about="shop/carts")


def test_unready_api_server_that_serves_ranks_after_a_lost_node(shop, tmp_path):
    health = Health("down", "/readyz fails: etcd")
    shop.system_records.append(system_record("ApiServer", "kube-apiserver", health, "Kubernetes"))
    shop.fail_node("worker-2")
    assert list_causes(shop.triage(tmp_path), "fault") == [("node-unreachable",), ("unhealthy",)]
