"""What the Kubernetes API holds: events, nodes, pods, leases, and each API server's own metrics."""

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
    """Gives the API, where there is a way to it."""
    if sources.door is not None:
        yield Holder("Kubernetes", partial(_pieces, sources))


def _pieces(sources: Sources) -> Iterator[Piece]:
    assert sources.door is not None
    door = sources.door()
    door.ask("GET", "/version")  # finds who answers: they are asked first from then on
    for name, path in LISTS.items():
        yield Piece(f"{name} of Kubernetes", f"kubernetes-{name}.json", partial(_listed, door, path))
    for machine in sources.topology.control_plane:
        yield Piece(
            f"metrics of the API server on {machine.name}",
            f"metrics/kube-apiserver-{machine.name}.txt",
            partial(_metrics, door, machine.name),
        )


def _listed(door: ApiProbeClient, path: str) -> Iterator[bytes]:
    return map(line, items(door, path))


def _metrics(door: ApiProbeClient, machine: str) -> Iterator[bytes]:
    yield body(door.read("/metrics", machine))


def items(door: ApiProbeClient, path: str, fields: str = "") -> Iterator[dict[str, Any]]:
    """Gives the objects of a list, page after page, each with its kind, which the API tells of the list alone."""
    query = {"limit": str(PAGE)} | ({"fieldSelector": fields} if fields else {})
    while True:
        reply = door.read(f"{path}?{urlencode(query)}")
        body(reply)
        page = reply.data
        of = {
            "kind": str(page.get("kind", "")).removesuffix("List"),
            "apiVersion": page.get("apiVersion", ""),
        }
        yield from (of | item for item in page.get("items") or ())
        query["continue"] = str((page.get("metadata") or {}).get("continue") or "")
        if not query["continue"]:
            return


def body(reply: Reply) -> bytes:
    """Gives what was answered.

    Raises
    ------
    Nothing
        The API has no such thing.
    Refused
        It is no good answer.
    """
    if reply.status == 404:
        raise Nothing(f"{reply.endpoint}: {reply.message}")
    if reply.status != 200:
        raise Refused(f"{reply.endpoint}: {reply.message}")
    return reply.body
