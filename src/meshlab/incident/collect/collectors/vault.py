"""What Vault's pods say of themselves: sealed or not, who leads, who is a member, and what autopilot thinks of them."""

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
"""One API server after the other may have to be given up before one passes a question on."""
OPEN = {"health": "sys/health", "seal": "sys/seal-status"}
"""What everybody may ask."""
CLOSED = {
    "raft": "sys/storage/raft/configuration",
    "autopilot": "sys/storage/raft/autopilot/state",
    "members": "sys/ha-status",
}
"""What takes a token, and a Vault that is not sealed."""
_MEMBERS = ("Host Name", "API Address", "Cluster Address", "Active Node", "Version", "Last Echo")


def vault(sources: Sources) -> Iterable[Holder]:
    """Gives each pod of the design, where there is a way to pods."""
    workload = next((one for one in sources.topology.workloads if one.role == "vault"), None)
    if workload is not None and sources.door is not None:
        for pod in manifests.pods(workload.replicas):
            yield Holder(pod, partial(_pieces, sources, pod))


def _pieces(sources: Sources, pod: str) -> Iterator[Piece]:
    assert sources.door is not None
    line = PodLine(sources.door(), manifests.NAMESPACE, pod, manifests.PORT, "https", patience_s=PATIENCE_S)
    for what, path in OPEN.items():
        yield Piece(f"{what} of {pod}", f"{what}/{pod}.txt", partial(_said, pod, partial(_open, line, path)))
    # The API server's proxy would read the token: these go in Vault's own TLS.
    if (as_root := sources.vault()) is not None:
        for what, path in CLOSED.items():
            ask = partial(_closed, as_root, pod, path)
            yield Piece(f"{what} of {pod}", f"{what}/{pod}.txt", partial(_said, pod, ask))


def _open(pod_line: PodLine, path: str) -> dict[str, Any]:
    reply = pod_line.ask("GET", f"/v1/{path}")
    answer = reply.data
    if not answer or "errors" in answer:
        raise Refused(
            f"HTTP {reply.status}: {'; '.join(map(str, answer.get('errors') or ('no response from Vault',)))}"
        )
    return dict(answer)


def _closed(as_root: Callable[[str, str], dict[str, Any]], pod: str, path: str) -> dict[str, Any]:
    try:
        return {"data": as_root(pod, path)}
    except VaultError as error:
        if error.kind == "unreachable":
            raise TimeoutError(str(error)) from None
        raise Refused(str(error)) from None


def _said(pod: str, ask: Callable[[], dict[str, Any]]) -> Iterator[bytes]:
    answer = ask()
    nodes = (answer.get("data") or answer).get("nodes")
    yield _nodes(nodes) if isinstance(nodes, list) else line({"pod": pod, **answer})


def _nodes(nodes: list[dict[str, Any]]) -> bytes:
    """Gives the servers as ``vault operator members`` lists them."""
    rows = (
        (
            one.get("hostname", ""),
            one.get("api_address", ""),
            one.get("cluster_address", ""),
            str(one.get("active_node", "")).lower(),
            one.get("version") or "n/a",
            one.get("last_echo") or "n/a",
        )
        for one in nodes
    )
    return table(_MEMBERS, rows)
