"""etcd, kube-apiserver, kube-scheduler and optionally kube-controller-manager on loopback, without kubelets."""

from __future__ import annotations

import http.client
import json
import os
import secrets
import shutil
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.parse import urljoin

import psutil

from meshlab.emulate.network.ports import free_port
from meshlab.importers.snapshot.kinds import KUBERNETES_KINDS
from meshlab.live.talos import pki

Object = dict[str, Any]
PROGRAMS = ("etcd", "kube-apiserver", "kube-scheduler")
_MAX_IDLE_S = 30.0
"""kube-apiserver closes idle connections, so an older one is replaced before a request."""
AUDIT_POLICY = "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: Metadata, users: [reader]}]"


def find(program: str) -> str:
    """Return a program's path from MESHLAB_VENDOR_BIN, this environment or PATH; empty if it is absent."""
    folders = (os.environ.get("MESHLAB_VENDOR_BIN"), str(Path(sys.executable).parent), os.environ.get("PATH"))
    return shutil.which(program, path=os.pathsep.join(filter(None, folders))) or ""


def wait_for(probe: Callable[[], Any], description: str, timeout: float = 120.0) -> Any:
    """Poll until the probe returns a true value, and return it."""
    deadline = time.monotonic() + timeout
    pause = 0.01
    while time.monotonic() < deadline:
        time.sleep(pause)
        if result := probe():
            return result
        pause = min(pause * 1.5, 0.5)
    raise TimeoutError(f"timed out waiting for {description}")


class ControlPlane:
    """A client of the core API, and the scheduler's process."""

    scheduler: psutil.Process
    kubeconfigs: dict[str, str]
    """The kubeconfig of ``admin``, and of ``reader``, who has no permissions until `grant` is called."""

    def __init__(self, port: int, ca_pem: str, token: str) -> None:
        context = ssl.create_default_context(cadata=ca_pem)
        self.connection = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=120)
        self._token = token
        self._ca_pem = ca_pem
        self._last_used_at = time.monotonic()

    def connect(self) -> ControlPlane:
        """Return a client with its own connection, for another thread."""
        return ControlPlane(self.connection.port, self._ca_pem, self._token)

    def watch(self, path: str) -> Iterator[tuple[str, Object]]:
        """Yield the type and the object of each change, until the server stops. This occupies the connection."""
        self.connection.timeout = None
        headers = {"Authorization": f"Bearer {self._token}"}
        self.connection.request(
            "GET", f"{path}?watch=true&resourceVersion=0&timeoutSeconds=86400", headers=headers
        )
        for line in self.connection.getresponse():
            event = json.loads(line)
            if event.get("type", "ERROR") == "ERROR":
                raise RuntimeError(f"WATCH {path}: {event}")
            yield event["type"], event["object"]

    def call(self, method: str, path: str, body: Object | None = None, *, patch_type: str = "merge") -> Any:
        """Send one request and return the decoded response. A relative path is below /api/v1."""
        if time.monotonic() > self._last_used_at + _MAX_IDLE_S:
            self.connection.close()
        self._last_used_at = time.monotonic()
        content = f"application/{patch_type}-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": content}
        self.connection.request(
            method, urljoin("/api/v1/", path), json.dumps(body).encode() if body else None, headers
        )
        response = self.connection.getresponse()
        text = response.read().decode()
        if response.status >= 300:
            raise RuntimeError(f"{method} {path}: {text}")
        return json.loads(text)

    def create(self, item: Object) -> Any:
        """Create an object with its status, as if its controller had run."""
        resource = KUBERNETES_KINDS[item["kind"]]
        path = f"/apis/{resource.api_version}/" if resource.group else ""
        if resource.namespaced:
            path += f"namespaces/{item['metadata']['namespace']}/"
        path += resource.plural
        created = self.call("POST", path, {"apiVersion": resource.api_version, **item})
        if item.get("status"):
            self.call("PATCH", f"{path}/{item['metadata']['name']}/status", {"status": item["status"]})
        return created

    def grant(self, role: Object, user: str = "reader") -> None:
        """Create a ClusterRole and bind it to a user."""
        group = "rbac.authorization.k8s.io"
        binding = {
            "metadata": role["metadata"],
            "roleRef": {"apiGroup": group, "kind": "ClusterRole", "name": role["metadata"]["name"]},
            "subjects": [{"apiGroup": group, "kind": "User", "name": user}],
        }
        self.call("POST", f"/apis/{group}/v1/clusterroles", role)
        self.call("POST", f"/apis/{group}/v1/clusterrolebindings", binding)
        rule = role["rules"][0]
        request = {"verb": rule["verbs"][0], "group": rule["apiGroups"][0], "resource": rule["resources"][0]}
        review = {"spec": {"user": user, "resourceAttributes": request}}
        path = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
        wait_for(lambda: self.call("POST", path, review)["status"]["allowed"], "the role binding")

    def is_healthy(self) -> bool:
        """Return whether all of the API server's health checks pass."""
        self.connection.request("GET", "/healthz", headers={"Authorization": f"Bearer {self._token}"})
        return self.connection.getresponse().read() == b"ok"

    def ready(self) -> bool:
        """Return whether the API server has created the default namespace."""
        try:
            return bool(self.call("GET", "namespaces/default"))
        except OSError, RuntimeError:
            self.connection.close()
            return False


@contextmanager
def control_plane(
    *, scheduler: bool = True, audit_log: Path | None = None, controller_flags: Sequence[str] = ()
) -> Iterator[ControlPlane]:
    """Run the servers for the duration of the block.

    Requests by ``reader`` are written to `audit_log`. kube-controller-manager runs if it is given flags.
    """
    with TemporaryDirectory() as folder, ExitStack() as stack:

        def write(name: str, text: str) -> str:
            Path(folder, name).write_text(text)
            return str(Path(folder, name))

        def start(program: str, *arguments: str) -> int:
            log = stack.enter_context(Path(folder, f"{program}.log").open("w"))
            process = stack.enter_context(
                subprocess.Popen([find(program), *arguments], stdout=log, stderr=log)
            )
            stack.callback(process.kill)
            return process.pid

        ca = pki.create_ca("ecdsa", common_name="benchmark")
        token = secrets.token_hex()
        port = free_port()
        server_pair = pki.issue(ca, usage="server", common_name="kube-apiserver", addresses=["127.0.0.1"])
        key = write("serving.key", pki.standard_key_pem(server_pair.key).reveal())
        etcd_client_url, etcd_peer_url = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        start(
            "etcd",
            f"--data-dir={folder}/etcd",
            "--unsafe-no-fsync",
            f"--listen-client-urls={etcd_client_url}",
            f"--advertise-client-urls={etcd_client_url}",
            f"--listen-peer-urls={etcd_peer_url}",
            f"--initial-advertise-peer-urls={etcd_peer_url}",
            f"--initial-cluster=default={etcd_peer_url}",
        )
        tokens = {"admin": token, "reader": secrets.token_hex()}
        users = f"{token},admin,1,system:masters\n{tokens['reader']},reader,2"
        audit = [f"--audit-policy-file={write('audit.yaml', AUDIT_POLICY)}", f"--audit-log-path={audit_log}"]
        start(
            "kube-apiserver",
            *(audit if audit_log else ()),
            "--authorization-mode=RBAC",
            "--allow-privileged",
            f"--etcd-servers={etcd_client_url}",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            f"--secure-port={port}",
            "--endpoint-reconciler-type=none",
            f"--tls-cert-file={write('serving.crt', server_pair.certificate)}",
            f"--tls-private-key-file={key}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-account-issuer=benchmark",
            "--service-cluster-ip-range=10.96.0.0/24",
            "--anonymous-auth=false",
            "--enable-priority-and-fairness=false",
            f"--token-auth-file={write('tokens.csv', users)}",
            # These plugins wait for controllers, or for class objects that the pods replace with plain values.
            "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition,StorageObjectInUseProtection,"
            "Priority,RuntimeClass",
        )
        plane = ControlPlane(port, ca.certificate, token)
        stack.callback(plane.connection.close)
        try:
            wait_for(plane.ready, "kube-apiserver")
        except TimeoutError as error:
            error.add_note(Path(folder, "kube-apiserver.log").read_text()[-2000:])
            raise
        server = {
            "server": f"https://127.0.0.1:{port}",
            "certificate-authority": write("ca.crt", ca.certificate),
        }
        plane.kubeconfigs = {
            user: write(user, _render_kubeconfig(server, user_token)) for user, user_token in tokens.items()
        }
        client_flags = (
            f"--kubeconfig={plane.kubeconfigs['admin']}",
            "--leader-elect=false",
            "--secure-port=0",
            "--kube-api-qps=5000",
            "--kube-api-burst=5000",
        )
        if scheduler:
            plane.scheduler = psutil.Process(start("kube-scheduler", *client_flags))
        if controller_flags:
            # kube-controller-manager exits if the API server is not healthy within 10 s.
            wait_for(plane.is_healthy, "kube-apiserver to be healthy")
            start("kube-controller-manager", *client_flags, *controller_flags)
        try:
            yield plane
        except TimeoutError as error:
            if controller_flags:
                error.add_note(Path(folder, "kube-controller-manager.log").read_text()[-2000:])
            raise


def _render_kubeconfig(server: Object, token: str) -> str:
    config = {
        "clusters": [{"name": "lab", "cluster": server}],
        "users": [{"name": "lab", "user": {"token": token}}],
        "contexts": [{"name": "lab", "context": {"cluster": "lab", "user": "lab"}}],
        "current-context": "lab",
    }
    return json.dumps(config)
