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
from meshlab.emulate.kubernetes.storage.store import MemoryStorage
from meshlab.emulate.network.addresses import loopback
from meshlab.emulate.network.api_faults import Trouble
from meshlab.live.errors import NoWay
from meshlab.live.kubernetes import KubernetesApi, KubernetesError, Timeouts, connect, event_time
from meshlab.live.secret import Secret
from support.addresses import dialled, network
from support.api_servers import PATIENT, QUICK, Servers
from support.clock import PATIENCE_S

ELSEWHERE = f"{dialled(network(3))}.0.9"
POD = f"{network(3)}.7.7"
POD_HOST = loopback(POD)


@pytest.fixture
def servers() -> Iterator[Servers]:
    api_servers = Servers()
    yield api_servers
    api_servers.close()


@pytest.fixture
def api(servers: Servers) -> Iterator[KubernetesApi]:
    with servers.connect() as client:
        yield client


@pytest.fixture
def silent() -> Iterator[str]:
    """A server that accepts connections but never responds, like a powered-off emulated machine."""
    with socket.create_server((ELSEWHERE, 0)) as listener:
        yield f"https://{ELSEWHERE}:{listener.getsockname()[1]}"


def test_apply_is_idempotent_and_read_gives_it_back(api: KubernetesApi) -> None:
    item = manifests.config_map("one", a="b")
    first = api.apply(item)
    again = api.apply(item)
    assert again["metadata"]["resourceVersion"] == first["metadata"]["resourceVersion"]
    stored = api.read(item)
    assert stored is not None and stored["data"] == {"a": "b"}
    assert api.remove(item)
    assert not api.remove(item)
    assert api.read(item) is None


def test_dry_run_changes_nothing(api: KubernetesApi) -> None:
    item = manifests.config_map("tried", a="b")
    assert api.server_side_apply(item, dry_run=True)["data"] == {"a": "b"}
    assert api.read(item) is None


def test_conflict_without_force_is_a_409_that_names_the_other_manager(api: KubernetesApi) -> None:
    api.server_side_apply(manifests.config_map("two", a="1"), field_manager="somebody")
    with pytest.raises(KubernetesError, match=r'conflict with "somebody": \.data\.a') as caught:
        api.server_side_apply(manifests.config_map("two", a="2"), force=False)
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


def test_a_silent_server_is_left_and_the_next_one_answers(servers: Servers, silent: str) -> None:
    # Long enough for the healthy server to respond on a busy host.
    timeouts = Timeouts(connect_s=10.0, answer_s=10.0)
    with servers.connect(silent, servers.urls()[0], timeouts=timeouts) as api:
        assert {n["metadata"]["name"] for n in api.list("v1", "Namespace")} >= {"default"}
        assert api.server == servers.urls()[0]


def test_a_server_whose_own_etcd_is_ill_is_left_for_another_one(servers: Servers) -> None:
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
        api.turn()
        with pytest.raises(KubernetesError, match="request timed out"):
            api.apply(manifest)
        assert api.apply(manifest)["metadata"]["name"] == "vault"


def test_no_server_at_all_is_one_clear_error(servers: Servers, silent: str) -> None:
    with socket.create_server((ELSEWHERE, 0)) as listener:
        dead = f"https://{ELSEWHERE}:{listener.getsockname()[1]}"
    with servers.connect(silent, dead, timeouts=QUICK) as api, pytest.raises(KubernetesError) as caught:
        api.list("v1", "Namespace")
    assert caught.value.code == 0
    assert "no Kubernetes API server answers" in str(caught.value)
    assert silent in str(caught.value) and dead in str(caught.value)


def test_watch_goes_on_at_the_next_server_and_misses_nothing(servers: Servers) -> None:
    with servers.connect(*servers.urls()) as api, servers.connect(servers.urls()[1]) as writer:
        writer.apply(manifests.config_map("w0"))
        names = []
        for kind, item in api.watch("v1", "ConfigMap", "default", deadline_s=PATIENCE_S):
            if kind == "ADDED":
                names.append(item["metadata"]["name"])
            if names == ["w0"]:
                servers.run(servers.servers[0].stop())
                for index in (1, 2):
                    writer.apply(manifests.config_map(f"w{index}"))
            if len(names) == 3:
                break
        assert names == ["w0", "w1", "w2"]


@pytest.mark.parametrize("trouble", [Trouble.CUT, Trouble.FORGOTTEN, None])
def test_who_follows_a_watch_that_ends_knows_in_the_end_what_is_there(
    servers: Servers, trouble: Trouble | None
) -> None:
    """Deletions must be reported even if they were missed because of a 410."""
    present: set[str] = set()
    with servers.connect() as api, servers.connect(servers.urls()[1]) as writer:
        for name in ("stays", "goes"):
            writer.apply(manifests.config_map(name))
        for kind, item in api.watch("v1", "ConfigMap", "default", deadline_s=PATIENCE_S):
            name = item["metadata"]["name"]
            (present.discard if kind == "DELETED" else present.add)(name)
            if present == {"stays", "goes"}:
                servers.weather.trouble = trouble
                writer.remove(manifests.config_map("goes"))
                writer.apply(manifests.config_map("comes"))
            if name == "comes":
                break
    assert present == {"stays", "comes"}
    assert servers.weather.trouble is None


def test_watch_from_a_forgotten_revision_begins_anew(servers: Servers) -> None:
    with servers.connect(*servers.urls()) as api:
        api.apply(manifests.config_map("old"))
    with servers.connect(servers.add()) as api:
        stream = api.watch("v1", "ConfigMap", "default", since="1", deadline_s=PATIENCE_S)
        kind, item = next(stream)
        assert (kind, item["metadata"]["name"]) == ("ADDED", "old")


def test_raw_watch_from_a_forgotten_revision_is_told_410(servers: Servers, api: KubernetesApi) -> None:
    api.apply(manifests.config_map("old"))
    query = {"watch": "1", "resourceVersion": "1", "timeoutSeconds": "2"}
    with servers.connect(servers.add()) as late:
        event = json.loads(late.text("GET", "/api/v1/configmaps", query=query).splitlines()[0])
    assert event["type"] == "ERROR"
    assert (event["object"]["code"], event["object"]["reason"]) == (410, "Expired")
    assert event["object"]["message"].startswith("too old resource version: 1 (")


@pytest.mark.long
def test_official_watch_of_the_kubernetes_package_works_with_bookmarks(servers: Servers) -> None:
    from kubernetes import client, config, watch

    configuration = client.Configuration()
    config.load_kube_config_from_dict(servers.kubeconfig(), client_configuration=configuration)
    with client.ApiClient(configuration) as official:
        core = client.CoreV1Api(official)
        core.create_namespaced_config_map("default", {"metadata": {"name": "official"}, "data": {"a": "b"}})
        event_types = []
        stream = watch.Watch().stream(
            core.list_namespaced_config_map,
            "default",
            timeout_seconds=int(PATIENCE_S),
            allow_watch_bookmarks=True,
        )
        for event in stream:
            event_types.append(event["type"])
            if "BOOKMARK" in event_types:
                break
        assert event_types[0] == "ADDED" and event_types[-1] == "BOOKMARK"


def test_the_official_client_asks_with_the_same_credentials(api: KubernetesApi) -> None:
    from kubernetes.client import CoreV1Api

    api.apply(manifests.config_map("official", a="b"))
    config_map = CoreV1Api(api.official()).read_namespaced_config_map("official", "default")
    assert config_map.data == {"a": "b"}


def test_wait_for_says_what_it_waited_for(api: KubernetesApi) -> None:
    with pytest.raises(KubernetesError, match=r"0\.3 s .* the pod to run \(0 Pod found\)") as caught:
        api.wait_for(
            bool, 0.3, api_version="v1", kind="Pod", namespace="default", what="the pod to run", every_s=0.05
        )
    assert caught.value.reason == "Timeout"


def test_storage_without_quorum_is_a_500_and_not_ready(servers: Servers, api: KubernetesApi) -> None:
    assert api.ready()
    assert servers.servers[0].port and api.ready("127.0.0.1")
    servers.storage.available = False
    assert not api.ready()
    with pytest.raises(KubernetesError, match="etcdserver: request timed out") as caught:
        api.list("v1", "Namespace")
    assert caught.value.code == 500


@dataclass
class Pod:
    """A pod that echoes requests and records their paths."""

    port: int
    asked: list[str]


@pytest.fixture
def pod(api: KubernetesApi) -> Iterator[Pod]:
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
    threading.Thread(target=server.serve_forever, daemon=True).start()
    metadata = {"name": "vault-0", "namespace": "default"}
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {**metadata, "name": "default"}}
    containers = {"containers": [{"name": "vault", "image": "openbao"}]}
    try:
        api.apply(account)
        api.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": containers})
        status = {"status": {"phase": "Running", "podIP": POD}}
        path = "/api/v1/namespaces/default/pods/vault-0/status"
        api.request("PATCH", path, body=status, content_type="application/merge-patch+json")
        yield Pod(server.server_port, requested_paths)
    finally:
        server.shutdown()
        server.server_close()


def test_pod_proxy_reaches_what_listens_at_the_pods_address(api: KubernetesApi, pod: Pod) -> None:
    import urllib3

    url = f"{api.server}/api/v1/namespaces/default/pods/http:vault-0:{pod.port}/proxy"
    with urllib3.PoolManager(ssl_context=api.tls()) as other:
        answer = other.request(
            "GET",
            url + "/v1/sys/health?standbyok=true",
            headers={"X-Vault-Token": "t"},
            timeout=PATIENCE_S,
        )
    assert answer.status == 429
    assert answer.json() == {"path": "/v1/sys/health?standbyok=true", "token": "t"}


@pytest.mark.parametrize(
    ("trouble", "code"), [(Trouble.DONE_AND_FAILED, 500), (Trouble.UNANSWERED, 0), (Trouble.FAILED, 500)]
)
def test_bad_weather_strikes_calls_that_are_passed_on_to_a_pod_too(
    servers: Servers, api: KubernetesApi, pod: Pod, trouble: Trouble, code: int
) -> None:
    path = f"/api/v1/namespaces/default/pods/http:vault-0:{pod.port}/proxy/"
    servers.weather.trouble = trouble
    with pytest.raises(KubernetesError) as caught:
        api.request("GET", path + "struck")
    assert caught.value.code == code
    assert pod.asked == ([] if trouble is Trouble.FAILED else ["/struck"])
    assert api.request("GET", path + "fair")["path"] == "/fair"


def test_a_client_of_the_api_shows_nothing_and_writes_no_file(
    servers: Servers, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with connect(Secret(json.dumps(servers.kubeconfig()), name="kubeconfig")) as api:
        assert api.ready()
        assert "PRIVATE" not in repr(api)
        assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("text", ["[]", "{", "clusters: []", ""])
def test_text_that_is_no_kubeconfig_is_refused(text: str) -> None:
    with pytest.raises(KubernetesError, match="invalid kubeconfig"):
        connect(Secret(text))


def test_a_kubeconfig_without_credentials_in_it_is_refused(servers: Servers) -> None:
    config = servers.kubeconfig()
    config["users"][0]["user"] = {"exec": {"command": "some-program"}}
    with pytest.raises(KubernetesError, match="certificate nor a token"):
        connect(Secret(json.dumps(config)))


def test_event_time_takes_the_first_timestamp_that_is_set() -> None:
    event = {
        "series": None,
        "lastTimestamp": None,
        "eventTime": "2026-01-02T00:00:00.000000Z",
        "metadata": {},
    }
    assert event_time(event) == "2026-01-02T00:00:00.000000Z"


def test_concurrent_calls_fail_over_to_the_same_server(servers: Servers) -> None:
    together = threading.Barrier(2, timeout=PATIENCE_S)

    def dial(host: str) -> str:
        if host == ELSEWHERE:
            together.wait()
            raise NoWay("this server is down")
        return host

    kubeconfig = Secret(json.dumps(servers.kubeconfig()))
    endpoints = (f"https://{ELSEWHERE}", servers.urls()[0])
    with (
        connect(kubeconfig, dial=dial, timeouts=PATIENT, endpoints=endpoints) as api,
        ThreadPoolExecutor(2) as pool,
    ):
        assert list(pool.map(api.ready, ["", ""])) == [True, True]
        assert api.host == "127.0.0.1"


def test_a_ca_without_key_usage_is_trusted_only_for_its_own_servers(servers):
    other = servers.urls()[0]
    servers.authority = pki.Authority(key_usage=False)
    for url, trusted in ((servers.add(), True), (other, False)):
        config = servers.kubeconfig()
        config["clusters"][0]["cluster"]["server"] = url
        with connect(Secret(json.dumps(config)), timeouts=PATIENT) as api:
            if trusted:
                assert api.ready()
            else:
                with pytest.raises(KubernetesError, match="CERTIFICATE_VERIFY_FAILED"):
                    api.read(manifests.config_map("one"))
