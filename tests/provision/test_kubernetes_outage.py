"""While the Kubernetes API is down, a plan does not wait for a timeout on every object."""

from __future__ import annotations

import json
from contextlib import suppress
from urllib.parse import urlsplit

import pytest
import urllib3

from meshlab.live import kubernetes_transport
from meshlab.live.kubernetes import KubernetesError, connect
from meshlab.live.secret import Secret
from meshlab.provision.state.connections import KUBECONFIG
from support.provision.operation_context import make_context

HOSTS = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
CONFIG = Secret(
    b"""
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: "https://127.0.0.1:1"}}]
users: [{name: test, user: {token: test}}]
"""
)
DISCOVERY = {"resources": [{"kind": "Node", "name": "nodes", "namespaced": False}]}


class FakeServers:
    """API servers that answer with a status by host. A host without one times out."""

    def __init__(self):
        self.statuses = {}
        self.contacted = []

    def send_request(self, pool, method, url, *arguments, **options):
        if url.endswith("/api/v1"):
            return urllib3.HTTPResponse(json.dumps(DISCOVERY).encode(), status=200)
        host = urlsplit(url).hostname
        self.contacted.append(host)
        if not self.statuses.get(host):
            raise urllib3.exceptions.ConnectTimeoutError
        return urllib3.HTTPResponse(b"{}", status=self.statuses[host])


@pytest.fixture
def servers(monkeypatch):
    servers = FakeServers()
    monkeypatch.setattr(kubernetes_transport, "send_request", servers.send_request)
    return servers


@pytest.fixture
def connections(target, servers):
    context = make_context(target)
    context.secret_store.update({KUBECONFIG: CONFIG})
    with context.connections as connections:
        yield connections


@pytest.mark.parametrize("status", [0, 500, 504])
def test_reads_fail_at_once_until_the_probe_session_ends(connections, servers, status):
    servers.statuses[HOSTS[0]] = status
    with connections.probe_session():
        for _ in range(10):
            with pytest.raises(KubernetesError) as raised:
                connections.kubernetes.find("v1", "Node", "worker-1")
            assert raised.value.code == status
    assert len(servers.contacted) == 4

    servers.statuses[HOSTS[0]] = 200
    assert connections.kubernetes.find("v1", "Node", "worker-1") == {}


@pytest.mark.parametrize("served", [200, 403, 404])
def test_intermittent_failures_do_not_stop_reads(connections, servers, served):
    statuses = [500, 0, 500, served] * 3
    with connections.probe_session():
        for status in statuses:
            servers.statuses[HOSTS[0]] = status
            with suppress(KubernetesError):
                connections.kubernetes.find("v1", "Node", "worker-1")
    assert len(servers.contacted) == len(statuses)


def test_unreachable_pod_does_not_stop_reads(connections, servers):
    with connections.probe_session():
        for _ in range(10):
            with pytest.raises(KubernetesError):
                connections.kubernetes.text("GET", "/api/v1/namespaces/chains/pods/tron-0/proxy/")
    assert len(servers.contacted) == 10


@pytest.mark.parametrize("survivor", HOSTS)
def test_read_tries_each_server_once_and_reports_the_survivors_error(servers, survivor):
    servers.statuses[survivor] = 500
    with (
        connect(CONFIG, endpoints=[f"https://{host}:1" for host in HOSTS]) as api,
        pytest.raises(KubernetesError) as raised,
    ):
        api.get("v1", "Node", "worker-1")
    assert (raised.value.code, servers.contacted) == (500, list(HOSTS))
