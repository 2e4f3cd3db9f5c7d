"""Outages in which every pod is Ready: web calls cart, and cart calls stock through a ConfigMap."""

import pytest
from small_shop import Shop, ago

import meshlab

pytestmark = pytest.mark.long
NGINX = '10.244.1.1 - - [04/May/2026:11:59:00 +0000] "GET /cart HTTP/1.1" {} 157 "-" "curl/8.5"'
HAPROXY = '10.244.1.1:4100 [04/May/2026:11:59:00.120] in out/a 0/0/1/2/3 {} 217 - - ---- 1/1/0/0/0 0/0 "GET / HTTP/1.1"'
JSON = '{{"level":"info","msg":"handled request","method":"GET","uri":"/cart","status":{}}}'


@pytest.fixture
def shop():
    shop = Shop()
    shop.add("ConfigMap", "settings", data={"STORE_HOST": "stock", "MODE": "fast"})
    shop.pod("cart")["spec"]["containers"][0]["envFrom"] = [{"configMapRef": {"name": "settings"}}]
    return shop


def triage(shop, folder):
    """Triage with the timestamps that a kubelet writes."""
    shop.logs = {name: text.replace("Z ", ".000000000Z ") for name, text in shop.logs.items()}
    return shop.triage(folder)


def get_cause(shop, folder):
    return triage(shop, folder)["ranking"]["causes"][0]


def restart(shop, name, age_s):
    shop.pod(name)["metadata"]["creationTimestamp"] = ago(age_s)
    shop.pod(name)["status"]["containerStatuses"][0]["state"]["running"]["startedAt"] = ago(age_s)


@pytest.mark.parametrize(
    ("line", "statuses", "ongoing"),
    [
        (NGINX, [200] * 9 + [504] * 9, True),
        (HAPROXY, [200, 503] * 9, True),
        (JSON, [200] * 9 + [403] * 9, True),
        (NGINX, [504] * 9 + [200] * 9, False),
        (NGINX, [200, 404] * 9, False),
    ],
    ids=["nginx", "haproxy", "denied", "recovered", "usual-404"],
)
def test_failed_requests_are_an_outage(shop, line, statuses, ongoing, tmp_path):
    shop.log("web", *map(line.format, statuses))
    assert triage(shop, tmp_path)["ongoing"] is ongoing


@pytest.mark.parametrize(("restarted", "blamed"), [("stock", "stock"), ("cart", "cart")])
def test_errors_lead_to_the_last_server_unless_a_new_client_provoked_them(shop, restarted, blamed, tmp_path):
    shop.log("web", *[NGINX.format(500)] * 9)
    shop.log("cart", *["ERROR cannot store the order"] * 9)
    shop.log("stock", *['2026-05-04 11:59:00.120 UTC [77] ERROR:  relation "orders" does not exist'] * 9)
    restart(shop, restarted, 50)
    cause = get_cause(shop, tmp_path)
    assert cause["object"].startswith(f"Pod shop/{blamed}")
    assert (cause["confidence"], len(cause["consequences"])) == ("medium", 2)


def test_client_library_leads_to_a_server_that_logs_no_error(shop, tmp_path):
    shop.objects["Service", "stock"]["spec"]["ports"][0]["port"] = 6379
    shop.log("stock", "* REPLICAOF 10.0.0.9:6379 enabled", end_s=44)
    shop.log("cart", *["redis.exceptions.ReadOnlyError: You can't write against a read only replica."] * 9)
    cause = get_cause(shop, tmp_path)
    assert cause["object"] == "Service shop/stock" and "REPLICAOF" in cause["for"][1]["text"]


@pytest.mark.parametrize(("count", "blamed"), [(3, "stock"), (60, "web")], ids=["new", "usual"])
def test_rare_complaint_of_a_server_counts_if_it_began_with_the_outage(shop, count, blamed, tmp_path):
    shop.log("web", *["ERROR the order was not stored"] * 9)
    shop.log("stock", *["LOG: process 51 still waiting for ShareLock"] * count, interval_s=15)
    assert get_cause(shop, tmp_path)["object"].startswith(f"Pod shop/{blamed}")


def test_fatal_error_counts_although_it_is_relayed_as_a_notice(shop, tmp_path):
    shop.log("cart", *["NOTICE: PHP message: PHP Fatal error:  Uncaught TypeError: no total"] * 9)
    assert get_cause(shop, tmp_path)["fault"] == "errors-repeat"


def test_client_that_was_deployed_with_its_server_did_not_provoke_it(shop, tmp_path):
    for name, age_s in (("cart", 60), ("stock", 66)):
        shop.log(name, *["ERROR cannot write the order"] * 9)
        restart(shop, name, age_s)
    assert get_cause(shop, tmp_path)["object"].startswith("Pod shop/stock")


def test_service_that_selects_another_workload_is_named(shop, tmp_path):
    shop.add_application("mailer", "worker-1")
    del shop.objects["Service", "mailer"], shop.pod("mailer")["spec"]["containers"][0]["ports"]
    shop.pod("mailer")["metadata"]["labels"] = {"app": "cart"}
    shop.log("web", *["ERROR dial tcp cart:8080: connection refused"] * 9)
    assert "also matches Deployment mailer" in get_cause(shop, tmp_path)["name"]


def test_line_at_the_moment_of_an_exit_is_its_likely_reason(shop, tmp_path):
    shop.crash("stock")
    shop.log("stock", "# Bad file format", end_s=60)
    cause = get_cause(shop, tmp_path)
    assert (cause["fault"], cause["confidence"]) == ("container-exits", "medium")


@pytest.mark.parametrize(("end_s", "ongoing"), [(2, True), (480, False)])
def test_queries_in_the_errors_of_the_cluster_dns_are_not_its_destinations(shop, end_s, ongoing, tmp_path):
    shop.add_application("coredns", "cp-1", namespace="kube-system")
    error = "[ERROR] plugin/errors: 2 cart.shop.svc.cluster.local. A: read udp 10.244.1.3:5->10.0.0.1:53: i/o timeout"
    shop.log("coredns", *[error] * 9, end_s=end_s)
    shop.logs = {name.replace("/shop/", "/kube-system/"): text for name, text in shop.logs.items()}
    summary = triage(shop, tmp_path)
    assert (summary["ongoing"], summary["failing"]) == (ongoing, [])


def test_port_that_the_service_does_not_offer_is_named(shop, tmp_path):
    shop.log("cart", *["ERROR dial tcp stock:9090: i/o timeout"] * 9)
    assert "stock has no port 9090, only 8080" in get_cause(shop, tmp_path)["name"]


def test_client_keeps_the_address_of_a_recreated_service(shop, tmp_path):
    shop.objects["Service", "cart"]["metadata"]["creationTimestamp"] = ago(50)
    error = '2026/05/04 11:59:{} [error] 7#7: *9 upstream timed out, upstream: "http://10.96.7.7:8080/"'
    shop.log("web", *map(error.format, range(18, 59, 5)))
    cause = get_cause(shop, tmp_path)
    assert (cause["fault"], cause["trigger"]["object"]) == ("stale-address", "Service shop/cart")


@pytest.mark.parametrize(("age_s", "trigger"), [(60, "ConfigMap shop/settings"), (900, None)])
def test_recent_edit_of_a_config_map_is_the_trigger(shop, age_s, trigger, tmp_path):
    write = {"manager": "kubectl-edit", "time": ago(age_s), "fieldsV1": {"f:data": {"f:MODE": {}}}}
    shop.objects["ConfigMap", "settings"]["metadata"]["managedFields"] = [write]
    shop.log("cart", *["ERROR unknown mode"] * 9)
    assert (get_cause(shop, tmp_path)["trigger"] or {}).get("object") == trigger


def test_diff_sees_a_config_map_change_without_its_values(shop, tmp_path):
    before = shop.save(tmp_path / "before") / "snapshot.zip"
    shop.objects["ConfigMap", "settings"]["data"]["app.ini"] = "login = hunter:2222\nurl = http://web:8080"
    after = shop.save(tmp_path / "after") / "snapshot.zip"
    assert list(meshlab.diff(before, after).to_frame()["field"]) == ["digest"]
    kept = str(meshlab.load_snapshot(after).get_records("ConfigMap")[0].data)
    assert "web:8080" in kept and "hunter" not in kept and "fast" not in kept


@pytest.mark.parametrize(("namespace", "interval_s"), [("shop", 60), ("kube-system", 20)])
def test_error_that_repeats_from_the_start_of_the_log_is_ongoing(shop, namespace, interval_s, tmp_path):
    shop.add_application("agent", "worker-1", namespace=namespace)
    shop.log("agent", *["ERROR cannot apply the rules"] * 20, interval_s=interval_s)
    shop.logs = {name.replace("/shop/", f"/{namespace}/"): text for name, text in shop.logs.items()}
    assert triage(shop, tmp_path)["ongoing"] is True
