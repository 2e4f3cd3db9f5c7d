"""Stand-ins for what runs on nodes: the kubelets, a CSI attacher and the pods of an admission webhook.

They decide nothing. Eviction, replacement, scheduling, detaching and budgets are left to the real programs.
"""

from __future__ import annotations

import base64
import http.client
import json
import ssl
import threading
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

from kube_scheduler.servers import ControlPlane, Object

from kube_controllers.cases import DRIVER, STARTUP_ANNOTATION, WEBHOOK, format_volume_name
from meshlab.live.talos import pki

LEASE_RENEWAL_S = 3.0
ATTACH_S, DETACH_S = 3.0, 2.0
_TICK_S = 0.05
_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
_ATTACHMENTS = "/apis/storage.k8s.io/v1/volumeattachments"


class PodChange(NamedTuple):
    """A pod starts or stops serving. `time` is on the monotonic clock."""

    time: float
    namespace: str
    group: str
    is_ready: bool


@dataclass
class _Container:
    pod: Object
    volumes: list[str]
    started_at: float | None = None
    is_ready: bool = False
    exits_at: float | None = None
    is_removed: bool = False


@dataclass
class _Node:
    is_on: bool = True
    containers: dict[str, _Container] = field(default_factory=dict)
    volumes_in_use: set[str] = field(default_factory=set)


class FakeNodes:
    """The kubelets of all nodes, and the attacher. A deleted pod uses its whole grace period."""

    def __init__(self, plane: ControlPlane, block_volumes: Collection[str]) -> None:
        self.changes: list[PodChange] = []
        self.errors: list[Exception] = []
        self._plane = plane
        self._block_volumes = block_volumes
        self._nodes: dict[str, _Node] = {}
        self._pods: dict[str, Object] = {}
        self._node_objects: dict[str, Object] = {}
        self._attachments: dict[str, Object] = {}
        self._attachment_steps: dict[tuple[str, str], float] = {}
        self._lock = threading.RLock()
        self._is_stopped = threading.Event()

    @contextmanager
    def run(self) -> Iterator[None]:
        """Work in background threads for the duration of the block."""
        self._start(self._mirror, "/api/v1/pods", self._pods)
        self._start(self._mirror, "/api/v1/nodes", self._node_objects)
        self._start(self._mirror, _ATTACHMENTS, self._attachments)
        loops = [
            self._start(self._repeat, self._sync_pods, _TICK_S),
            self._start(self._repeat, self._sync_attachments, _TICK_S),
            self._start(self._repeat, self._renew_leases, LEASE_RENEWAL_S),
        ]
        try:
            yield
        finally:
            self._is_stopped.set()
            for thread in loops:
                thread.join()
        if self.errors:
            raise self.errors[0]

    def register(self, api: ControlPlane, node: Object) -> None:
        name = node["metadata"]["name"]
        api.create(node)
        api.call("POST", _LEASES, {"metadata": {"name": name}, "spec": {"renewTime": _format_now()}})
        with self._lock:
            self._nodes[name] = _Node()

    def power_off(self, api: ControlPlane, name: str) -> None:
        """Stop a node right after a lease renewal, so that the whole grace period lies ahead."""
        self._renew_lease(api, name)
        with self._lock:
            node = self._nodes[name]
            for container in node.containers.values():
                self._set_ready(container, False)
            node.is_on, node.containers = False, {}

    def power_on(self, api: ControlPlane, name: str) -> None:
        self._renew_lease(api, name)
        self._report_ready(api, name)
        self._nodes[name].is_on = True

    def count_ready_pods(self, namespace: str, group: str = "") -> int:
        return sum(
            1 if change.is_ready else -1
            for change in list(self.changes)
            if change.namespace == namespace and group in ("", change.group)
        )

    def runs_webhook(self, name: str) -> bool:
        """Return whether a node has a ready pod of the webhook."""
        with self._lock:
            containers = self._nodes[name].containers.values()
            return any(c.is_ready and c.pod["metadata"]["labels"]["app"] == WEBHOOK for c in containers)

    def _start(self, function: Callable[..., None], *arguments: object) -> threading.Thread:
        def work() -> None:
            api = self._plane.connect()
            try:
                function(api, *arguments)
            except (OSError, RuntimeError, ValueError, KeyError, http.client.HTTPException) as error:
                if not self._is_stopped.is_set():
                    self.errors.append(error)
            finally:
                api.connection.close()

        thread = threading.Thread(target=work, daemon=True)
        thread.start()
        return thread

    def _repeat(self, api: ControlPlane, step: Callable[[ControlPlane], None], period_s: float) -> None:
        due = time.monotonic()
        while not self._is_stopped.wait(due - time.monotonic()):
            due = time.monotonic() + period_s
            step(api)

    def _mirror(self, api: ControlPlane, path: str, objects: dict[str, Object]) -> None:
        for change, item in api.watch(path):
            if change == "DELETED":
                objects.pop(item["metadata"]["uid"], None)
            else:
                objects[item["metadata"]["uid"]] = item

    def _renew_leases(self, api: ControlPlane) -> None:
        for name, node in list(self._nodes.items()):
            if node.is_on:
                self._renew_lease(api, name)
        # A renewal can be late on a busy machine. The kubelet then reports the node as Ready again.
        for item in list(self._node_objects.values()):
            name = item["metadata"]["name"]
            is_unknown = any(
                c["type"] == "Ready" and c["status"] != "True" for c in item["status"]["conditions"]
            )
            if is_unknown and self._nodes[name].is_on:
                self._report_ready(api, name)

    def _report_ready(self, api: ControlPlane, name: str) -> None:
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": _format_now()}
        api.call("PATCH", f"nodes/{name}/status", {"status": {"conditions": [ready]}})

    def _renew_lease(self, api: ControlPlane, name: str) -> None:
        api.call("PATCH", f"{_LEASES}/{name}", {"spec": {"renewTime": _format_now()}})

    def _sync_pods(self, api: ControlPlane) -> None:
        for uid, pod in list(self._pods.items()):
            with self._lock:
                name = pod["spec"].get("nodeName", "")
                node = self._nodes.get(name)
                if node and node.is_on:
                    if uid not in node.containers:
                        node.containers[uid] = _Container(pod, self._list_block_volumes(pod))
                    self._sync_pod(api, name, node.containers[uid], "deletionTimestamp" in pod["metadata"])
        with self._lock:
            for name, node in self._nodes.items():
                volumes = {v for c in node.containers.values() if not c.is_removed for v in c.volumes}
                if node.is_on and volumes != node.volumes_in_use:
                    node.volumes_in_use = volumes
                    names = [f"kubernetes.io/csi/{DRIVER}^{volume}" for volume in sorted(volumes)]
                    api.call("PATCH", f"nodes/{name}/status", {"status": {"volumesInUse": names}})

    def _list_block_volumes(self, pod: Object) -> list[str]:
        claims = (volume["persistentVolumeClaim"]["claimName"] for volume in pod["spec"].get("volumes", ()))
        names = (format_volume_name(pod["metadata"]["namespace"], claim) for claim in claims)
        return [name for name in names if name in self._block_volumes]

    def _sync_pod(self, api: ControlPlane, node: str, container: _Container, is_deleted: bool) -> None:
        now = time.monotonic()
        metadata = container.pod["metadata"]
        path = f"namespaces/{metadata['namespace']}/pods/{metadata['name']}"
        startup_s = float(metadata["annotations"][STARTUP_ANNOTATION])
        if container.is_removed:
            return
        if is_deleted:
            self._set_ready(container, False)
            grace_s = container.pod["spec"]["terminationGracePeriodSeconds"]
            container.exits_at = container.exits_at or now + (grace_s if container.started_at else 0)
            if now >= container.exits_at:
                container.is_removed = True
                options = {"gracePeriodSeconds": 0, "preconditions": {"uid": metadata["uid"]}}
                _call_unless_gone(api, "DELETE", path, options)
        elif container.started_at is None:
            if all(self._is_attached(volume, node) for volume in container.volumes):
                container.started_at = now
                _call_unless_gone(api, "PATCH", f"{path}/status", _build_pod_status(False))
        elif not container.is_ready and now >= container.started_at + startup_s:
            self._set_ready(container, True)
            _call_unless_gone(api, "PATCH", f"{path}/status", _build_pod_status(True))

    def _set_ready(self, container: _Container, is_ready: bool) -> None:
        if container.is_ready != is_ready:
            container.is_ready = is_ready
            metadata = container.pod["metadata"]
            change = PodChange(time.monotonic(), metadata["namespace"], metadata["labels"]["group"], is_ready)
            self.changes.append(change)

    def _is_attached(self, volume: str, node: str) -> bool:
        return any(
            item["spec"]["source"]["persistentVolumeName"] == volume
            and item["spec"]["nodeName"] == node
            and item["status"]["attached"]
            and "deletionTimestamp" not in item["metadata"]
            for item in list(self._attachments.values())
        )

    def _sync_attachments(self, api: ControlPlane) -> None:
        for uid, item in list(self._attachments.items()):
            path = f"{_ATTACHMENTS}/{item['metadata']['name']}"
            if "deletionTimestamp" in item["metadata"]:
                if self._is_due(uid, "detach", DETACH_S):
                    _call_unless_gone(api, "PATCH", path, {"metadata": {"finalizers": None}})
            elif self._is_due(uid, "protect", 0.0):
                _call_unless_gone(api, "PATCH", path, {"metadata": {"finalizers": ["example.com/attacher"]}})
            elif self._is_due(uid, "attach", ATTACH_S):
                _call_unless_gone(api, "PATCH", f"{path}/status", {"status": {"attached": True}})

    def _is_due(self, uid: str, step: str, duration_s: float) -> bool:
        """Return True once, `duration_s` after the first call for this step."""
        due = self._attachment_steps.setdefault((uid, step), time.monotonic() + duration_s)
        if time.monotonic() < due:
            return False
        self._attachment_steps[uid, step] = float("inf")
        return True


class WebhookServer(ThreadingHTTPServer):
    """Admits a pod while its namespace has a ready webhook pod, and fails otherwise.

    A drain evicts all pods within moments, so the first replacement races with the webhook's own eviction. A
    namespace is therefore refused until its time in `refused_until`, which decides the race as the simulator does.
    """

    def __init__(self, nodes: FakeNodes, namespaces: Collection[str], folder: Path) -> None:
        super().__init__(("127.0.0.1", 0), _WebhookHandler)
        self.nodes = nodes
        self.refused_until: dict[str, float] = {}
        ca = pki.create_ca("ecdsa", common_name="webhook")
        names = [f"{WEBHOOK}.{namespace}.svc" for namespace in namespaces]
        pair = pki.issue(ca, usage="server", common_name=WEBHOOK, names=names)
        file = folder / "webhook.pem"
        file.write_text(pair.certificate + pki.standard_key_pem(pair.key).reveal())
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(file)
        self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.ca_bundle = base64.b64encode(ca.certificate.encode()).decode()

    @contextmanager
    def run(self) -> Iterator[None]:
        """Serve in a background thread for the duration of the block."""
        threading.Thread(target=self.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            self.shutdown()
            self.server_close()


class _WebhookHandler(BaseHTTPRequestHandler):
    server: WebhookServer
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with suppress(OSError):  # kube-apiserver is killed with its connections open
            super().handle()

    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        namespace = request["namespace"]
        is_refused = time.monotonic() < self.server.refused_until.get(namespace, 0.0)
        is_serving = not is_refused and self.server.nodes.count_ready_pods(namespace, WEBHOOK)
        body = json.dumps({**review, "response": {"uid": request["uid"], "allowed": True}}).encode()
        self.send_response(200 if is_serving else 503)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *arguments: object) -> None:
        return


def _call_unless_gone(api: ControlPlane, method: str, path: str, body: Object) -> None:
    try:
        api.call(method, path, body)
    except RuntimeError as error:
        if "NotFound" not in str(error) and "Conflict" not in str(error):
            raise


def _build_pod_status(is_ready: bool) -> Object:
    now = _format_now()
    container = {
        "name": "main",
        "image": "registry.example/app:1.0",
        "ready": is_ready,
        "state": {"running": {"startedAt": now}},
    }
    conditions = [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}]
    return {"status": {"phase": "Running", "conditions": conditions, "containerStatuses": [container]}}


def _format_now() -> str:
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
