"""Collect current and previous container logs of Kubernetes system pods, Vault and blockchain nodes.

The Talos API is tried first because it works while the Kubernetes API is down. The Kubernetes API is the fallback.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode

from meshlab.incident.collect.collectors.interface import Holder, Nothing, Piece, Sources
from meshlab.incident.collect.collectors.kubernetes import body, items
from meshlab.incident.collect.collectors.machines import Clients, folder_of
from meshlab.incident.collect.observe.probes import Silent
from meshlab.model.components import Machine
from meshlab.provision.manifests import chains, vault

if TYPE_CHECKING:
    from meshlab.incident.collect.observe.api_client import ApiProbeClient
    from meshlab.live.talos.client import TalosClient

NAMESPACES = ("kube-system", vault.NAMESPACE, chains.NAMESPACE)


def pods(sources: Sources) -> Iterable[Holder]:
    """Yield a source of pod logs for each machine that is not known to be unresponsive."""
    if sources.talos is None and sources.door is None:
        return
    for machine in sources.topology.machines:
        if machine.name not in sources.quiet:
            clients = Clients(sources.talos, machine.name) if sources.talos else None
            close = clients.close if clients else lambda: None
            yield Holder(f"pods on {machine.name}", partial(_pieces, sources, machine, clients), close)


def _pieces(sources: Sources, machine: Machine, clients: Clients | None) -> Iterator[Piece]:
    if clients is not None:
        try:
            containers = list(clients.ask(lambda client: client.pod_containers()))
        except Exception:  # fall back to the Kubernetes API on any error
            if sources.door is None:
                raise
        else:
            yield from _by_machine(clients, machine, containers)
            return
    assert sources.door is not None
    yield from _by_api(sources.door(), machine, sources.since)


def _piece(
    machine: Machine, pod: str, container: str, before: bool, fetch: Callable[[], Iterable[bytes]]
) -> Piece:
    """Build the artifact for a current or previous container of a pod (``namespace/name``)."""
    namespace, _, name = pod.partition("/")
    folder = f"{folder_of(machine)}/namespaces/{namespace}/v1/pod/{name}/{container}"
    description = f"the log of {name}, {container}" + ", previous container" * before
    return Piece(description, f"{folder}/{'previous' if before else 'current'}.log", fetch)


def _by_machine(clients: Clients, machine: Machine, containers: list[Any]) -> Iterator[Piece]:
    seen = set()
    for container in containers:
        key = container.pod_id, container.name, not container.pid
        namespace = container.pod_id.partition("/")[0]
        if namespace in NAMESPACES and not container.status.startswith("SANDBOX") and key not in seen:
            seen.add(key)  # the kubelet may briefly keep more than one exited container
            yield _piece(machine, *key, partial(clients.ask, partial(_container_log, id=container.id)))


def _container_log(client: TalosClient, id: str) -> Iterator[bytes]:
    return client.read_container_log(id)


def _by_api(door: ApiProbeClient, machine: Machine, since: float) -> Iterator[Piece]:
    """Yield the logs that the API server can fetch from a machine's kubelet.

    Raises
    ------
    NoResponseError
        The kubelet has stopped reporting, so every log request would time out.
    """
    if _is_lost(door.ask("GET", f"/api/v1/nodes/{quote(machine.name)}").data):
        raise Silent("neither the Talos API nor the kubelet responds")
    for namespace in NAMESPACES:
        for pod in items(door, f"/api/v1/namespaces/{namespace}/pods", f"spec.nodeName={machine.name}"):
            name = f"{namespace}/{pod['metadata']['name']}"
            status = pod.get("status") or {}
            for kind in ("initContainerStatuses", "containerStatuses"):
                for container in status.get(kind) or ():
                    fetch = partial(_log, door, name, str(container["name"]))
                    yield _piece(machine, name, str(container["name"]), False, partial(fetch, since))
                    if (container.get("lastState") or {}).get("terminated"):
                        yield _piece(machine, name, str(container["name"]), True, fetch)


def _is_lost(node: Mapping[str, Any]) -> bool:
    """Return whether the Ready condition is Unknown. A kubelet that reports NotReady still serves logs."""
    conditions = (node.get("status") or {}).get("conditions") or ()
    return all(condition["status"] == "Unknown" for condition in conditions if condition["type"] == "Ready")


def _log(door: ApiProbeClient, pod: str, container: str, since: float | None = None) -> Iterator[bytes]:
    """Yield a container's log since a Unix time, or the previous container's log if `since` is None."""
    query = {"container": container, "timestamps": "true"}
    if since is None:
        query["previous"] = "true"
    else:
        query["sinceTime"] = datetime.fromtimestamp(since, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    namespace, _, name = pod.partition("/")
    reply = door.read(f"/api/v1/namespaces/{namespace}/pods/{quote(name)}/log?{urlencode(query)}")
    if reply.status in (400, 404):
        raise Nothing(reply.message)
    yield body(reply)
