"""Test exec, port-forward and Secret refresh through the API server and the kubelet."""

from __future__ import annotations

import json
import re
import socket
import ssl
import subprocess
import threading
from collections.abc import Iterator

import pytest

from fakes import manifests
from fakes.kubelab import KubeLab, is_ready, wait_for
from meshlab.emulate.network.addresses import loopback
from meshlab.live.key_pair import load_key_pair
from meshlab.live.kubernetes import KubernetesApi, KubernetesError, connect
from meshlab.live.kubernetes_streams import fetch_pod_certificate, run
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from support.clock import WAIT_TIMEOUT_S

POD = "streamed"


@pytest.fixture(scope="module")
def api(lab: KubeLab) -> Iterator[KubernetesApi]:
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "pair"}, "stringData": {"a": "1"}}
    pod = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": POD},
        "spec": {
            "tolerations": [{"operator": "Exists"}],  # Avoid eviction when a busy host delays heartbeats.
            "containers": [{"name": "main", "image": "example/one"}],
            "volumes": [{"name": "pair", "secret": {"secretName": "pair"}}],
        },
    }
    lab.kubectl("apply", "-f", "-", stdin=manifests.render_list(secret, pod))
    wait_for(lambda: is_ready(lab.get("pod", POD)), "the pod to run")
    with connect(Secret(json.dumps(lab.kubeconfig()))) as client:
        yield client


def test_exec_returns_output(api: KubernetesApi) -> None:
    assert run(api, "default", POD, "main", ["cat", "a b"]) == b"main: cat a b"


def test_exec_failure_reports_reason(api: KubernetesApi) -> None:
    with pytest.raises(KubernetesError, match=f"false in {POD}: no") as failed:
        run(api, "default", POD, "main", ["false"])
    assert failed.value.code == 400
    with pytest.raises(KubernetesError) as missing:
        run(api, "default", "nobody", "main", ["true"])
    assert missing.value.code == 404


def test_pod_certificate_is_readable_through_port_forward(api: KubernetesApi, lab: KubeLab) -> None:
    pair = pki.issue(pki.create_ca("ecdsa", common_name="own"), usage="server", common_name="pod")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.num_tickets = 0  # the client may have closed before a session ticket is written
    load_key_pair(context, pair.certificate.encode(), pair.key.reveal_bytes())
    host = loopback(lab.get("pod", POD)["status"]["podIP"])
    with socket.create_server((host, 0)) as listener:
        received: list[bytes] = []

        def serve() -> None:
            accepted, _ = listener.accept()
            with accepted, context.wrap_socket(accepted, server_side=True) as secured:
                received.append(secured.recv(1))

        server_thread = threading.Thread(target=serve, daemon=True)
        server_thread.start()
        port = listener.getsockname()[1]
        assert fetch_pod_certificate(api, "default", POD, port).strip() == pair.certificate.strip()
        server_thread.join(WAIT_TIMEOUT_S)
        assert received == [b""]  # The handshake completed.
    with pytest.raises(KubernetesError, match=f"{POD} port {port}"):
        fetch_pod_certificate(api, "default", POD, port)


def kubectl_exec(lab, *command):
    """Repeat only if kubectl reports that it discarded the reply: a client race in 1.32 (kubernetes#131189)."""
    for _ in range(5):
        result = lab.try_kubectl("exec", POD, "--", *command)
        if "Unknown stream id" not in result.stderr:
            return result
    pytest.fail(result.stderr)


def test_kubectl_exec_reports_output_and_exit_code(api: KubernetesApi, lab: KubeLab) -> None:
    result = kubectl_exec(lab, "cat", "a")
    assert (result.returncode, result.stdout) == (0, "main: cat a"), result.stderr
    failed = kubectl_exec(lab, "false")
    assert (failed.returncode, failed.stderr.splitlines()[0]) == (3, "no")


def test_kubectl_port_forward_handles_repeated_connections(api: KubernetesApi, lab: KubeLab) -> None:
    host = loopback(lab.get("pod", POD)["status"]["podIP"])
    large_payload = bytes(range(256)) * 400
    with socket.create_server((host, 0)) as listener:
        listener.settimeout(WAIT_TIMEOUT_S)
        argv = lab.argv("port-forward", "--address=127.0.0.1", POD, f":{listener.getsockname()[1]}")
        with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True, env=lab.environment()) as kubectl:
            try:
                assert kubectl.stdout
                (port,) = re.findall(r":(\d+) ->", kubectl.stdout.readline())
                for payload in (b"first", large_payload):
                    with socket.create_connection(("127.0.0.1", int(port)), WAIT_TIMEOUT_S) as caller:
                        caller.sendall(payload)
                        with listener.accept()[0] as pod, pod.makefile("rb") as pod_input:
                            pod.sendall(pod_input.read(len(payload))[::-1])
                        with caller.makefile("rb") as response:
                            assert response.read() == payload[::-1]
            finally:
                kubectl.kill()


def test_annotating_pod_refreshes_mounted_secret(api: KubernetesApi, lab: KubeLab) -> None:
    lab.kubectl("patch", "secret", "pair", "-p", '{"stringData":{"a":"2"}}')
    lab.kubectl("annotate", "pod", POD, "touched=yes")
    wait_for(lambda: lab.runtime.seen[f"default/{POD}"][1]["pair"]["a"] == b"2", "the new file")
