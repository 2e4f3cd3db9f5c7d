"""Find the pods of running chain replicas, and read their heads. A "head" is a replica's latest block."""

from __future__ import annotations

import json
import math
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from meshlab.base.errors import LiveError
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.platform.chain_service import get_max_head_age_s
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.deployment import KIND_LABELS, ROLE_LABEL
from meshlab.model.profiles.interface import RpcCall

if TYPE_CHECKING:
    from meshlab.live.kubernetes import KubernetesApi

Pod = dict[str, Any]
RpcSender = Callable[[str, str, "dict[str, Any] | None"], Any]
"""Takes an HTTP method, path and JSON body for a replica's RPC port, and returns the decoded reply."""
_MAX_ATTEMPTS = 3
_TRANSIENT_STATUSES = (429, 500, 502, 503)
"""A timeout is not retried: the client has already tried every API server."""
_MALFORMED_REPLY_ERRORS = (ArithmeticError, AttributeError, LookupError, TypeError, ValueError)


@dataclass(frozen=True)
class ChainHead:
    """The head of a replica. A field is None if it could not be read.

    Attributes
    ----------
    age_s
        The age of the head, by this computer's clock. A genesis block never has an age that counts as recent.
    """

    height: int | None = None
    age_s: float | None = None
    peers: int | None = None

    def is_recent(self, role: str) -> bool:
        """Return whether the replica is at its chain's head, by the same limit as its readiness probe."""
        return self.age_s is not None and self.age_s < get_max_head_age_s(role)


def read_head(api: KubernetesApi, role: str, pod: str) -> ChainHead:
    """Read a replica's head through the API server's pod proxy. An unreachable replica is not an error."""
    proxy = f"/api/v1/namespaces/{NAMESPACE}/pods/{get_proxy_name(pod, role)}/proxy"

    def send(method: str, path: str, body: dict[str, Any] | None) -> Any:
        return api.request(method, proxy + path, body=body)

    for _ in range(_MAX_ATTEMPTS):
        try:
            return fetch_head(role, send)
        except LiveError as error:
            if getattr(error, "code", 0) not in _TRANSIENT_STATUSES:
                break
    return ChainHead()


def fetch_head(role: str, send: RpcSender, *, with_peers: bool = True) -> ChainHead:
    """Read a replica's head with any transport, whose errors propagate. Malformed replies give None."""
    chain = CHAINS[role]
    replies: dict[str, Any] = {}

    def call(name: str, *parameters: object) -> Any:
        """Send each call once, so that the height and the age belong to the same block."""
        key = json.dumps([name, parameters])
        if key not in replies:
            replies[key] = send(chain.rpc_method, *chain.build_request(name, *parameters))
        return replies[key]

    block_time = _fetch_number(chain.fetch_block_time, call)
    age_s = max(0.0, time.time() - block_time) if block_time else None
    height = _fetch_count(chain.fetch_height, call)
    if height == 0 and ChainHead(height, age_s).is_recent(role):
        age_s = None
    peers = None
    if with_peers:
        with suppress(LiveError):
            peers = _fetch_count(chain.fetch_peers, call)
    return ChainHead(height, age_s, peers)


def read_inbound_peers(api: KubernetesApi, role: str, pod: str) -> int | None:
    """Count the peers that connected to a replica; None if its chain or its reply does not say.

    Raises
    ------
    LiveError
        The replica could not be asked.
    """
    if (query := CHAINS[role].inbound_peers) is None:
        return None
    path = f"/api/v1/namespaces/{NAMESPACE}/pods/http:{pod}:{query.port}/proxy{query.path}"
    return _fetch_count(lambda get: query.parse(get()), lambda: api.request("GET", path, body=None))


def _fetch_number(fetch: Callable[[RpcCall], float], call: RpcCall) -> float | None:
    try:
        number = float(fetch(call))
    except _MALFORMED_REPLY_ERRORS:
        return None
    return number if 0 <= number < math.inf else None


def _fetch_count(fetch: Callable[[RpcCall], int] | None, call: RpcCall) -> int | None:
    number = _fetch_number(fetch, call) if fetch else None
    return None if number is None else int(number)


def get_proxy_name(pod: str, role: str) -> str:
    """Return the resource name of a replica's RPC port in the pod proxy API, which RBAC rules also use."""
    return f"http:{pod}:{CHAINS[role].deployment.port}"


def index_replica_pods(pods: Iterable[Pod]) -> dict[tuple[str, str], Pod]:
    """Select the replicas' pods, by role and machine. A scheduled pod wins over one that waits for its machine."""
    found = {}
    for pod in sorted(pods, key=lambda pod: bool(pod.get("spec", {}).get("nodeName"))):
        if (role := get_chain_role(pod)) and (machine := get_pinned_machine(pod.get("spec", {}))):
            found[role, machine] = pod
    return dict(sorted(found.items()))


def get_chain_role(item: Mapping[str, Any]) -> str:
    """Return the chain for which meshlab deployed a Kubernetes object; empty for any other object."""
    labels = item.get("metadata", {}).get("labels") or {}
    is_labelled = KIND_LABELS.items() <= labels.items() and labels.get(ROLE_LABEL) in CHAINS
    return labels[ROLE_LABEL] if is_labelled else ""


def get_pinned_machine(pod_spec: Mapping[str, Any]) -> str:
    """Return the node of a pod or pod template, or else the host that its affinity requires; empty if none."""
    affinity = (pod_spec.get("affinity") or {}).get("nodeAffinity") or {}
    required = affinity.get("requiredDuringSchedulingIgnoredDuringExecution") or {}
    hosts = (
        host
        for term in required.get("nodeSelectorTerms") or ()
        for expression in term.get("matchExpressions") or ()
        if (expression.get("key"), expression.get("operator")) == ("kubernetes.io/hostname", "In")
        for host in expression.get("values") or ()
    )
    return str(pod_spec.get("nodeName") or next(hosts, ""))
