"""Collect health, seal status, Raft membership and autopilot state from Vault pods."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

from meshlab.incident.collect.collectors.formats import line, table
from meshlab.incident.collect.collectors.interface import Holder, Piece, Sources
from meshlab.incident.collect.observe.live_probes import PodLine
from meshlab.incident.collect.observe.probes import Refused
from meshlab.live.vault import VaultError
from meshlab.provision.manifests import vault as manifests

PATIENCE_S = 12.0
"""Allows for several API servers timing out before one proxies the request."""
OPEN = {"health": "sys/health", "seal": "sys/seal-status"}
"""Endpoints that need no token."""
CLOSED = {
    "raft": "sys/storage/raft/configuration",
    "autopilot": "sys/storage/raft/autopilot/state",
    "members": "sys/ha-status",
}
"""Endpoints that need a token and an unsealed Vault."""
_MEMBERS = ("Host Name", "API Address", "Cluster Address", "Active Node", "Version", "Last Echo")


def vault(sources: Sources) -> Iterable[Holder]:
    """Yield a source for each Vault pod, if a Kubernetes client is configured."""
    workload = next(
        (candidate for candidate in sources.topology.workloads if candidate.role == "vault"), None
    )
    if workload is not None and sources.door is not None:
        for pod in manifests.pods(workload.replicas):
            yield Holder(pod, partial(_pieces, sources, pod))


def _pieces(sources: Sources, pod: str) -> Iterator[Piece]:
    assert sources.door is not None
    proxy = PodLine(sources.door(), manifests.NAMESPACE, pod, manifests.PORT, "https", patience_s=PATIENCE_S)
    for label, path in OPEN.items():
        yield Piece(
            f"{label} of {pod}", f"{label}/{pod}.txt", partial(_said, pod, partial(_open, proxy, path))
        )
    # The API server's proxy could read the token, so these requests use end-to-end TLS to Vault.
    if (read_as_root := sources.vault()) is not None:
        for label, path in CLOSED.items():
            fetch = partial(_closed, read_as_root, pod, path)
            yield Piece(f"{label} of {pod}", f"{label}/{pod}.txt", partial(_said, pod, fetch))


def _open(pod_line: PodLine, path: str) -> dict[str, Any]:
    reply = pod_line.ask("GET", f"/v1/{path}")
    payload = reply.data
    if not payload or "errors" in payload:
        raise Refused(
            f"HTTP {reply.status}: {'; '.join(map(str, payload.get('errors') or ('no response from Vault',)))}"
        )
    return dict(payload)


def _closed(as_root: Callable[[str, str], dict[str, Any]], pod: str, path: str) -> dict[str, Any]:
    try:
        return {"data": as_root(pod, path)}
    except VaultError as error:
        if error.kind == "unreachable":
            raise TimeoutError(str(error)) from None
        raise Refused(str(error)) from None


def _said(pod: str, ask: Callable[[], dict[str, Any]]) -> Iterator[bytes]:
    payload = ask()
    nodes = (payload.get("data") or payload).get("nodes")
    yield _nodes(nodes) if isinstance(nodes, list) else line({"pod": pod, **payload})


def _nodes(nodes: list[dict[str, Any]]) -> bytes:
    """Format servers as ``vault operator members`` does."""
    rows = (
        (
            node.get("hostname", ""),
            node.get("api_address", ""),
            node.get("cluster_address", ""),
            str(node.get("active_node", "")).lower(),
            node.get("version") or "n/a",
            node.get("last_echo") or "n/a",
        )
        for node in nodes
    )
    return table(_MEMBERS, rows)
