"""The logs of pods: those of Kubernetes itself, of Vault and of the chains, and of what ran in them before.

The machines have them, also while the API is away; the API gives those of machines that only it reaches.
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
    """Gives the pods of each machine that is not known to be silent."""
    if sources.talos is None and sources.door is None:
        return
    for machine in sources.topology.machines:
        if machine.name not in sources.quiet:
            clients = Clients(sources.talos, machine.name) if sources.talos else None
            leave = clients.close if clients else lambda: None
            yield Holder(f"pods on {machine.name}", partial(_pieces, sources, machine, clients), leave)


def _pieces(sources: Sources, machine: Machine, clients: Clients | None) -> Iterator[Piece]:
    if clients is not None:
        try:
            containers = list(clients.ask(lambda client: client.pod_containers()))
        except Exception:  # whatever it is: there may be another way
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
    """Gives the log of a container of a pod (``namespace/name``), or of the one that ran there before."""
    namespace, _, name = pod.partition("/")
    folder = f"{folder_of(machine)}/namespaces/{namespace}/v1/pod/{name}/{container}"
    what = f"the log of {name}, {container}" + ", previous container" * before
    return Piece(what, f"{folder}/{'previous' if before else 'current'}.log", fetch)


def _by_machine(clients: Clients, machine: Machine, containers: list[Any]) -> Iterator[Piece]:
    found = set()
    for one in containers:
        which = one.pod_id, one.name, not one.pid
        namespace = one.pod_id.partition("/")[0]
        if namespace in NAMESPACES and not one.status.startswith("SANDBOX") and which not in found:
            found.add(which)  # of those that ended the kubelet keeps one, but for a moment
            yield _piece(machine, *which, partial(clients.ask, partial(_container_log, id=one.id)))


def _container_log(client: TalosClient, id: str) -> Iterator[bytes]:
    return client.read_container_log(id)


def _by_api(door: ApiProbeClient, machine: Machine, since: float) -> Iterator[Piece]:
    """Gives the logs that the API fetches from a machine's kubelet.

    Raises
    ------
    Silent
        The API has not heard of the kubelet either: each question would be waited for in vain.
    """
    if _is_lost(door.ask("GET", f"/api/v1/nodes/{quote(machine.name)}").data):
        raise Silent("neither the Talos API nor the kubelet responds")
    for namespace in NAMESPACES:
        for pod in items(door, f"/api/v1/namespaces/{namespace}/pods", f"spec.nodeName={machine.name}"):
            name = f"{namespace}/{pod['metadata']['name']}"
            status = pod.get("status") or {}
            for kind in ("initContainerStatuses", "containerStatuses"):
                for one in status.get(kind) or ():
                    ask = partial(_log, door, name, str(one["name"]))
                    yield _piece(machine, name, str(one["name"]), False, partial(ask, since))
                    if (one.get("lastState") or {}).get("terminated"):
                        yield _piece(machine, name, str(one["name"]), True, ask)


def _is_lost(node: Mapping[str, Any]) -> bool:
    """Tells whether the API does not hear of a kubelet; one that says itself that it is not ready has logs."""
    conditions = (node.get("status") or {}).get("conditions") or ()
    return all(one["status"] == "Unknown" for one in conditions if one["type"] == "Ready")


def _log(door: ApiProbeClient, pod: str, container: str, since: float | None = None) -> Iterator[bytes]:
    """Gives the log of a container since a moment; without one, of the container that ran there before."""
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
