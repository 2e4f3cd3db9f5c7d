"""Talos API calls that talosctl makes and meshlab does not, for tests of the emulator."""

from collections.abc import Iterator
from typing import Any

from meshlab.live._generated import cluster_pb2, cosi_resource_pb2, storage_pb2
from meshlab.live.talos.client import TalosClient, _extract_proxy_error
from meshlab.live.talos.resources import Resource, ResourceType, from_message

cluster: Any = cluster_pb2
cosi: Any = cosi_resource_pb2


def list_disks(client: TalosClient) -> list[Any]:
    """Return a ``storage.Disk`` for each disk."""
    service = storage_pb2.DESCRIPTOR.services_by_name["StorageService"]
    return list(client._unwrap_reply("Disks", client._call(service, "Disks")).disks)


def read_log_text(client: TalosClient, service: str, *, tail: int = -1) -> str:
    """Return the last `tail` lines of a service's log, or all for -1."""
    return b"".join(client.read_log(service, tail=tail)).decode(errors="replace")


def shut_down(client: TalosClient) -> str:
    """Request a shutdown and return the actor ID."""
    return str(client._call_machine("Shutdown", client._pb.ShutdownRequest()).actor_id)


def check_health(client: TalosClient, *, wait_s: int) -> Iterator[str]:
    """Run Talos' cluster health check and yield its progress messages. Raise if it fails."""
    request = cluster.HealthCheckRequest(wait_timeout={"seconds": wait_s}, cluster_info={})
    service = cluster.DESCRIPTOR.services_by_name["ClusterService"]
    # The deadline exceeds `wait_s`, so that Talos can report its own timeout first.
    for item in client._stream(service, "HealthCheck", request, wait_s + 10.0):
        if error := _extract_proxy_error(item, client.name, "HealthCheck"):
            raise error
        yield str(item.message)


def watch_resources(
    client: TalosClient, kind: ResourceType, *, timeout_s: float
) -> Iterator[tuple[str, Resource]]:
    """Yield each event's type and resource: the current state, ``bootstrapped``, and then every change."""
    request = cosi.WatchRequest(
        namespace=kind.namespace, type=kind.name, options={"bootstrap_contents": True}, api_version=1
    )
    for reply in client._stream(client._state, "Watch", request, timeout_s):
        for event in reply.event:
            yield cosi.EventType.Name(event.event_type).lower(), from_message(event.resource)
