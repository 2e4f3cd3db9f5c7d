"""Test API probe failover: one unresponsive endpoint must not look like an API outage."""

from __future__ import annotations

import base64
import ipaddress
import json
import ssl
import threading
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

from meshlab.incident.collect.observe.api_client import ApiProbeClient, Reply, hedge_after
from meshlab.incident.collect.observe.live_probes import ChainProbe, PodLine, WriteProbe, probe_vault
from meshlab.incident.collect.observe.probes import NoPath, Refused, Silent
from meshlab.live.errors import NoWay
from meshlab.live.secret import Secret
from meshlab.model import InputError
from support.addresses import dialled, network
from support.clock import PATIENCE_S, until

Answer = Callable[[str, str, bytes], "tuple[int, bytes] | None"]
GOOD = f"{dialled(network(4))}.0.1"
OTHER = f"{dialled(network(4))}.0.2"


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
def serving(
    certificate: tuple[Path, str],
    answers: dict[str, Answer],
    patience_s: float = PATIENCE_S,
    dial: Callable[[str], str] = str,
) -> Iterator[ApiProbeClient]:
    """Start API servers on loopback addresses and yield a client. A handler that returns None hangs."""
    release = threading.Event()
    servers: list[ThreadingHTTPServer] = []
    port = 0
    for address, answer in answers.items():

        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            says = staticmethod(answer)

            def _serve(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
                response = self.says(self.command, self.path, body)
                if response is None:
                    release.wait(PATIENCE_S)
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
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()
        servers.append(server)
    client = ApiProbeClient(
        {a: a for a in answers}, kubeconfig(certificate[1]), port=port, patience_s=patience_s, dial=dial
    )
    try:
        yield client
    finally:
        release.set()
        client.close()
        for server in servers:
            server.shutdown()
            server.server_close()


def json_answer(status: int, data: object) -> tuple[int, bytes]:
    return status, json.dumps(data).encode()


def status(code: int, message: str) -> tuple[int, bytes]:
    return json_answer(code, {"kind": "Status", "apiVersion": "v1", "code": code, "message": message})


def silent(*_: object) -> None:
    return None


def test_a_silent_endpoint_costs_less_than_a_clients_patience(certificate, monkeypatch):
    with serving(certificate, {OTHER: silent, GOOD: lambda *_: json_answer(200, {})}) as client:
        assert client.ask("GET", "/livez").endpoint == GOOD
        monkeypatch.setattr(
            "meshlab.incident.collect.observe.api_client.HEDGE_S", PATIENCE_S
        )  # disables hedging
        assert client.ask("GET", "/livez", patience_s=60.0).endpoint == GOOD


def test_a_server_that_came_back_at_another_address_is_found_there(certificate):
    """A restarted instance gets a new public address. The client resolves it only after a failure."""
    addresses = [OTHER, GOOD]
    with serving(
        certificate, {GOOD: lambda *_: json_answer(200, {})}, dial=lambda _: addresses.pop(0)
    ) as client:
        with pytest.raises(Silent):
            client.ask("GET", "/livez")
        until(lambda: not addresses, "the second look for it")
        assert [client.ask("GET", "/livez").status for _ in range(3)] == [200] * 3


def test_a_server_to_which_no_way_leads_is_no_silent_one(certificate):
    """Losing an SSH bastion is not an outage of the servers behind it."""
    unroutable: list[str] = []

    def dial(address: str) -> str:
        if address in unroutable:
            raise NoWay("no way through bastion: it does not answer")
        return address

    def is_route_loss_detected() -> bool:
        try:
            return not client.ask("GET", "/livez")
        except Silent:
            return False
        except NoPath as error:
            return "through bastion" in str(error)

    with serving(certificate, {GOOD: silent}, patience_s=0.5, dial=dial) as client:
        with pytest.raises(Silent):
            client.ask("GET", "/livez")
        unroutable.append(GOOD)
        until(is_route_loss_detected, "the look at the way")


def test_one_server_behind_a_dead_ssh_host_keeps_nobody_from_the_others(certificate):
    def dial(address: str) -> str:
        if address == OTHER:
            raise NoWay("no way through bastion: it does not answer")
        return address

    answers = {OTHER: silent, GOOD: lambda *_: json_answer(200, {})}
    with serving(certificate, answers, dial=dial) as client:
        assert client.ask("GET", "/livez").endpoint == GOOD


def test_when_every_endpoint_is_silent_so_is_the_api(certificate):
    with serving(certificate, {GOOD: silent}, patience_s=0.5) as client, pytest.raises(Silent):
        client.ask("GET", "/livez")


def test_a_write_makes_its_lease_once_and_then_renews_it(certificate):
    created: set[str] = set()
    requests: list[str] = []

    def api(method: str, path: str, body: bytes) -> tuple[int, bytes]:
        requests.append(method)
        if method == "POST":
            created.add(json.loads(body)["kind"])
            return json_answer(201, {})
        return json_answer(200, {}) if "Lease" in created else status(404, "not found")

    with serving(certificate, {GOOD: api}) as client:
        probe = WriteProbe(client)
        assert probe.ask() == {"endpoint": GOOD}
        assert probe.ask() == {"endpoint": GOOD}
    assert created == {"Namespace", "Lease"}
    assert requests == ["PATCH", "POST", "POST", "PATCH", "PATCH"]


def test_an_api_without_its_etcd_refuses_the_write_in_its_own_words(certificate):
    with serving(certificate, {GOOD: lambda *_: status(500, "etcdserver: request timed out")}) as client:
        with pytest.raises(Refused, match="request timed out"):
            WriteProbe(client).ask()
        with pytest.raises(NoPath, match="request timed out"):
            PodLine(client, "vault", "vault-0", 8200, "https").ask("GET", "/v1/sys/health")


def test_a_pod_that_does_not_answer_is_silent_while_the_api_does(certificate):
    def api(method: str, path: str, body: bytes) -> tuple[int, bytes] | None:
        return json_answer(200, {}) if path == "/livez" else None

    with (
        serving(certificate, {GOOD: api}, patience_s=3.0) as client,
        pytest.raises(Silent, match="the pod"),
    ):
        PodLine(client, "vault", "vault-0", 8200, "https").ask("GET", "/v1/sys/health")


@pytest.mark.parametrize(
    ("code", "message", "error"),
    [
        (503, "error trying to reach service: dial tcp 10.244.0.7:8200: i/o timeout", Silent),
        (503, "error trying to reach service: read: connection reset by peer", Refused),
        (
            503,
            "error trying to reach service: dial tcp 10.244.0.7:8200: connect: connection refused",
            Refused,
        ),
        (404, 'pods "vault-0" not found', Refused),
        (400, "address not allowed", Refused),
    ],
)
def test_the_proxys_errors_tell_pod_from_api(certificate, code, message, error):
    with serving(certificate, {GOOD: lambda *_: status(code, message)}) as client, pytest.raises(error):
        PodLine(client, "vault", "vault-0", 8200, "https").ask("GET", "/x")


def test_where_all_answers_are_slow_the_next_server_is_asked_later_and_still_in_time():
    assert [hedge_after(latency_s, 4.0) for latency_s in (0.01, 0.25, 3.0)] == [0.6, 1.0, 2.0]


class Ways:
    """An API client configured with the targets that large and small requests can reach."""

    def __init__(self, large: tuple[str, ...], small: tuple[str, ...]) -> None:
        self._reached = {True: large, False: small}

    def ask(self, method, path, body=None, *, headers, patience_s) -> Reply:
        if ("api" if path == "/livez" else "pod") not in self._reached[len(str(headers)) > 1500]:
            raise Silent("no answer")
        return Reply("one", 200 if path == "/livez" else 405, b"")


@pytest.mark.parametrize("large", [("api", "pod"), ("api",)])
def test_a_way_is_narrow_where_only_small_questions_reach_the_pod(large):
    proxy = PodLine(Ways(large, ("api", "pod")), "chains", "tron-0", 8090)
    assert proxy.takes_large() is ("pod" in large)


@pytest.mark.parametrize(("large", "small"), [((), ("api", "pod")), (("api",), ("api",)), ((), ())])
def test_nothing_is_known_of_a_way_where_the_pod_is_silent_or_our_own_way_is_narrow(large, small):
    with pytest.raises(NoPath):
        PodLine(Ways(large, small), "chains", "tron-0", 8090).takes_large()


def test_a_sealed_vault_answers_503_and_is_sealed_not_silent(certificate):
    body = {"initialized": True, "sealed": True, "standby": True}
    paths: list[str] = []

    def api(method: str, path: str, _: bytes) -> tuple[int, bytes]:
        paths.append(path)
        return json_answer(503, body)

    with serving(certificate, {GOOD: api}) as client:
        answer = probe_vault(PodLine(client, "vault", "vault-1", 8200, "https"), "vault-1")
    assert answer == {"pod": "vault-1", **body}
    assert paths == ["/api/v1/namespaces/vault/pods/https:vault-1:8200/proxy/v1/sys/health"]


@pytest.mark.parametrize(
    ("role", "reply", "syncing", "lag"),
    [
        ("solana", {"result": "ok"}, False, 0.0),
        ("solana", {"error": {"code": -32005, "data": {"numSlotsBehind": 140}}}, True, 140.0),
        ("ethereum", {"result": False}, False, 0.0),
        ("ethereum", {"result": {"currentBlock": "0x10", "highestBlock": "0x20"}}, True, 16.0),
        ("tron", {"block_header": {"raw_data": {"timestamp": 0}}}, True, None),
    ],
)
def test_each_chain_is_asked_in_its_own_words(certificate, role, reply, syncing, lag):
    with serving(certificate, {GOOD: lambda *_: json_answer(200, reply)}) as client:
        answer = ChainProbe(role, role, PodLine(client, "chains", f"{role}-0", 8899)).ask()
    assert answer["syncing"] is syncing
    assert lag is None or answer["lag"] == lag


def test_a_kubeconfig_that_cannot_be_used_is_said_without_showing_it():
    with pytest.raises(InputError, match="kubeconfig") as caught:
        ApiProbeClient({"a": GOOD}, Secret('{"clusters": [], "users": [], "hidden": "sesame"}'))
    assert "sesame" not in str(caught.value)


def test_a_long_answer_is_asked_for_once_and_the_next_server_is_tried_where_one_refuses(certificate):
    requests: list[str] = []

    def make_handler(name: str, *answer: object) -> Answer:
        def respond(method: str, path: str, body: bytes) -> tuple[int, bytes]:
            requests.append(f"{name} {path}")
            return status(500, "etcdserver: request timed out") if name == "ill" else json_answer(200, {})

        return respond

    with serving(certificate, {OTHER: make_handler("ill"), GOOD: make_handler("well")}) as client:
        assert [client.read("/api/v1/events").endpoint for _ in range(2)] == [GOOD] * 2
        assert requests == ["ill /api/v1/events", "well /api/v1/events", "well /api/v1/events"]
        assert client.read("/metrics", OTHER).status == 500


def test_a_long_answer_is_asked_for_again_where_etcd_had_no_leader(certificate):
    answers = [status(500, "etcdserver: leader changed"), json_answer(200, {})]
    with serving(certificate, {GOOD: lambda *_: answers.pop(0)}) as client:
        assert client.read("/api/v1/events").status == 200


def test_behind_a_relay_its_own_silence_is_told_from_that_of_the_api(certificate):
    """With Omni, a single endpoint represents both Omni and all API servers."""
    config = kubeconfig(certificate[1])

    def connect_via_omni(port: int) -> ApiProbeClient:
        return ApiProbeClient({"omni": GOOD}, config, port=port, patience_s=PATIENCE_S, relay="Omni")

    with serving(certificate, {GOOD: lambda *_: (502, b"proxy error\n")}) as client:
        (port,) = (endpoint._port for endpoint in client._endpoints.values())
        with (
            closing(connect_via_omni(port)) as omni,
            pytest.raises(Silent, match="omni: Omni reaches no API server"),
        ):
            omni.ask("GET", "/livez")
        assert client.ask("GET", "/livez").status == 502, "what a pod may say through the API"
    with closing(connect_via_omni(port)) as omni, pytest.raises(NoPath, match="omni: Omni does not answer"):
        omni.ask("GET", "/livez")
