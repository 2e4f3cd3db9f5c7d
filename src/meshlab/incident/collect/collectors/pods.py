"""Collect current and previous container logs of Kubernetes system pods, Vault and blockchain nodes.

The Talos API is tried first because it works while the Kubernetes API is down. The Kubernetes API is the fallback.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode

from meshlab.incident.collect.collectors.interface import (
    Artifact,
    ArtifactNotFoundError,
    ArtifactSource,
    LiveSources,
)
from meshlab.incident.collect.collectors.kubernetes import list_objects, require_body
from meshlab.incident.collect.collectors.machines import TalosClientPool, get_machine_folder
from meshlab.incident.collect.observe.probes import NoResponseError
from meshlab.model.chains import replicas as chain_replicas
from meshlab.model.components import Machine
from meshlab.provision.manifests import vault

if TYPE_CHECKING:
    from meshlab.incident.collect.observe.api_client import ApiProbeClient
    from meshlab.live.talos.client import TalosClient

NAMESPACES = ("kube-system", vault.NAMESPACE, chain_replicas.NAMESPACE)


def find_pod_sources(sources: LiveSources) -> Iterable[ArtifactSource]:
    """Yield a source of pod logs for each machine that is not known to be unresponsive."""
    if sources.talos is None and sources.api_client is None:
        return
    for machine in sources.topology.machines:
        if machine.name not in sources.unresponsive_machines:
            clients = TalosClientPool(sources.talos, machine.name) if sources.talos else None
            close = clients.close if clients else lambda: None
            yield ArtifactSource(
                f"pods on {machine.name}", partial(_list_artifacts, sources, machine, clients), close
            )


def _list_artifacts(
    sources: LiveSources, machine: Machine, clients: TalosClientPool | None
) -> Iterator[Artifact]:
    if clients is not None:
        try:
            containers = list(clients.stream(lambda client: client.pod_containers()))
        except Exception:  # fall back to the Kubernetes API on any error
            if sources.api_client is None:
                raise
        else:
            yield from _list_via_talos(clients, machine, containers)
            return
    assert sources.api_client is not None
    yield from _list_via_kubernetes(sources.api_client(), machine, sources.since)


def _build_log_artifact(
    machine: Machine, pod: str, container: str, previous: bool, fetch: Callable[[], Iterable[bytes]]
) -> Artifact:
    """Build the artifact for a current or previous container of a pod (``namespace/name``)."""
    namespace, _, name = pod.partition("/")
    folder = f"{get_machine_folder(machine)}/namespaces/{namespace}/v1/pod/{name}/{container}"
    description = f"the log of {name}, {container}" + ", previous container" * previous
    return Artifact(description, f"{folder}/{'previous' if previous else 'current'}.log", fetch)


def _list_via_talos(clients: TalosClientPool, machine: Machine, containers: list[Any]) -> Iterator[Artifact]:
    seen = set()
    for container in containers:
        # A container without a PID has exited, so its log is the "previous" one.
        key = container.pod_id, container.name, not container.pid
        namespace = container.pod_id.partition("/")[0]
        if namespace in NAMESPACES and not container.status.startswith("SANDBOX") and key not in seen:
            seen.add(key)  # the kubelet may briefly keep more than one exited container
            yield _build_log_artifact(
                machine, *key, partial(clients.stream, partial(_fetch_log_via_talos, id=container.id))
            )


def _fetch_log_via_talos(client: TalosClient, id: str) -> Iterator[bytes]:
    return client.read_container_log(id)


def _list_via_kubernetes(api_client: ApiProbeClient, machine: Machine, since: float) -> Iterator[Artifact]:
    """Yield the logs that the API server can fetch from a machine's kubelet.

    Raises
    ------
    NoResponseError
        The kubelet has stopped reporting, so every log request would time out.
    """
    if _is_kubelet_unreachable(api_client.request("GET", f"/api/v1/nodes/{quote(machine.name)}").data):
        raise NoResponseError("neither the Talos API nor the kubelet responds")
    for namespace in NAMESPACES:
        for pod in list_objects(
            api_client, f"/api/v1/namespaces/{namespace}/pods", f"spec.nodeName={machine.name}"
        ):
            name = f"{namespace}/{pod['metadata']['name']}"
            status = pod.get("status") or {}
            for kind in ("initContainerStatuses", "containerStatuses"):
                for container in status.get(kind) or ():
                    fetch = partial(_fetch_log_via_kubernetes, api_client, name, str(container["name"]))
                    yield _build_log_artifact(
                        machine, name, str(container["name"]), False, partial(fetch, since)
                    )
                    if (container.get("lastState") or {}).get("terminated"):
                        yield _build_log_artifact(machine, name, str(container["name"]), True, fetch)


def _is_kubelet_unreachable(node: Mapping[str, Any]) -> bool:
    """Return whether the Ready condition is Unknown. A kubelet that reports NotReady still serves logs."""
    conditions = (node.get("status") or {}).get("conditions") or ()
    return all(condition["status"] == "Unknown" for condition in conditions if condition["type"] == "Ready")


def _fetch_log_via_kubernetes(
    api_client: ApiProbeClient, pod: str, container: str, since: float | None = None
) -> Iterator[bytes]:
    """Yield a container's log since a Unix time, or the previous container's log if `since` is None."""
    query = {"container": container, "timestamps": "true"}
    if since is None:
        query["previous"] = "true"
    else:
        query["sinceTime"] = datetime.fromtimestamp(since, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    namespace, _, name = pod.partition("/")
    reply = api_client.read(f"/api/v1/namespaces/{namespace}/pods/{quote(name)}/log?{urlencode(query)}")
    if reply.status in (400, 404):
        raise ArtifactNotFoundError(reply.message)
    yield require_body(reply)
