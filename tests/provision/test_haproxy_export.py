"""The exported HAProxy configuration does what the spec's `proxy` states. Real HAProxy judges it."""

from __future__ import annotations

import base64
import http.client
import queue
import socket
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

import meshlab
from meshlab.live.target import Target
from meshlab.provision.export.haproxy import (
    HAPROXY_FILE,
    LOCAL_HAPROXY_FILE,
    describe_proxy_gaps,
    export_haproxy_files,
)
from support import needs
from support.chain_designs import EXPOSED, build_pair
from support.clock import until
from support.exports import export_files
from support.real_proxy import find_haproxy

PROXY = {"max-in-flight": 24, "retries": 1, "health-check": "2s"}
CALL = b'{"jsonrpc":"2.0","id":1,"method":"eth_blockNumber"}'
WAIT_S = 60


def render(cluster):
    return export_haproxy_files(cluster.topology)[HAPROXY_FILE]


def list_values(cluster, keyword):
    """Return the last argument before the options of each `bind` or `server` line of the chains."""
    lines = [line.split() for line in render(cluster).partition("\nlisten ")[2].splitlines()]
    return [words[2 if keyword == "server" else 1] for words in lines if words[:1] == [keyword]]


def test_the_servers_are_the_node_ports_of_the_exported_service():
    cluster = build_pair().update("ethereum", proxy=PROXY, expose=EXPOSED | {"node-port": 31000})
    files = export_files(cluster.topology, Target.live())
    assert "nodePort: 31000" in files["kubernetes.yaml"] and files[HAPROXY_FILE] == render(cluster)
    machines = cluster["ethereum"].machines
    assert list_values(cluster, "server") == [f"{cluster[name].address}:31000" for name in machines]
    assert describe_proxy_gaps(cluster.topology) == []


def test_there_is_no_file_without_a_proxy():
    assert export_haproxy_files(build_pair().topology) == {}


@pytest.mark.parametrize("settings", [{}, {"expose": EXPOSED | {"type": "LoadBalancer"}}])
def test_a_chain_without_node_ports_gets_a_warning(settings):
    [gap] = describe_proxy_gaps(build_pair().update("ethereum", proxy=PROXY, **settings).topology)
    assert "NodePort" in gap


def build_awkward_design():
    """It has two Services of one chain, a machine without an address, and extreme times."""
    cluster = meshlab.load("hardened").update("ethereum", machines=["worker-2"], proxy=PROXY)
    cluster = cluster.add_workload("archive", like="ethereum", machines=["worker-5"], mode="archive")
    cluster = cluster.update("solana", proxy={"health-check": "10.5ms"}, request_timeout="0.1ms")
    return cluster.update("tron", proxy={"retries": 0}, request_timeout="100d").update("worker-3", address="")


def test_each_service_has_its_own_port_on_loopback():
    addresses = list_values(build_awkward_design(), "bind")
    assert len(set(addresses)) == 4 and all(address.startswith("127.0.0.1:") for address in addresses)


def test_haproxy_accepts_the_file_without_a_warning(tmp_path):
    """The machine without an address gets a name that resolves without DNS."""
    text = render(build_awkward_design()).replace(" worker-3:", " localhost:")
    (tmp_path / HAPROXY_FILE).write_text(text, encoding="utf-8")
    subprocess.run([find_haproxy(), "-c", "-dW", "-f", tmp_path / HAPROXY_FILE], check=True)


class Replica(BaseHTTPRequestHandler):
    """Its server's `mode` is an HTTP status, "closes", "hangs" or "busy". The last two answer no check."""

    def do_POST(self):
        self.server.calls.put(self.rfile.read(int(self.headers["Content-Length"])))
        self._answer(200 if self.server.mode == "busy" else self.server.mode)

    def do_GET(self):
        self._answer("hangs" if self.server.mode in ("hangs", "busy") else 200)

    def _answer(self, mode):
        if mode == "hangs":
            self.server.released.wait(WAIT_S)
        elif mode != "closes":
            self.send_response(mode)
            self.end_headers()

    def log_message(self, *_):
        pass


class RunningProxy:
    """HAProxy with the exported file, in which only the addresses are replaced."""

    def __init__(self, stack, folder, modes, local="", **settings):
        cluster = build_pair().update("ethereum", expose=EXPOSED, **settings)
        text = render(cluster)
        self.calls, self.released = queue.Queue(), threading.Event()
        for address, mode in zip(list_values(cluster, "server"), modes, strict=True):
            text = text.replace(address, f"127.0.0.1:{self._start_replica(stack, mode)}")
        self.listeners = {
            port: stack.enter_context(socket.create_server(("127.0.0.1", 0))) for port in (8545, 8405, 443)
        }
        for port, listener in self.listeners.items():
            text = text.replace(f"bind 127.0.0.1:{port}", f"bind fd@{listener.fileno()}")
        text = text.replace("port 8405", f"port {self.listeners[8405].getsockname()[1]}")
        (folder / HAPROXY_FILE).write_text(text, encoding="utf-8")
        (folder / LOCAL_HAPROXY_FILE).write_text(local.replace(":443", f"fd@{self.listeners[443].fileno()}"))
        command = [
            find_haproxy(),
            "-n",
            "100",
            "-f",
            folder / HAPROXY_FILE,
            "-f",
            folder / LOCAL_HAPROXY_FILE,
        ]
        descriptors = [listener.fileno() for listener in self.listeners.values()]
        stack.callback(stack.enter_context(subprocess.Popen(command, pass_fds=descriptors)).kill)
        stack.callback(self.released.set)

    def _start_replica(self, stack, mode):
        if mode == "refuses":
            unused = stack.enter_context(socket.socket())
            unused.bind(("127.0.0.1", 0))
            return unused.getsockname()[1]
        server = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Replica))
        server.mode, server.calls, server.released = mode, self.calls, self.released
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        stack.callback(server.shutdown)
        return server.server_port

    def _send(self, port, *request):
        connection = http.client.HTTPConnection(*self.listeners[port].getsockname(), timeout=WAIT_S)
        try:
            connection.request(*request)
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    def post(self):
        return self._send(8545, "POST", "/", CALL)[0]

    def read_metrics(self):
        return self._send(8405, "GET", "/metrics")[1]

    def has_status(self, kind, server, state):
        line = f'haproxy_server_{kind}{{proxy="ethereum",server="{server}",state="{state}"}} 1'
        return line in self.read_metrics().splitlines()


@pytest.fixture
def start(tmp_path):
    with ExitStack() as stack:
        yield lambda *modes, **settings: RunningProxy(stack, tmp_path, modes, **settings)


def test_the_example_for_the_owners_additions_serves_a_chain_with_tls_and_a_login(
    start, tmp_path, monkeypatch
):
    def post(**headers):
        context = ssl.create_default_context(cafile=pem)
        address = proxy.listeners[443].getsockname()
        with closing(http.client.HTTPSConnection(*address, context=context, timeout=WAIT_S)) as connection:
            connection.request("POST", "/", CALL, headers)
            return connection.getresponse().status

    openssl, pem = needs.find_program("openssl") or needs.skip("openssl"), tmp_path / "rpc.pem"
    create = "req -x509 -newkey ed25519 -nodes -subj /CN=rpc -addext subjectAltName=IP:127.0.0.1 -keyout -"
    pem.write_bytes(subprocess.check_output([openssl, *create.split()], stderr=subprocess.DEVNULL))
    digest = subprocess.check_output([openssl, "passwd", "-5", "word"], text=True)
    monkeypatch.setenv("CALLER_PASSWORD_HASH", digest.strip())
    template = export_haproxy_files(build_pair().update("ethereum", proxy=PROXY).topology)[LOCAL_HAPROXY_FILE]
    example = "".join(f"{line[2:]}\n" for line in template.splitlines()[1:])

    proxy = start(200, 200, proxy={"retries": 0}, local=example.replace("/etc/haproxy/rpc.pem", str(pem)))
    assert post() == 401
    assert post(Authorization=f"Basic {base64.b64encode(b'NAME:word').decode()}") == 200


def test_a_refused_connection_fails_no_request_even_without_retries(start):
    proxy = start(200, "refuses", proxy={"health-check": "1h"})
    assert [proxy.post() for _ in range(4)] == [200] * 4


@pytest.mark.parametrize("mode", ["closes", 500, 503])
@pytest.mark.parametrize(("retries", "successes"), [(0, 2), (1, 4)])
def test_a_failed_post_is_retried_on_the_other_replica(start, mode, retries, successes):
    proxy = start(mode, 200, proxy={"retries": retries})
    assert [proxy.post() for _ in range(4)].count(200) == successes


def test_a_timeout_is_not_retried(start):
    proxy = start("hangs", 200, proxy={"retries": 1, "health-check": "1h"}, request_timeout="500ms")
    assert proxy.post() == 504


def test_requests_beyond_the_limit_are_rejected_without_reaching_a_replica(start):
    proxy = start("hangs", "hangs", proxy={"max-in-flight": 2, "health-check": "1h"})
    with ThreadPoolExecutor(4) as pool:
        for _ in range(4):
            pool.submit(proxy.post)
            assert proxy.calls.get(timeout=WAIT_S) == CALL
        status = proxy.post()
        proxy.released.set()
    assert status == 503 and proxy.calls.empty()


@pytest.mark.parametrize(
    ("mode", "settings"),
    [("refuses", {"retries": 0}), ("hangs", {"health-check": "500ms"}), ("hangs", {"retries": 0})],
    ids=str,
)
def test_health_checks_remove_a_closed_node_port_and_a_hung_replica(start, mode, settings):
    proxy = start(mode, 200, proxy=settings)
    until(lambda: proxy.has_status("status", "worker-2", "DOWN"), "the replica to be removed")
    until(lambda: proxy.has_status("check_status", "worker-5", "L7OK"), "the other replica to pass")


def test_a_replica_that_is_too_busy_for_the_check_stays_while_it_answers_callers(start):
    proxy = start("busy", 200, proxy={"health-check": "4s"})

    def passes_under_load():
        return proxy.post() == 200 and proxy.has_status("check_status", "worker-2", "L7OK")

    until(passes_under_load, "the busy replica to pass a check")
