"""Test API probe failover: one unresponsive endpoint must not look like an API outage."""

from __future__ import annotations

import base64
import ipaddress
import json
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from meshlab.incident.collect.observe import api_client
from meshlab.incident.collect.observe.api_client import ApiProbeClient, ApiProbeResponse, compute_hedge_delay
from meshlab.incident.collect.observe.live_probes import ChainProbe, PodProxyClient, WriteProbe, probe_vault
from meshlab.incident.collect.observe.probes import NoResponseError, ProbePathError, ProbeRefusedError
from meshlab.live.errors import NoRouteError
from meshlab.live.secret import Secret
from meshlab.model import InputError
from support.addresses import network, to_loopback_prefix
from support.clock import WAIT_TIMEOUT_S, retry_timeouts, until

Answer = Callable[[str, str, bytes], "tuple[int, bytes] | None"]
GOOD = f"{to_loopback_prefix(network(4))}.0.1"
OTHER = f"{to_loopback_prefix(network(4))}.0.2"


@pytest.fixture(scope="module")
def certificate(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, str]:
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "test API")])
    now = datetime.now(UTC)
    created = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(now - timedelta(hours=1))
        .not_valid_after(now + timedelta(hours=1))
        .add_extension(
            x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(a)) for a in (GOOD, OTHER)]),
            False,
        )
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), True)
        .sign(key, hashes.SHA256())
    )
    pem = created.public_bytes(serialization.Encoding.PEM).decode()
    path = tmp_path_factory.mktemp("tls") / "server.pem"
    path.write_text(
        pem
        + key.private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
        ).decode()
    )
    return path, pem


def kubeconfig(pem: str) -> Secret[str]:
    data = base64.b64encode(pem.encode()).decode()
    return Secret(
        json.dumps(
            {
                "clusters": [
                    {"name": "c", "cluster": {"server": "https://x:6443", "certificate-authority-data": data}}
                ],
                "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
                "users": [{"name": "u", "user": {"token": "observer-token"}}],
            }
        ),
        name="kubeconfig",
    )


@contextmanager
def serve_api(
    certificate: tuple[Path, str],
    answers: dict[str, Answer],
    timeout_s: float = WAIT_TIMEOUT_S,
    dial: Callable[[str], str] = str,
) -> Iterator[ApiProbeClient]:
    """Start API servers on loopback addresses and yield a client. A handler that returns None hangs."""
    release = threading.Event()
    servers: list[ThreadingHTTPServer] = []
    port = 0
    for address, answer in answers.items():

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            respond = staticmethod(answer)

            def _serve(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
                response = self.respond(self.command, self.path, body)
                if response is None:
                    release.wait(WAIT_TIMEOUT_S)
                    self.close_connection = True
                    return
                self.send_response(response[0])
                self.send_header("Content-Length", str(len(response[1])))
                self.end_headers()
                self.wfile.write(response[1])

            do_GET = do_POST = do_PATCH = _serve

            def log_message(self, *_: object) -> None: ...

        server = ThreadingHTTPServer((address, port), Handler)
        server.daemon_threads = True
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate[0])
        server.socket = context.wrap_socket(server.socket, server_side=True)
        port = server.server_address[1]
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.005}, daemon=True).start()
        servers.append(server)
    client = ApiProbeClient(
        {a: a for a in answers}, kubeconfig(certificate[1]), port=port, timeout_s=timeout_s, dial=dial
    )
    try:
        yield client
    finally:
        release.set()
        client.close()
        for server in servers:
            server.shutdown()
            server.server_close()


def make_json_response(status: int, data: object) -> tuple[int, bytes]:
    return status, json.dumps(data).encode()


def make_status_response(code: int, message: str) -> tuple[int, bytes]:
    return make_json_response(code, {"kind": "Status", "apiVersion": "v1", "code": code, "message": message})


def never_respond(*_: object) -> None:
    return None


def test_hung_endpoint_fails_over(certificate, monkeypatch):
    monkeypatch.setattr(api_client, "HEDGE_DELAY_S", 0.05)
    with serve_api(
        certificate, {OTHER: never_respond, GOOD: lambda *_: make_json_response(200, {})}
    ) as client:
        assert client.request("GET", "/livez").endpoint == GOOD
        monkeypatch.setattr(api_client, "HEDGE_DELAY_S", WAIT_TIMEOUT_S)  # disables hedging
        assert client.request("GET", "/livez", timeout_s=60.0).endpoint == GOOD


def test_changed_address_is_resolved_again(certificate):
    """A restarted instance gets a new public address. The client resolves it only after a failure."""
    addresses = [OTHER, GOOD]
    with serve_api(
        certificate, {GOOD: lambda *_: make_json_response(200, {})}, dial=lambda _: addresses.pop(0)
    ) as client:
        with pytest.raises(NoResponseError):
            client.request("GET", "/livez")
        until(lambda: not addresses, "the second look for it")
        assert [client.request("GET", "/livez").status for _ in range(3)] == [200] * 3


def test_missing_route_raises_path_error(certificate):
    """Losing an SSH bastion is not an outage of the servers behind it."""
    unroutable: list[str] = []

    def dial(address: str) -> str:
        if address in unroutable:
            raise NoRouteError("no way through bastion: it does not answer")
        return address

    def is_route_loss_detected() -> bool:
        try:
            return not client.request("GET", "/livez")
        except NoResponseError:
            return False
        except ProbePathError as error:
            return "through bastion" in str(error)

    with serve_api(certificate, {GOOD: never_respond}, timeout_s=0.05, dial=dial) as client:
        with pytest.raises(NoResponseError):
            client.request("GET", "/livez")
        unroutable.append(GOOD)
        until(is_route_loss_detected, "the look at the way")


def test_unroutable_endpoint_does_not_block_others(certificate):
    def dial(address: str) -> str:
        if address == OTHER:
            raise NoRouteError("no way through bastion: it does not answer")
        return address

    answers = {OTHER: never_respond, GOOD: lambda *_: make_json_response(200, {})}
    with serve_api(certificate, answers, dial=dial) as client:
        assert client.request("GET", "/livez").endpoint == GOOD


def test_all_endpoints_hanging_raises_no_response(certificate):
    with (
        serve_api(certificate, {GOOD: never_respond}, timeout_s=0.05) as client,
        pytest.raises(NoResponseError),
    ):
        client.request("GET", "/livez")


def test_write_probe_creates_then_renews_lease(certificate):
    created: set[str] = set()
    requests: list[str] = []

    def api(method: str, path: str, body: bytes) -> tuple[int, bytes]:
        requests.append(method)
        if method == "POST":
            created.add(json.loads(body)["kind"])
            return make_json_response(201, {})
        return make_json_response(200, {}) if "Lease" in created else make_status_response(404, "not found")

    with serve_api(certificate, {GOOD: api}) as client:
        probe = WriteProbe(client)
        assert probe.ask() == {"endpoint": GOOD}
        assert probe.ask() == {"endpoint": GOOD}
    assert created == {"Namespace", "Lease"}
    assert requests == ["PATCH", "POST", "POST", "PATCH", "PATCH"]


def test_etcd_errors_keep_api_message(certificate):
    with serve_api(
        certificate, {GOOD: lambda *_: make_status_response(500, "etcdserver: request timed out")}
    ) as client:
        with pytest.raises(ProbeRefusedError, match="request timed out"):
            WriteProbe(client).ask()
        with pytest.raises(ProbePathError, match="request timed out"):
            PodProxyClient(client, "vault", "vault-0", 8200, "https").request("GET", "/v1/sys/health")


def test_hung_pod_with_live_api_raises_no_response(certificate):
    def api(method: str, path: str, body: bytes) -> tuple[int, bytes] | None:
        return make_json_response(200, {}) if path == "/livez" else None

    def probe_pod() -> Exception:
        with (
            serve_api(certificate, {GOOD: api}, timeout_s=3.0) as client,
            pytest.raises((NoResponseError, ProbePathError)) as raised,
        ):
            pod = PodProxyClient(client, "vault", "vault-0", 8200, "https", timeout_s=0.1)
            pod.request("GET", "/v1/sys/health")
        return raised.value

    # On a busy host, the API server can miss the timeout too.
    error = retry_timeouts(probe_pod, lambda error: not isinstance(error, NoResponseError))
    assert "the pod" in str(error)


@pytest.mark.parametrize(
    ("code", "message", "error"),
    [
        (503, "error trying to reach service: dial tcp 10.244.0.7:8200: i/o timeout", NoResponseError),
        (503, "error trying to reach service: read: connection reset by peer", ProbeRefusedError),
        (
            503,
            "error trying to reach service: dial tcp 10.244.0.7:8200: connect: connection refused",
            ProbeRefusedError,
        ),
        (404, 'pods "vault-0" not found', ProbeRefusedError),
        (400, "address not allowed", ProbeRefusedError),
    ],
)
def test_proxy_errors_are_classified(certificate, code, message, error):
    with (
        serve_api(certificate, {GOOD: lambda *_: make_status_response(code, message)}) as client,
        pytest.raises(error),
    ):
        PodProxyClient(client, "vault", "vault-0", 8200, "https").request("GET", "/x")


def test_hedge_delay_scales_with_latency():
    assert [compute_hedge_delay(latency_s, 4.0) for latency_s in (0.01, 0.25, 3.0)] == [0.6, 1.0, 2.0]


class FakeMtuLimitedClient:
    """An API client configured with the targets that large and small requests can reach."""

    def __init__(self, large: tuple[str, ...], small: tuple[str, ...]) -> None:
        self._reached = {True: large, False: small}

    def request(self, method, path, body=None, *, headers, timeout_s) -> ApiProbeResponse:
        if ("api" if path == "/livez" else "pod") not in self._reached[len(str(headers)) > 1500]:
            raise NoResponseError("no answer")
        return ApiProbeResponse("one", 200 if path == "/livez" else 405, b"")


@pytest.mark.parametrize("large", [("api", "pod"), ("api",)])
def test_low_mtu_is_detected(large):
    proxy = PodProxyClient(FakeMtuLimitedClient(large, ("api", "pod")), "chains", "tron-0", 8090)
    assert proxy.accepts_large_packets() is ("pod" in large)


@pytest.mark.parametrize(("large", "small"), [((), ("api", "pod")), (("api",), ("api",)), ((), ())])
def test_inconclusive_mtu_probe_raises_path_error(large, small):
    with pytest.raises(ProbePathError):
        PodProxyClient(FakeMtuLimitedClient(large, small), "chains", "tron-0", 8090).accepts_large_packets()


def test_vault_503_is_reported_as_sealed(certificate):
    body = {"initialized": True, "sealed": True, "standby": True}
    paths: list[str] = []

    def api(method: str, path: str, _: bytes) -> tuple[int, bytes]:
        paths.append(path)
        return make_json_response(503, body)

    with serve_api(certificate, {GOOD: api}) as client:
        answer = probe_vault(PodProxyClient(client, "vault", "vault-1", 8200, "https"), "vault-1")
    assert answer == {"pod": "vault-1", **body}
    assert paths == ["/api/v1/namespaces/vault/pods/https:vault-1:8200/proxy/v1/sys/health"]


@pytest.mark.parametrize(("height", "age_s", "syncing"), [(9, 0, False), (9, 180, True), (0, 0, True)])
def test_chain_is_judged_by_its_head(certificate, height, age_s, syncing):
    def api(method: str, path: str, body: bytes) -> tuple[int, bytes]:
        block = {"number": hex(height), "timestamp": hex(int(time.time() - age_s))}
        return make_json_response(200, {"result": False if b"eth_syncing" in body else block})

    with serve_api(certificate, {GOOD: api}) as client:
        answer = ChainProbe("eth", "ethereum", PodProxyClient(client, "chains", "eth-0", 8545)).ask()
    assert (answer["syncing"], answer["height"]) == (syncing, height)
    assert answer["lag"] == (age_s // 12 if height else None)


def test_invalid_kubeconfig_error_hides_content():
    with pytest.raises(InputError, match="kubeconfig") as caught:
        ApiProbeClient({"a": GOOD}, Secret('{"clusters": [], "users": [], "hidden": "sesame"}'))
    assert "sesame" not in str(caught.value)


def test_read_tries_endpoints_in_sequence(certificate):
    requests: list[str] = []

    def make_handler(name: str, *answer: object) -> Answer:
        def respond(method: str, path: str, body: bytes) -> tuple[int, bytes]:
            requests.append(f"{name} {path}")
            return (
                make_status_response(500, "etcdserver: request timed out")
                if name == "ill"
                else make_json_response(200, {})
            )

        return respond

    with serve_api(certificate, {OTHER: make_handler("ill"), GOOD: make_handler("well")}) as client:
        assert [client.read("/api/v1/events").endpoint for _ in range(2)] == [GOOD] * 2
        assert requests == ["ill /api/v1/events", "well /api/v1/events", "well /api/v1/events"]
        assert client.read("/metrics", OTHER).status == 500


def test_read_retries_after_leader_change(certificate):
    answers = [make_status_response(500, "etcdserver: leader changed"), make_json_response(200, {})]
    with serve_api(certificate, {GOOD: lambda *_: answers.pop(0)}) as client:
        assert client.read("/api/v1/events").status == 200


def test_relay_outage_differs_from_api_outage(certificate):
    """With Omni, a single endpoint represents both Omni and all API servers."""
    config = kubeconfig(certificate[1])

    def connect_via_omni(port: int) -> ApiProbeClient:
        return ApiProbeClient({"omni": GOOD}, config, port=port, timeout_s=WAIT_TIMEOUT_S, relay="Omni")

    with serve_api(certificate, {GOOD: lambda *_: (502, b"proxy error\n")}) as client:
        (port,) = (endpoint._port for endpoint in client._endpoints.values())
        with (
            closing(connect_via_omni(port)) as omni,
            pytest.raises(NoResponseError, match="omni: Omni reaches no API server"),
        ):
            omni.request("GET", "/livez")
        assert client.request("GET", "/livez").status == 502, "what a pod may say through the API"
    with (
        closing(connect_via_omni(port)) as omni,
        pytest.raises(ProbePathError, match="omni: Omni does not answer"),
    ):
        omni.request("GET", "/livez")
