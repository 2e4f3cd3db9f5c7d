"""Probes for Talos, etcd, Kubernetes, Vault, blockchain nodes and Omni, each with a short timeout."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from meshlab.incident.collect.observe.api_client import ApiProbeClient, ApiProbeResponse
from meshlab.incident.collect.observe.probes import NoResponseError, ProbePathError, ProbeRefusedError
from meshlab.live.chains import fetch_head, index_replica_pods
from meshlab.live.errors import NoRouteError
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.profiles import CHAINS

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient

TIMEOUTS_BEFORE_RECONNECT = 3
PROBES_PER_MEMBER_LIST = 5
"""Every Nth etcd probe also fetches the member list."""
PADDING_HEADER = MappingProxyType({"X-Meshlab-Padding": "." * 2000})
"""Fills a packet at any common MTU. Servers accept at least 8 KB of headers."""
NO_POD_IP_RESPONSE = (400, "address not allowed")
"""The API proxy's response for a pod without an IP (Kubernetes ``pkg/registry/core/pod/strategy.go``)."""
PROBES_PER_BOOT_ID_CHECK = 4
"""Every Nth machine probe also reads the boot ID, as does the first probe after a failure."""


class TalosProbeConnection:
    """A Talos client that reconnects after failures, to detect a recovered machine sooner.

    It tolerates a few timeouts first, because each handshake adds load to a busy machine.
    """

    def __init__(self, create_client: Callable[[], TalosClient]) -> None:
        self._create_client = create_client
        self._client: TalosClient | None = None
        self._connect_lock = threading.Lock()
        self._consecutive_failures = 0

    def call(self, request: Callable[[TalosClient], Any]) -> Any:
        """Call `request` with the client, connecting first if necessary.

        Raises
        ------
        NoResponseError
            The machine did not respond in time.
        ProbeRefusedError
            The machine returned an error.
        ProbePathError
            There is no route, or a local error occurred, such as too many open files.
        """
        from meshlab.live.talos.errors import TalosError

        client = None
        try:
            with self._connect_lock:
                client = self._client = self._client or self._create_client()
            answer = request(client)
            self._consecutive_failures = 0
            return answer
        except (TalosError, ValueError) as error:  # gRPC raises ValueError on a closed channel
            if client is not None and client is not self._client:
                raise ProbePathError("its connection was closed by another probe") from None
            if not isinstance(error, TalosError):
                raise
            if error.code in ("UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED"):
                self._consecutive_failures += 1
                is_reconnect_due = self._consecutive_failures % TIMEOUTS_BEFORE_RECONNECT == 0
                if error.code != "DEADLINE_EXCEEDED" or is_reconnect_due:
                    self.disconnect()
                raise NoResponseError(f"{error.code}: {error.message}"[:200]) from None
            raise ProbeRefusedError(f"{error.code}: {error.message}"[:200]) from None
        except (NoRouteError, OSError) as error:  # local failures; remote ones raise TalosError
            self.disconnect()
            raise ProbePathError(str(error)[:200]) from None

    def disconnect(self) -> None:
        """Close the connection. The next call reconnects."""
        client, self._client = self._client, None
        if client is not None:
            with suppress(Exception):  # the client is discarded anyway
                client.close()


class MachineProbe:
    """Probe a machine's stage and readiness through its MachineStatus resource."""

    kind = "machine"

    def __init__(self, machine: str, connection: TalosProbeConnection) -> None:
        self.component = machine
        self._connection = connection
        self._probe_count = 0

    def ask(self) -> Mapping[str, Any]:
        try:
            status = self._connection.call(lambda client: client.get("MachineStatuses", "machine").data)
            answer: dict[str, Any] = {
                "stage": str(status.get("stage", "")),
                "ready": bool((status.get("status") or {}).get("ready")),
                "unmet": [
                    f"{condition.get('name')}: {condition.get('reason')}"
                    if condition.get("reason")
                    else str(condition.get("name"))
                    for condition in (status.get("status") or {}).get("unmetConditions") or ()
                ],
            }
            if self._probe_count % PROBES_PER_BOOT_ID_CHECK == 0:
                answer["boot_id"] = self._connection.call(lambda client: client.boot_id())
            self._probe_count += 1
            return answer
        except NoResponseError, ProbeRefusedError, ProbePathError:
            # Read the boot ID on the next probe, in case the machine rebooted.
            self._probe_count = 0
            raise


def probe_disks(connection: TalosProbeConnection) -> Mapping[str, Any]:
    """List a machine's disks."""
    return {"disks": sorted(disk.id for disk in connection.call(lambda client: client.list("Disks")))}


class EtcdProbe:
    """Probe an etcd member's status through Talos, periodically including its member list."""

    kind = "etcd"

    def __init__(self, machine: str, connection: TalosProbeConnection) -> None:
        self.component = machine
        self._connection = connection
        self._probe_count = 0

    def ask(self) -> Mapping[str, Any]:
        status = self._connection.call(lambda client: client.etcd_status())
        return {
            "member_id": f"{status.member_id:x}",
            "leader": f"{status.leader:x}",
            "term": int(status.raft_term),
            "index": int(status.raft_index),
            "applied": int(status.raft_applied_index),
            "learner": bool(status.is_learner),
            "errors": [str(error) for error in status.errors],
            **(self._fetch_members_if_due() if status.leader else {}),
        }

    def _fetch_members_if_due(self) -> dict[str, list[str]]:
        """Return the voter and learner IDs. A failure here does not fail the probe."""
        self._probe_count += 1
        if self._probe_count % PROBES_PER_MEMBER_LIST != 1:
            return {}
        try:
            members = self._connection.call(lambda client: client.etcd_member_list(query_local=True))
        except NoResponseError, ProbeRefusedError, ProbePathError:
            return {}
        return {
            "voters": sorted(f"{member.id:x}" for member in members if not member.is_learner),
            "learners": sorted(f"{member.id:x}" for member in members if member.is_learner),
        }


def probe_peers(connection: TalosProbeConnection) -> Mapping[str, Any]:
    """Return the state of a machine's KubeSpan peers."""
    resources = connection.call(lambda client: client.list("KubeSpanPeerStatuses"))
    # A replaced machine stays a peer for a while, under the name of its successor. The tunnel that is up counts.
    specs = sorted((resource.data for resource in resources), key=lambda spec: spec.get("state") == "up")
    return {"peers": {str(spec.get("label")): str(spec.get("state", "unknown")) for spec in specs}}


class WriteProbe:
    """Probe Kubernetes writes by renewing a Lease in the observer's namespace."""

    kind = "kubernetes-api"
    component = "kubernetes-api"
    namespace = "meshlab-observer"

    def __init__(self, api_client: ApiProbeClient) -> None:
        self._api_client = api_client
        self._path = f"/apis/coordination.k8s.io/v1/namespaces/{self.namespace}/leases"

    def ask(self) -> Mapping[str, Any]:
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        patch = {"spec": {"renewTime": now, "holderIdentity": "meshlab"}}
        path = f"{self._path}/observer"
        renew = partial(
            self._api_client.request, "PATCH", path, patch, content_type="application/merge-patch+json"
        )
        reply = renew()
        if reply.status == 404:
            self._create_lease(now)
            reply = renew()
        if reply.status >= 300:
            raise ProbeRefusedError(
                f"{reply.endpoint}: {reply.message}", {"endpoint": reply.endpoint, "code": reply.status}
            )
        return {"endpoint": reply.endpoint}

    def _create_lease(self, now: str) -> None:
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}}
        lease = {
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {"name": "observer", "namespace": self.namespace},
            "spec": {"holderIdentity": "meshlab", "renewTime": now},
        }
        for path, body in (("/api/v1/namespaces", namespace), (self._path, lease)):
            reply = self._api_client.request("POST", path, body)
            if reply.status not in (200, 201, 409):
                raise ProbeRefusedError(f"{reply.endpoint}: {reply.message}", {"code": reply.status})


def probe_api_server(api_client: ApiProbeClient, machine: str) -> Mapping[str, Any]:
    """Check the readiness of one machine's API server."""
    reply = api_client.read("/readyz", machine)
    if reply.status in (401, 403):
        raise ProbePathError(reply.message)
    return {"ready": reply.status == 200}


class PodProxyClient:
    """An HTTP client for one pod, using the API server's pod proxy."""

    def __init__(
        self,
        api_client: ApiProbeClient,
        namespace: str,
        pod: str,
        port: int,
        scheme: str = "http",
        *,
        timeout_s: float = 3.0,
    ) -> None:
        self._api_client = api_client
        self._pods_path = f"/api/v1/namespaces/{namespace}/pods"
        self._pod = pod
        self._port = port
        self._scheme_prefix = "https:" if scheme == "https" else ""
        self._timeout_s = timeout_s

    def _find_pod(self) -> str:
        return self._pod

    def request(
        self, method: str, path: str, body: object = None, headers: Mapping[str, str] = MappingProxyType({})
    ) -> ApiProbeResponse:
        """Return the pod's response, regardless of its status.

        Raises
        ------
        NoResponseError
            The API responds but the pod does not.
        ProbeRefusedError
            The pod does not exist, has not started or is not listening.
        ProbePathError
            The API is unavailable, so the pod's state is unknown.
        """
        try:
            url = f"{self._pods_path}/{self._scheme_prefix}{self._find_pod()}:{self._port}/proxy{path}"
            reply = self._api_client.request(method, url, body, headers=headers, timeout_s=self._timeout_s)
        except NoResponseError as error:
            if self._is_api_live():
                raise NoResponseError("the pod does not answer in time") from None
            raise ProbePathError(f"the Kubernetes API is unreachable: {error}") from None
        if not reply.is_api_status:
            return reply
        text = reply.message
        if reply.status == 404:
            raise ProbeRefusedError(f"there is no such pod: {text}")
        if (reply.status, text) == NO_POD_IP_RESPONSE:
            raise ProbeRefusedError("the pod has no address: it has not started")
        if "refused" in text or "reset by peer" in text:
            raise ProbeRefusedError(f"nothing listens in the pod: {text}")
        if reply.status in (502, 503, 504) and not text.startswith("etcdserver"):
            raise NoResponseError(text)
        raise ProbePathError(f"the API answers {reply.status}: {text}")

    def _is_api_live(self, headers: Mapping[str, str] = MappingProxyType({})) -> bool:
        try:
            return self._api_client.request("GET", "/livez", headers=headers, timeout_s=1.0).status == 200
        except NoResponseError:
            return False

    def accepts_large_packets(self) -> bool:
        """Return whether a request that fills a packet gets any response from the pod.

        Raises
        ------
        ProbePathError
            The test is inconclusive: small requests also fail, or large ones do not reach the API.
        """
        try:
            try:
                self.request("GET", "/", headers=PADDING_HEADER)
                return True
            except NoResponseError:
                self.request("GET", "/")
        except (NoResponseError, ProbeRefusedError) as error:
            raise ProbePathError(str(error)) from None
        if not self._is_api_live(PADDING_HEADER):
            raise ProbePathError("a large request does not reach the API")
        return False


class ReplicaProxyClient(PodProxyClient):
    """A client for the chain replica on a machine. It looks up the pod, whose name can differ from the spec's."""

    def __init__(self, api_client: ApiProbeClient, role: str, machine: str) -> None:
        super().__init__(api_client, NAMESPACE, "", CHAINS[role].deployment.port)
        self._replica = role, machine

    def _find_pod(self) -> str:
        if not self._pod:
            try:
                reply = self._api_client.request("GET", f"{self._pods_path}?resourceVersion=0")
            except NoResponseError as error:
                raise ProbePathError(f"the Kubernetes API is unreachable: {error}") from None
            if reply.status != 200:
                raise ProbePathError(reply.message)
            pod = index_replica_pods(reply.data.get("items") or ()).get(self._replica)
            if pod is None:
                raise ProbeRefusedError(f"there is no such pod on {self._replica[1]}")
            self._pod = pod["metadata"]["name"]
        return self._pod


def probe_mtu(connection: PodProxyClient) -> Mapping[str, Any]:
    """Check whether large packets from the API servers reach a machine that receives small ones."""
    return {"large": connection.accepts_large_packets()}


def probe_vault(connection: PodProxyClient, pod: str) -> Mapping[str, Any]:
    """Return the health of a Vault pod. The sample is recorded under the pod's machine."""
    reply = connection.request("GET", "/v1/sys/health")
    data = reply.data
    if "sealed" not in data:
        raise ProbeRefusedError(f"no health status in the response (HTTP {reply.status})")
    return {
        "pod": pod,
        "initialized": bool(data.get("initialized")),
        "sealed": bool(data.get("sealed")),
        "standby": bool(data.get("standby")),
    }


class ChainProbe:
    """Probe a chain replica's head. Its own sync status is not used, because an isolated node reports being synced."""

    kind = "chain"

    def __init__(self, workload: str, role: str, connection: PodProxyClient) -> None:
        self.component = workload
        self._role = role
        self._connection = connection

    def ask(self) -> Mapping[str, Any]:
        head = fetch_head(self._role, self._send, with_peers=False)
        if head.age_s is None and head.height != 0:
            raise ProbeRefusedError("the reply has no block")
        block_s = CHAINS[self._role].block_interval
        is_recent = head.is_recent(self._role)
        return {
            "healthy": is_recent,
            "syncing": not is_recent,
            "lag": None if head.age_s is None else float(head.age_s // block_s),
            **({} if head.height is None else {"height": head.height}),
            "block_s": block_s,
        }

    def _send(self, method: str, path: str, body: object) -> Mapping[str, Any]:
        reply = self._connection.request(method, path, body)
        if not reply.data or "error" in reply.data:
            raise ProbeRefusedError(f"HTTP {reply.status}: {reply.data.get('error', 'no JSON answer')}"[:200])
        return reply.data


def probe_omni(ping: Callable[[], object]) -> Mapping[str, Any]:
    """Check that Omni is reachable. `ping` makes one cheap call to it."""
    try:
        ping()
    except Exception as error:  # any error counts as unreachable
        raise NoResponseError(f"{type(error).__name__}: {error}"[:200]) from None
    return {"reachable": True}
