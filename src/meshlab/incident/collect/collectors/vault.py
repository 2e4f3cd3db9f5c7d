"""Collect health, seal status, Raft membership and autopilot state from Vault pods."""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

from meshlab.incident.collect.collectors.formats import format_json_line, format_table
from meshlab.incident.collect.collectors.interface import Artifact, ArtifactSource, LiveSources
from meshlab.incident.collect.observe.live_probes import PodProxyClient
from meshlab.incident.collect.observe.probes import ProbeRefusedError
from meshlab.live.vault import VaultError
from meshlab.provision.manifests import vault as manifests

REQUEST_TIMEOUT_S = 12.0
"""Allows for several API servers timing out before one proxies the request."""
PUBLIC_PATHS = {"health": "sys/health", "seal": "sys/seal-status"}
"""Endpoints that need no token."""
AUTHENTICATED_PATHS = {
    "raft": "sys/storage/raft/configuration",
    "autopilot": "sys/storage/raft/autopilot/state",
    "members": "sys/ha-status",
}
"""Endpoints that need a token and an unsealed Vault."""
_MEMBER_HEADINGS = ("Host Name", "API Address", "Cluster Address", "Active Node", "Version", "Last Echo")


def find_vault_sources(sources: LiveSources) -> Iterable[ArtifactSource]:
    """Yield a source for each Vault pod, if a Kubernetes client is configured."""
    workload = next(
        (candidate for candidate in sources.topology.workloads if candidate.role == "vault"), None
    )
    if workload is not None and sources.api_client is not None:
        for pod in manifests.list_pod_names(workload.replicas):
            yield ArtifactSource(pod, partial(_list_artifacts, sources, pod))


def _list_artifacts(sources: LiveSources, pod: str) -> Iterator[Artifact]:
    assert sources.api_client is not None
    proxy = PodProxyClient(
        sources.api_client(), manifests.NAMESPACE, pod, manifests.PORT, "https", timeout_s=REQUEST_TIMEOUT_S
    )
    for label, path in PUBLIC_PATHS.items():
        fetch = partial(_read_public, proxy, path)
        yield Artifact(f"{label} of {pod}", f"{label}/{pod}.txt", partial(_fetch_and_format, pod, fetch))
    # The API server's proxy could read the token, so these requests use end-to-end TLS to Vault.
    if (read_as_root := sources.vault()) is not None:
        for label, path in AUTHENTICATED_PATHS.items():
            fetch = partial(_read_authenticated, read_as_root, pod, path)
            yield Artifact(f"{label} of {pod}", f"{label}/{pod}.txt", partial(_fetch_and_format, pod, fetch))


def _read_public(proxy: PodProxyClient, path: str) -> dict[str, Any]:
    reply = proxy.request("GET", f"/v1/{path}")
    payload = reply.data
    if not payload or "errors" in payload:
        raise ProbeRefusedError(
            f"HTTP {reply.status}: {'; '.join(map(str, payload.get('errors') or ('no response from Vault',)))}"
        )
    return dict(payload)


def _read_authenticated(
    read_as_root: Callable[[str, str], dict[str, Any]], pod: str, path: str
) -> dict[str, Any]:
    try:
        return {"data": read_as_root(pod, path)}
    except VaultError as error:
        if error.kind == "unreachable":
            raise TimeoutError(str(error)) from None
        raise ProbeRefusedError(str(error)) from None


def _fetch_and_format(pod: str, fetch: Callable[[], dict[str, Any]]) -> Iterator[bytes]:
    payload = fetch()
    nodes = (payload.get("data") or payload).get("nodes")
    yield _format_members(nodes) if isinstance(nodes, list) else format_json_line({"pod": pod, **payload})


def _format_members(nodes: list[dict[str, Any]]) -> bytes:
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
    return format_table(_MEMBER_HEADINGS, rows)
