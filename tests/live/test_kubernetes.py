"""The live Kubernetes client against API servers that fail."""

from __future__ import annotations

import json
import socket
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from fakes import manifests, pki
from fakes.memory_storage import MemoryStorage
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.api_faults import ApiFault
from meshlab.live import kubernetes_transport
from meshlab.live.errors import NoRouteError
from meshlab.live.kubernetes import KubernetesApi, KubernetesError, Timeouts, connect
from meshlab.live.secret import Secret
from support.addresses import network, to_loopback_prefix
from support.api_servers import LONG_TIMEOUTS, ApiServerGroup
from support.clock import WAIT_TIMEOUT_S

OTHER_HOST = f"{to_loopback_prefix(network(3))}.0.9"
POD = f"{network(3)}.7.7"
POD_HOST = loopback(POD)


@pytest.fixture
def servers() -> Iterator[ApiServerGroup]:
    api_servers = ApiServerGroup()
    yield api_servers
    api_servers.close()


@pytest.fixture
def api(servers: ApiServerGroup) -> Iterator[KubernetesApi]:
    with servers.connect() as client:
        yield client


@pytest.fixture
def unresponsive_url() -> Iterator[str]:
    """A server that accepts connections but never responds, like a powered-off emulated machine."""
    with socket.create_server((OTHER_HOST, 0)) as listener:
        yield f"https://{OTHER_HOST}:{listener.getsockname()[1]}"


def test_apply_read_and_remove_are_idempotent(api: KubernetesApi) -> None:
    item = manifests.make_config_map("one", a="b")
    first = api.apply(item)
    again = api.apply(item)
    assert again["metadata"]["resourceVersion"] == first["metadata"]["resourceVersion"]
    stored = api.read(item)
    assert stored is not None and stored["data"] == {"a": "b"}
    assert api.remove(item)
    assert not api.remove(item)
    assert api.read(item) is None


def test_dry_run_changes_nothing(api: KubernetesApi) -> None:
    item = manifests.make_config_map("tried", a="b")
    assert api.server_side_apply(item, dry_run=True)["data"] == {"a": "b"}
    assert api.read(item) is None


def test_conflict_names_other_field_manager(api: KubernetesApi) -> None:
    api.server_side_apply(manifests.make_config_map("two", a="1"), field_manager="somebody")
    with pytest.raises(KubernetesError, match=r'conflict with "somebody": \.data\.a') as caught:
        api.server_side_apply(manifests.make_config_map("two", a="2"), force=False)
    assert (caught.value.code, caught.value.reason) == (409, "Conflict")


def test_invalid_manifest_is_refused_with_the_fields(api: KubernetesApi) -> None:
    claim = {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "c", "namespace": "default"},
        "spec": {},
    }
    with pytest.raises(KubernetesError, match=r"spec\.accessModes") as caught:
        api.apply(claim)
    assert caught.value.code == 422


def test_unknown_kind_is_named(api: KubernetesApi) -> None:
    with pytest.raises(KubernetesError, match="the cluster has no kind Vault in v1"):
        api.list("v1", "Vault")


def test_fails_over_from_unresponsive_server(
    servers: ApiServerGroup, unresponsive_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    send = kubernetes_transport.send_request

    def send_request(pool, method, url, *arguments, timeout, **options):
        """The healthy server keeps its long timeout, which it needs on a busy host."""
        timeout = 0.05 if url.startswith(unresponsive_url) else timeout
        return send(pool, method, url, *arguments, timeout=timeout, **options)

    monkeypatch.setattr(kubernetes_transport, "send_request", send_request)
    with servers.connect(unresponsive_url, servers.urls()[0]) as api:
        assert {n["metadata"]["name"] for n in api.list("v1", "Namespace")} >= {"default"}
        assert api.server == servers.urls()[0]


def test_fails_over_from_server_with_broken_etcd(servers: ApiServerGroup) -> None:
    """A read fails over immediately. A write raises, since it may have succeeded, and the retry fails over."""
    storage = MemoryStorage()
    healthy = servers.urls()[0]
    unhealthy = servers.add(storage)
    storage.available = False
    manifest = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "vault"}}
    with servers.connect(unhealthy, healthy) as api:
        assert api.list("v1", "Namespace") and api.server == healthy
    with servers.connect(healthy, unhealthy) as api:
        api.list("v1", "Namespace")
        api.fail_over()
        with pytest.raises(KubernetesError, match="request timed out"):
            api.apply(manifest)
        assert api.apply(manifest)["metadata"]["name"] == "vault"


def test_error_lists_all_unreachable_servers(servers: ApiServerGroup, unresponsive_url: str) -> None:
    with socket.create_server((OTHER_HOST, 0)) as listener:
        dead = f"https://{OTHER_HOST}:{listener.getsockname()[1]}"
    with (
        servers.connect(unresponsive_url, dead, timeouts=Timeouts(connect_s=0.05, answer_s=0.05)) as api,
        pytest.raises(KubernetesError) as caught,
    ):
        api.list("v1", "Namespace")
    assert caught.value.code == 0
    assert "no Kubernetes API server answers" in str(caught.value)
    assert unresponsive_url in str(caught.value) and dead in str(caught.value)


def test_raw_watch_gets_410_for_expired_revision(servers: ApiServerGroup, api: KubernetesApi) -> None:
    api.apply(manifests.make_config_map("old"))
    query = {"watch": "1", "resourceVersion": "1", "timeoutSeconds": "2"}
    with servers.connect(servers.add()) as late:
        event = json.loads(late.text("GET", "/api/v1/configmaps", query=query).splitlines()[0])
    assert event["type"] == "ERROR"
    assert (event["object"]["code"], event["object"]["reason"]) == (410, "Expired")
    assert event["object"]["message"].startswith("too old resource version: 1 (")


@pytest.mark.long
def test_storage_without_quorum_is_a_500_and_not_ready(servers: ApiServerGroup, api: KubernetesApi) -> None:
    assert api.ready()
    assert servers.servers[0].port and api.ready("127.0.0.1")
    servers.storage.available = False
    assert not api.ready()
    with pytest.raises(KubernetesError, match="etcdserver: request timed out") as caught:
        api.list("v1", "Namespace")
    assert caught.value.code == 500


@dataclass
class EchoPod:
    """A pod that echoes requests and records their paths."""

    port: int
    requested_paths: list[str]


@pytest.fixture
def pod(api: KubernetesApi) -> Iterator[EchoPod]:
    requested_paths: list[str] = []

    class EchoHandler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            requested_paths.append(self.path)
            body = json.dumps({"path": self.path, "token": self.headers.get("X-Vault-Token")}).encode()
            self.send_response(429 if "standbyok" in self.path else 200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *arguments: object) -> None:
            return

    server = ThreadingHTTPServer((POD_HOST, 0), EchoHandler)
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    metadata = {"name": "vault-0", "namespace": "default"}
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {**metadata, "name": "default"}}
    containers = {"containers": [{"name": "vault", "image": "openbao"}]}
    try:
        api.apply(account)
        api.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": containers})
        status = {"status": {"phase": "Running", "podIP": POD}}
        path = "/api/v1/namespaces/default/pods/vault-0/status"
        api.request("PATCH", path, body=status, content_type="application/merge-patch+json")
        yield EchoPod(server.server_port, requested_paths)
    finally:
        server.shutdown()
        server.server_close()


def test_pod_proxy_forwards_request(api: KubernetesApi, pod: EchoPod) -> None:
    import urllib3

    url = f"{api.server}/api/v1/namespaces/default/pods/http:vault-0:{pod.port}/proxy"
    with urllib3.PoolManager(ssl_context=api.create_tls_context()) as other:
        answer = other.request(
            "GET",
            url + "/v1/sys/health?standbyok=true",
            headers={"X-Vault-Token": "t"},
            timeout=WAIT_TIMEOUT_S,
        )
    assert answer.status == 429
    assert answer.json() == {"path": "/v1/sys/health?standbyok=true", "token": "t"}


@pytest.mark.parametrize(
    ("trouble", "code"),
    [(ApiFault.ERROR_AFTER_COMMIT, 500), (ApiFault.LOST_REPLY, 0), (ApiFault.ERROR_BEFORE_COMMIT, 500)],
)
def test_injected_faults_affect_pod_proxy(
    servers: ApiServerGroup, api: KubernetesApi, pod: EchoPod, trouble: ApiFault, code: int
) -> None:
    path = f"/api/v1/namespaces/default/pods/http:vault-0:{pod.port}/proxy/"
    servers.fault_injector.trouble = trouble
    with pytest.raises(KubernetesError) as caught:
        api.request("GET", path + "struck")
    assert caught.value.code == code
    assert pod.requested_paths == ([] if trouble is ApiFault.ERROR_BEFORE_COMMIT else ["/struck"])
    assert api.request("GET", path + "fair")["path"] == "/fair"


def test_client_keeps_credentials_in_memory(
    servers: ApiServerGroup, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with connect(Secret(json.dumps(servers.kubeconfig()), name="kubeconfig")) as api:
        assert api.ready()
        assert "PRIVATE" not in repr(api)
        assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("text", ["[]", "{", "clusters: []", ""])
def test_invalid_kubeconfig_is_rejected(text: str) -> None:
    with pytest.raises(KubernetesError, match="invalid kubeconfig"):
        connect(Secret(text))


def test_kubeconfig_requires_inline_credentials(servers: ApiServerGroup) -> None:
    config = servers.kubeconfig()
    config["users"][0]["user"] = {"exec": {"command": "some-program"}}
    with pytest.raises(KubernetesError, match="certificate nor a token"):
        connect(Secret(json.dumps(config)))


def test_concurrent_calls_fail_over_to_the_same_server(servers: ApiServerGroup) -> None:
    together = threading.Barrier(2, timeout=WAIT_TIMEOUT_S)

    def dial(host: str) -> str:
        if host == OTHER_HOST:
            together.wait()
            raise NoRouteError("this server is down")
        return host

    kubeconfig = Secret(json.dumps(servers.kubeconfig()))
    endpoints = (f"https://{OTHER_HOST}", servers.urls()[0])
    with (
        connect(kubeconfig, dial=dial, timeouts=LONG_TIMEOUTS, endpoints=endpoints) as api,
        ThreadPoolExecutor(2) as pool,
    ):
        assert list(pool.map(api.ready, ["", ""])) == [True, True]
        assert api.host == "127.0.0.1"


def test_socket_is_verified_for_its_own_server_during_a_failover(servers: ApiServerGroup) -> None:
    def dial(host: str) -> str:
        api.fail_over()  # as another thread would
        return host

    kubeconfig = Secret(json.dumps(servers.kubeconfig()))
    endpoints = (servers.urls()[0], f"https://{OTHER_HOST}")
    with (
        connect(kubeconfig, dial=dial, timeouts=LONG_TIMEOUTS, endpoints=endpoints) as api,
        api.open_socket() as connection,
    ):
        assert connection.server_hostname == connection.getpeername()[0]


def test_ca_without_key_usage_still_verifies(servers):
    other = servers.urls()[0]
    servers.authority = pki.InMemoryCA(key_usage=False)
    for url, trusted in ((servers.add(), True), (other, False)):
        config = servers.kubeconfig()
        config["clusters"][0]["cluster"]["server"] = url
        with connect(Secret(json.dumps(config)), timeouts=LONG_TIMEOUTS) as api:
            if trusted:
                assert api.ready()
            else:
                with pytest.raises(KubernetesError, match="CERTIFICATE_VERIFY_FAILED"):
                    api.read(manifests.make_config_map("one"))


def test_an_open_watch_can_expire(servers: ApiServerGroup, api: KubernetesApi) -> None:
    revision = api.apply(manifests.make_config_map("before"))["metadata"]["resourceVersion"]
    api.apply(manifests.make_config_map("after"))
    servers.fault_injector.trouble = ApiFault.WATCH_EXPIRED

    query = {"watch": "1", "resourceVersion": revision}
    event = json.loads(api.text("GET", api.path("v1", "ConfigMap", "default"), query=query))

    assert (event["type"], event["object"]["code"]) == ("ERROR", 410)
    assert servers.fault_injector.trouble is None
