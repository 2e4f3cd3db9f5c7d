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
from fakes.kubelab import Lab, ready, wait_for
from meshlab.emulate.network.addresses import loopback
from meshlab.live.key_pair import load_pair
from meshlab.live.kubernetes import KubernetesApi, KubernetesError, connect
from meshlab.live.kubernetes_streams import certificate, run
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from support.clock import PATIENCE_S

POD = "streamed"


@pytest.fixture(scope="module")
def api(lab: Lab) -> Iterator[KubernetesApi]:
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
    lab.kubectl("apply", "-f", "-", stdin=manifests.text(secret, pod))
    wait_for(lambda: ready(lab.get("pod", POD)), "the pod to run")
    with connect(Secret(json.dumps(lab.kubeconfig()))) as client:
        yield client


def test_a_command_says_what_it_wrote(api: KubernetesApi) -> None:
    assert run(api, "default", POD, "main", ["cat", "a b"]) == b"main: cat a b"


def test_a_command_that_fails_says_why(api: KubernetesApi) -> None:
    with pytest.raises(KubernetesError, match=f"false in {POD}: no") as failed:
        run(api, "default", POD, "main", ["false"])
    assert failed.value.code == 400
    with pytest.raises(KubernetesError) as missing:
        run(api, "default", "nobody", "main", ["true"])
    assert missing.value.code == 404


def test_the_certificate_that_a_pod_shows_is_seen_through_the_api(api: KubernetesApi, lab: Lab) -> None:
    pair = pki.issue(pki.new_authority("ecdsa", common_name="own"), usage="server", common_name="pod")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.num_tickets = 0  # the client may have closed before a session ticket is written
    load_pair(context, pair.certificate.encode(), pair.key.reveal_bytes())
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
        assert certificate(api, "default", POD, port).strip() == pair.certificate.strip()
        server_thread.join(PATIENCE_S)
        assert received == [b""]  # The handshake completed.
    with pytest.raises(KubernetesError, match=f"{POD} port {port}"):
        certificate(api, "default", POD, port)


def kubectl_exec(lab, *command):
    """Repeat only if kubectl reports that it discarded the reply: a client race in 1.32 (kubernetes#131189)."""
    for _ in range(5):
        result = lab.try_kubectl("exec", POD, "--", *command)
        if "Unknown stream id" not in result.stderr:
            return result
    pytest.fail(result.stderr)


def test_kubectl_runs_a_command_and_tells_how_it_ended(api: KubernetesApi, lab: Lab) -> None:
    result = kubectl_exec(lab, "cat", "a")
    assert (result.returncode, result.stdout) == (0, "main: cat a"), result.stderr
    failed = kubectl_exec(lab, "false")
    assert (failed.returncode, failed.stderr.splitlines()[0]) == (3, "no")


def test_kubectl_forwards_a_port_for_one_connection_after_another(api: KubernetesApi, lab: Lab) -> None:
    host = loopback(lab.get("pod", POD)["status"]["podIP"])
    large_payload = bytes(range(256)) * 400
    with socket.create_server((host, 0)) as listener:
        listener.settimeout(PATIENCE_S)
        argv = lab.argv("port-forward", "--address=127.0.0.1", POD, f":{listener.getsockname()[1]}")
        with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True, env=lab.environment()) as kubectl:
            try:
                assert kubectl.stdout
                (port,) = re.findall(r":(\d+) ->", kubectl.stdout.readline())
                for payload in (b"first", large_payload):
                    with socket.create_connection(("127.0.0.1", int(port)), PATIENCE_S) as caller:
                        caller.sendall(payload)
                        with listener.accept()[0] as pod, pod.makefile("rb") as pod_input:
                            pod.sendall(pod_input.read(len(payload))[::-1])
                        with caller.makefile("rb") as response:
                            assert response.read() == payload[::-1]
            finally:
                kubectl.kill()


def test_a_changed_secret_reaches_a_running_pod_when_the_pod_is_touched(api: KubernetesApi, lab: Lab) -> None:
    lab.kubectl("patch", "secret", "pair", "-p", '{"stringData":{"a":"2"}}')
    lab.kubectl("annotate", "pod", POD, "touched=yes")
    wait_for(lambda: lab.runtime.seen[f"default/{POD}"][1]["pair"]["a"] == b"2", "the new file")
