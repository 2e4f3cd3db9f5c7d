"""Probes for Talos, etcd, Kubernetes, Vault, blockchain nodes and Omni, each with a short timeout."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from types import MappingProxyType
from typing import TYPE_CHECKING, Any

from meshlab.incident.collect.observe.api_client import ApiProbeClient, Reply
from meshlab.incident.collect.observe.probes import NoPath, Refused, Silent
from meshlab.live.errors import NoWay
from meshlab.model.profiles import PROFILES

if TYPE_CHECKING:
    from meshlab.live.talos.client import TalosClient

LATE_ANSWERS = 3
MEMBERS_EVERY = 5
"""Every Nth etcd probe also fetches the member list."""
HEIGHT_EVERY = 4
"""Every Nth blockchain probe also fetches the block height."""
LARGE = MappingProxyType({"X-Meshlab-Padding": "." * 2000})
"""Fills a packet at any common MTU. Servers accept at least 8 KB of headers."""
NO_ADDRESS = (400, "address not allowed")
"""The API proxy's response for a pod without an IP (Kubernetes ``pkg/registry/core/pod/strategy.go``)."""
BOOT_EVERY = 4
"""Every Nth machine probe also reads the boot ID, as does the first probe after a failure."""


class TalosLine:
    """A Talos client that reconnects after failures, to detect a recovered machine sooner.

    It tolerates a few timeouts first, because each handshake adds load to a busy machine.
    """

    def __init__(self, make: Callable[[], TalosClient]) -> None:
        self._make = make
        self._client: TalosClient | None = None
        self._making = threading.Lock()
        self._late = 0

    def ask(self, question: Callable[[TalosClient], Any]) -> Any:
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
            with self._making:
                client = self._client = self._client or self._make()
            answer = question(client)
            self._late = 0
            return answer
        except (TalosError, ValueError) as error:  # gRPC raises ValueError on a closed channel
            if client is not None and client is not self._client:
                raise NoPath("its connection was closed by another probe") from None
            if not isinstance(error, TalosError):
                raise
            if error.code in ("UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED"):
                self._late += 1
                if error.code != "DEADLINE_EXCEEDED" or self._late % LATE_ANSWERS == 0:
                    self.drop()
                raise Silent(f"{error.code}: {error.message}"[:200]) from None
            raise Refused(f"{error.code}: {error.message}"[:200]) from None
        except (NoWay, OSError) as error:  # local failures; remote ones raise TalosError
            self.drop()
            raise NoPath(str(error)[:200]) from None

    def drop(self) -> None:
        """Close the connection. The next call reconnects."""
        client, self._client = self._client, None
        if client is not None:
            with suppress(Exception):  # the client is discarded anyway
                client.close()


class MachineProbe:
    """Probe a machine's stage and readiness through its MachineStatus resource."""

    kind = "machine"

    def __init__(self, machine: str, line: TalosLine) -> None:
        self.component = machine
        self._line = line
        self._asked = 0

    def ask(self) -> Mapping[str, Any]:
        try:
            status = self._line.ask(lambda client: client.get("MachineStatuses", "machine").data)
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
            if self._asked % BOOT_EVERY == 0:
                answer["boot_id"] = self._line.ask(lambda client: client.boot_id())
            self._asked += 1
            return answer
        except (Silent, Refused, NoPath):
            self._asked = 0
            raise


def probe_disks(line: TalosLine) -> Mapping[str, Any]:
    """List a machine's disks."""
    return {"disks": sorted(disk.id for disk in line.ask(lambda client: client.list("Disks")))}


class EtcdProbe:
    """Probe an etcd member's status through Talos, periodically including its member list."""

    kind = "etcd"

    def __init__(self, machine: str, line: TalosLine) -> None:
        self.component = machine
        self._line = line
        self._asked = 0

    def ask(self) -> Mapping[str, Any]:
        status = self._line.ask(lambda client: client.etcd_status())
        return {
            "member_id": f"{status.member_id:x}",
            "leader": f"{status.leader:x}",
            "term": int(status.raft_term),
            "index": int(status.raft_index),
            "applied": int(status.raft_applied_index),
            "learner": bool(status.is_learner),
            "errors": [str(error) for error in status.errors],
            **(self._members() if status.leader else {}),
        }

    def _members(self) -> dict[str, list[str]]:
        """Return the voter and learner IDs. A failure here does not fail the probe."""
        self._asked += 1
        if self._asked % MEMBERS_EVERY != 1:
            return {}
        try:
            members = self._line.ask(lambda client: client.etcd_member_list(query_local=True))
        except (Silent, Refused, NoPath):
            return {}
        return {
            "voters": sorted(f"{member.id:x}" for member in members if not member.is_learner),
            "learners": sorted(f"{member.id:x}" for member in members if member.is_learner),
        }


def probe_peers(line: TalosLine) -> Mapping[str, Any]:
    """Return the state of a machine's KubeSpan peers."""
    resources = line.ask(lambda client: client.list("KubeSpanPeerStatuses"))
    specs = (resource.data for resource in resources)
    return {"peers": {str(spec.get("label")): str(spec.get("state", "unknown")) for spec in specs}}


class WriteProbe:
    """Probe Kubernetes writes by renewing a Lease in the observer's namespace."""

    kind = "kubernetes-api"
    component = "kubernetes-api"
    namespace = "meshlab-observer"

    def __init__(self, door: ApiProbeClient) -> None:
        self._door = door
        self._path = f"/apis/coordination.k8s.io/v1/namespaces/{self.namespace}/leases"

    def ask(self) -> Mapping[str, Any]:
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        patch = {"spec": {"renewTime": now, "holderIdentity": "meshlab"}}
        reply = self._door.ask("PATCH", f"{self._path}/observer", patch, kind="application/merge-patch+json")
        if reply.status == 404:
            self._make(now)
            reply = self._door.ask(
                "PATCH", f"{self._path}/observer", patch, kind="application/merge-patch+json"
            )
        if reply.status >= 300:
            raise Refused(
                f"{reply.endpoint}: {reply.message}", {"endpoint": reply.endpoint, "code": reply.status}
            )
        return {"endpoint": reply.endpoint}

    def _make(self, now: str) -> None:
        namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}}
        lease = {
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {"name": "observer", "namespace": self.namespace},
            "spec": {"holderIdentity": "meshlab", "renewTime": now},
        }
        for path, body in (("/api/v1/namespaces", namespace), (self._path, lease)):
            reply = self._door.ask("POST", path, body)
            if reply.status not in (200, 201, 409):
                raise Refused(f"{reply.endpoint}: {reply.message}", {"code": reply.status})


def probe_api_server(door: ApiProbeClient, machine: str) -> Mapping[str, Any]:
    """Check the readiness of one machine's API server."""
    reply = door.read("/readyz", machine)
    if reply.status in (401, 403):
        raise NoPath(reply.message)
    return {"ready": reply.status == 200}


def probe_nodes(door: ApiProbeClient) -> Mapping[str, Any]:
    """List the Node names from an API server's cache."""
    try:
        reply = door.ask("GET", "/api/v1/nodes?resourceVersion=0")
    except Silent as error:
        raise NoPath(f"the Kubernetes API is unreachable: {error}") from None
    if reply.status != 200:
        raise NoPath(reply.message)
    return {"nodes": sorted(str(node["metadata"]["name"]) for node in reply.data.get("items") or ())}


class PodLine:
    """An HTTP client for one pod, using the API server's pod proxy."""

    def __init__(
        self,
        door: ApiProbeClient,
        namespace: str,
        pod: str,
        port: int,
        scheme: str = "http",
        *,
        patience_s: float = 3.0,
    ) -> None:
        name = f"https:{pod}:{port}" if scheme == "https" else f"{pod}:{port}"
        self._door = door
        self._base = f"/api/v1/namespaces/{namespace}/pods/{name}/proxy"
        self._patience_s = patience_s

    def ask(
        self, method: str, path: str, body: object = None, headers: Mapping[str, str] = MappingProxyType({})
    ) -> Reply:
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
            reply = self._door.ask(
                method, self._base + path, body, headers=headers, patience_s=self._patience_s
            )
        except Silent as error:
            if self._api_answers():
                raise Silent("the pod does not answer in time") from None
            raise NoPath(f"the Kubernetes API is unreachable: {error}") from None
        if not reply.of_api:
            return reply
        text = reply.message
        if reply.status == 404:
            raise Refused(f"there is no such pod: {text}")
        if (reply.status, text) == NO_ADDRESS:
            raise Refused("the pod has no address: it has not started")
        if "refused" in text or "reset by peer" in text:
            raise Refused(f"nothing listens in the pod: {text}")
        if reply.status in (502, 503, 504) and not text.startswith("etcdserver"):
            raise Silent(text)
        raise NoPath(f"the API answers {reply.status}: {text}")

    def _api_answers(self, headers: Mapping[str, str] = MappingProxyType({})) -> bool:
        try:
            return self._door.ask("GET", "/livez", headers=headers, patience_s=1.0).status == 200
        except Silent:
            return False

    def takes_large(self) -> bool:
        """Return whether a request that fills a packet gets any response from the pod.

        Raises
        ------
        ProbePathError
            The test is inconclusive: small requests also fail, or large ones do not reach the API.
        """
        try:
            try:
                self.ask("GET", "/", headers=LARGE)
                return True
            except Silent:
                self.ask("GET", "/")
        except (Silent, Refused) as error:
            raise NoPath(str(error)) from None
        if not self._api_answers(LARGE):
            raise NoPath("a large request does not reach the API")
        return False


def probe_width(line: PodLine) -> Mapping[str, Any]:
    """Check whether large packets from the API servers reach a machine that receives small ones."""
    return {"large": line.takes_large()}


def probe_vault(line: PodLine, pod: str) -> Mapping[str, Any]:
    """Return the health of a Vault pod. The sample is recorded under the pod's machine."""
    reply = line.ask("GET", "/v1/sys/health")
    data = reply.data
    if "sealed" not in data:
        raise Refused(f"no health status in the response (HTTP {reply.status})")
    return {
        "pod": pod,
        "initialized": bool(data.get("initialized")),
        "sealed": bool(data.get("sealed")),
        "standby": bool(data.get("standby")),
    }


class ChainProbe:
    """Probe a blockchain node through its chain-specific health endpoint."""

    kind = "chain"

    def __init__(self, workload: str, role: str, line: PodLine) -> None:
        self.component = workload
        self._line = line
        self._ask = {"solana": self._solana, "ethereum": self._ethereum, "tron": self._tron}[role]
        self._role = role
        self._asked = 0

    def ask(self) -> Mapping[str, Any]:
        started_at = time.monotonic()
        answer = {
            **self._ask(),
            "waited_s": round(time.monotonic() - started_at, 4),
            "block_s": BLOCK_S[self._role],
        }
        self._asked += 1
        if self._role in _HEIGHT and self._asked % HEIGHT_EVERY == 1:
            with suppress(Silent, Refused, NoPath, KeyError, ValueError):
                answer["height"] = int(str(self._call(_HEIGHT[self._role])["result"]), 0)
        return answer

    def _call(self, method: str) -> dict[str, Any]:
        reply = self._line.ask("POST", "/", {"jsonrpc": "2.0", "id": 1, "method": method, "params": []})
        if not reply.data:
            raise Refused(f"HTTP {reply.status} without a JSON-RPC answer")
        return reply.data

    def _solana(self) -> Mapping[str, Any]:
        data = self._call("getHealth")
        if data.get("result") == "ok":
            return {"healthy": True, "syncing": False, "lag": 0.0}
        behind = ((data.get("error") or {}).get("data") or {}).get("numSlotsBehind")
        return {"healthy": False, "syncing": True, "lag": None if behind is None else float(behind)}

    def _ethereum(self) -> Mapping[str, Any]:
        data = self._call("eth_syncing")
        if "error" in data:
            raise Refused(json.dumps(data["error"])[:200])
        result = data.get("result")
        if not isinstance(result, dict):
            return {"healthy": True, "syncing": False, "lag": 0.0}
        highest_block = int(str(result.get("highestBlock", "0x0")), 16)
        current_block = int(str(result.get("currentBlock", "0x0")), 16)
        lag = highest_block - current_block
        return {"healthy": False, "syncing": True, "lag": float(lag)}

    def _tron(self) -> Mapping[str, Any]:
        reply = self._line.ask("GET", "/wallet/getnowblock")
        raw = (reply.data.get("block_header") or {}).get("raw_data") or {}
        if "timestamp" not in raw:
            raise Refused(f"HTTP {reply.status} without a block")
        lag = max(0.0, (time.time() - float(raw["timestamp"]) / 1000) / BLOCK_S["tron"])
        behind = lag > TRON_BEHIND
        return {
            "healthy": not behind,
            "syncing": behind,
            "lag": round(lag, 1),
            "height": raw.get("number", 0),
        }


BLOCK_S = {name: profile.block_interval for name, profile in PROFILES.items() if profile.block_interval}
_HEIGHT = {"solana": "getSlot", "ethereum": "eth_blockNumber"}
TRON_BEHIND = 20
"""A Tron node further behind counts as syncing. This is about the distance to the solidified block."""


def probe_omni(ping: Callable[[], object]) -> Mapping[str, Any]:
    """Check that Omni is reachable. `ping` makes one cheap call to it."""
    try:
        ping()
    except Exception as error:  # any error counts as unreachable
        raise Silent(f"{type(error).__name__}: {error}"[:200]) from None
    return {"reachable": True}
