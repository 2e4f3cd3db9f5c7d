"""Collect Kubernetes events, nodes, pods and leases, and the metrics of each API server."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

from meshlab.incident.collect.collectors.formats import fetch_json_lines
from meshlab.incident.collect.collectors.interface import (
    Artifact,
    ArtifactNotFoundError,
    ArtifactSource,
    LiveSources,
)
from meshlab.incident.collect.observe.probes import ProbeRefusedError

if TYPE_CHECKING:
    from meshlab.incident.collect.observe.api_client import ApiProbeClient, ApiProbeResponse

LIST_PATHS = {
    "events": "/api/v1/events",
    "nodes": "/api/v1/nodes",
    "pods": "/api/v1/pods",
    "leases": "/apis/coordination.k8s.io/v1/leases",
}
PAGE_SIZE = 500


def find_kubernetes_sources(sources: LiveSources) -> Iterable[ArtifactSource]:
    """Yield the Kubernetes API as a source, if a client is configured."""
    if sources.api_client is not None:
        yield ArtifactSource("Kubernetes", partial(_list_artifacts, sources))


def _list_artifacts(sources: LiveSources) -> Iterator[Artifact]:
    assert sources.api_client is not None
    api_client = sources.api_client()
    api_client.request("GET", "/version")  # finds a responsive endpoint, which later requests try first
    for name, path in LIST_PATHS.items():
        objects = partial(list_objects, api_client, path)
        yield Artifact(f"{name} of Kubernetes", f"kubernetes-{name}.json", partial(fetch_json_lines, objects))
    for machine in sources.topology.control_plane:
        yield Artifact(
            f"metrics of the API server on {machine.name}",
            f"metrics/kube-apiserver-{machine.name}.txt",
            partial(_fetch_metrics, api_client, machine.name),
        )


def _fetch_metrics(api_client: ApiProbeClient, machine: str) -> Iterator[bytes]:
    yield require_body(api_client.read("/metrics", machine))


def list_objects(api_client: ApiProbeClient, path: str, field_selector: str = "") -> Iterator[dict[str, Any]]:
    """Yield the objects of a paginated list, adding the kind and API version that list items omit."""
    query = {"limit": str(PAGE_SIZE)} | ({"fieldSelector": field_selector} if field_selector else {})
    while True:
        reply = api_client.read(f"{path}?{urlencode(query)}")
        require_body(reply)
        page = reply.data
        type_meta = {
            "kind": str(page.get("kind", "")).removesuffix("List"),
            "apiVersion": page.get("apiVersion", ""),
        }
        yield from (type_meta | item for item in page.get("items") or ())
        query["continue"] = str((page.get("metadata") or {}).get("continue") or "")
        if not query["continue"]:
            return


def require_body(reply: ApiProbeResponse) -> bytes:
    """Return the body of a successful response.

    Raises
    ------
    ArtifactNotFoundError
        The status is 404.
    ProbeRefusedError
        The status is neither 200 nor 404.
    """
    if reply.status == 404:
        raise ArtifactNotFoundError(f"{reply.endpoint}: {reply.message}")
    if reply.status != 200:
        raise ProbeRefusedError(f"{reply.endpoint}: {reply.message}")
    return reply.body
