"""Collect Kubernetes events, nodes, pods and leases, and the metrics of each API server."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

from meshlab.incident.collect.collectors.formats import line
from meshlab.incident.collect.collectors.interface import Holder, Nothing, Piece, Sources
from meshlab.incident.collect.observe.probes import Refused

if TYPE_CHECKING:
    from meshlab.incident.collect.observe.api_client import ApiProbeClient, Reply

LISTS = {
    "events": "/api/v1/events",
    "nodes": "/api/v1/nodes",
    "pods": "/api/v1/pods",
    "leases": "/apis/coordination.k8s.io/v1/leases",
}
PAGE = 500


def kubernetes(sources: Sources) -> Iterable[Holder]:
    """Yield the Kubernetes API as a source, if a client is configured."""
    if sources.door is not None:
        yield Holder("Kubernetes", partial(_pieces, sources))


def _pieces(sources: Sources) -> Iterator[Piece]:
    assert sources.door is not None
    api_client = sources.door()
    api_client.ask("GET", "/version")  # finds a responsive endpoint, which later requests try first
    for name, path in LISTS.items():
        yield Piece(f"{name} of Kubernetes", f"kubernetes-{name}.json", partial(_listed, api_client, path))
    for machine in sources.topology.control_plane:
        yield Piece(
            f"metrics of the API server on {machine.name}",
            f"metrics/kube-apiserver-{machine.name}.txt",
            partial(_metrics, api_client, machine.name),
        )


def _listed(door: ApiProbeClient, path: str) -> Iterator[bytes]:
    return map(line, items(door, path))


def _metrics(door: ApiProbeClient, machine: str) -> Iterator[bytes]:
    yield body(door.read("/metrics", machine))


def items(door: ApiProbeClient, path: str, fields: str = "") -> Iterator[dict[str, Any]]:
    """Yield the objects of a paginated list, adding the kind and API version that list items omit."""
    query = {"limit": str(PAGE)} | ({"fieldSelector": fields} if fields else {})
    while True:
        reply = door.read(f"{path}?{urlencode(query)}")
        body(reply)
        page = reply.data
        type_meta = {
            "kind": str(page.get("kind", "")).removesuffix("List"),
            "apiVersion": page.get("apiVersion", ""),
        }
        yield from (type_meta | item for item in page.get("items") or ())
        query["continue"] = str((page.get("metadata") or {}).get("continue") or "")
        if not query["continue"]:
            return


def body(reply: Reply) -> bytes:
    """Return the body of a successful response.

    Raises
    ------
    ArtifactNotFoundError
        The status is 404.
    ProbeRefusedError
        The status is neither 200 nor 404.
    """
    if reply.status == 404:
        raise Nothing(f"{reply.endpoint}: {reply.message}")
    if reply.status != 200:
        raise Refused(f"{reply.endpoint}: {reply.message}")
    return reply.body
