"""The same causes are found in kubectl's tables and descriptions as in JSON."""

from __future__ import annotations

import json

import pytest

from meshlab.importers.snapshot import kubernetes_record
from meshlab.importers.snapshot.files.kubectl import parse_export
from meshlab.incident.pipeline import analyse_files

PODS = """NAME                    READY   STATUS    RESTARTS   AGE
web-5d9c7b6f48-k2m4x    1/1     Running   0          9m
cart-8b6c7d9f54-r4t6w   {cart}
"""
RUNNING = "1/1     Running   0          9m"
DEPLOYMENTS = """NAME   READY   UP-TO-DATE   AVAILABLE   AGE
cart   {ready}/1     1            {ready}           9m
web    1/1     1            1           9m
"""
SERVICES = """NAME   TYPE        CLUSTER-IP   EXTERNAL-IP   PORT(S)    AGE
cart   ClusterIP   10.96.0.21   <none>        7070/TCP   9m
web    ClusterIP   10.96.0.22   <none>        80/TCP     9m
"""
ENDPOINTS = "NAME   ENDPOINTS        AGE\ncart   <none>           9m\nweb    10.244.0.3:80    9m\n"
DESCRIBED_POD = """Name:           cart-8b6c7d9f54-r4t6w
Namespace:      shop
Node:           worker-1/192.0.2.2
Labels:         app=cart
Status:         Running
Containers:
  app:
    Port:           7070/TCP
    Host Port:      0/TCP
    State:          Running
    Ready:          True
    Environment:
      STORE_ADDR:  store:6379
"""
DESCRIBED_SERVICE = """Name:              cart
Namespace:         shop
Selector:          app=cart
Type:              ClusterIP
IP:                10.96.0.21
Port:              grpc  7070/TCP
TargetPort:        7071/TCP
Endpoints:         10.244.0.4:7071
"""
QUOTA = (
    "Name:       few\nNamespace:  shop\nResource    Used  Hard\n--------    ----  ----\nservices    2     2\n"
)


@pytest.fixture
def triage(tmp_path):
    def run(**files):
        for name, text in files.items():
            (tmp_path / f"{name}.txt").write_text(text)
        paths = [tmp_path / f"{name}.txt" for name in files]
        return analyse_files(paths, tmp_path / "incident").to_dict()["ranking"]["causes"]

    return run


def test_events_without_a_header_explain_a_table_row(triage):
    event = "9m   Warning   FailedScheduling   pod/cart-8b6c7d9f54-r4t6w   0/2 nodes are available: 2 Too many pods.\n"
    (cause,) = triage(
        pods=PODS.format(cart="0/1     Pending   0          9m"),
        deployments=DEPLOYMENTS.format(ready=0),
        services=SERVICES,
        endpoints=ENDPOINTS,
        tail=event,
    )
    assert (cause["fault"], cause["role"], cause["quote"]["file"]) == ("no-place", "cause", "tail.txt")
    assert cause["consequences"] == ["Deployment cart", "Service cart"]


def test_empty_endpoints_of_a_ready_deployment(triage):
    (cause,) = triage(
        pods=PODS.format(cart=RUNNING),
        deployments=DEPLOYMENTS.format(ready=1),
        services=SERVICES,
        endpoints=ENDPOINTS,
    )
    assert (cause["object"], cause["fault"]) == ("Service cart", "no-endpoints")


@pytest.mark.parametrize(
    ("target", "endpoint", "faults"),
    [("7071", ":7071", ["service-port"]), ("grpc", "", ["service-port"]), ("grpc", ":7070", [])],
)
def test_described_target_port(triage, target, endpoint, faults):
    service = DESCRIBED_SERVICE.replace("7071/", f"{target}/").replace(":7071", endpoint)
    causes = triage(pod=DESCRIBED_POD, service=service, deployments=DEPLOYMENTS.format(ready=1))
    assert [cause["fault"] for cause in causes] == faults


@pytest.mark.parametrize(("row", "fails"), [("5 (40s ago)   9m", True), ("5 (40s ago)   30d", False)])
def test_restarts_in_a_table(triage, row, fails):
    assert bool(triage(pods=PODS.format(cart=f"1/1     Running   {row}"))) == fails


def test_quota_in_both_printed_forms():
    table = "NAME   AGE   REQUEST         LIMIT\nfew    9m    services: 2/2   \n"
    for text in (QUOTA, table):
        (quota,) = parse_export(text, "quota.txt").records
        assert (quota.status["used"], quota.status["hard"]) == ({"services": "2"}, {"services": "2"})


@pytest.mark.parametrize(
    ("name", "value", "address"),
    [
        ("CART_ADDR", "cart:7070", "cart:7070"),
        ("API_URL", "https://api.shop.svc.cluster.local/v1?key=abc", "api.shop.svc.cluster.local"),
        ("DB_URL", "postgres://ann:hunter2@db:5432/shop", "db:5432"),
        ("RPC_URL", "https://tenant.rpc.example/abc", None),
        ("PASSWORD", "cart:7070", None),
        ("TOKEN_URL", "cart:7070", None),
        ("SERVER", "a1b2c3d4e5", None),
    ],
)
def test_only_service_addresses_survive_masking(name, value, address):
    container = {"env": [{"name": name, "value": value}]}
    pod = kubernetes_record("Pod", {"spec": {"containers": [container]}}, "pod.json")
    (variable,) = pod.get("spec", "containers")[0]["env"]
    assert (variable.get("address"), variable["value"] == value) == (address, False)


def test_internal_layout_of_old_dumps():
    status = {"Phase": "Running", "PodIP": "10.244.0.3", "Conditions": [{"Type": "Ready", "Status": "True"}]}
    spec = {"NodeSelector": {"Zone": "a"}, "Containers": [{"Env": [{"Name": "A", "Value": "hunter2"}]}]}
    item = {"name": "web", "namespace": "shop", "uid": "1", "Spec": spec, "Status": status}
    document = {"selfLink": "/api/v1/namespaces/shop/pods", "resourceVersion": "9", "Items": [item]}
    (pod,) = parse_export(json.dumps(document), "pods.json").records
    assert (pod.key, pod.health.state, pod.status["podIP"]) == (("Pod", "shop", "web"), "up", "10.244.0.3")
    assert pod.get("spec", "nodeSelector") == {"Zone": "a"} and "hunter2" not in str(pod.data)
