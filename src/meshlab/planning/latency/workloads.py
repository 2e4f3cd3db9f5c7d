"""Requests between the user's own components: round trips, and the calls that a workload's `needs` describe."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING

from meshlab.model import Component, Machine, RaftGroup, Service, Topology, Workload
from meshlab.model.sanitize import join_truncated
from meshlab.model.serving import kubernetes_api
from meshlab.planning.latency.requests import NoSuchRequest, read_from_api, read_from_vault
from meshlab.planning.latency.trace import RequestOptions, RequestTrace

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.planning.latency.routing import Selection
    from meshlab.planning.latency.state import ClusterState, Replica

Call = tuple[str, str]
"""A client and the service that it calls."""


def resolve_endpoint(topology: Topology, name: str) -> Component | None:
    """Return the component that a request to `name` addresses, or None if it has no address.

    Vault's pods stand for their Raft group and a controller for the Kubernetes API, as in `list_dependency_edges`.
    """
    component = topology[name]
    match component:
        case Workload(controller="job"):
            return None
        case Workload():
            return topology[component.group or name]
        case Service(role="controller"):
            return kubernetes_api(topology)
        case Machine() | RaftGroup() | Service(role="api"):
            return component
    return None


def list_calls(topology: Topology, workload: Workload) -> list[Call]:
    """Return the calls that follow from a workload's `needs`, with each caller after the call that reaches it.

    Derived dependencies, such as DNS and storage, decide whether a request is served but are not hops.
    """
    calls: dict[Call, None] = {}
    callers = [workload]
    for caller in callers:
        for needed in caller.needs:
            service = resolve_endpoint(topology, needed) if needed in topology else None
            if service is not None:
                calls[caller.name, service.name] = None
                if isinstance(service, Workload) and service not in callers:
                    callers.append(service)
    return list(calls)


def trace_workload_request(name: str, state: ClusterState, options: RequestOptions) -> RequestTrace:
    """Follow a request from its arrival at a workload's pod, through one call along each of the `needs` edges."""
    workload = state.topology.workload(name)
    calls = list_calls(state.topology, workload)
    if not calls:
        raise NoSuchRequest(
            f"{name} has no `needs`, so its requests have no known hops; "
            "add them, or ask for the round trip between it and another component"
        )
    trace = RequestTrace(name, state, options)
    if len(calls) > 1:
        trace.notes.append(f"{name}: each dependency is called once, one after the other.")
    _trace_calls(trace, calls)
    return trace


def trace_round_trip(a: str, b: str, state: ClusterState, options: RequestOptions) -> RequestTrace:
    """Follow a request from one machine or service to another, along the shortest chain of `needs` if there is one."""
    topology = state.topology
    client, server = (_require_endpoint(topology, name) for name in (a, b))
    between_machines = isinstance(client, Machine) and isinstance(server, Machine)
    if between_machines and options.payload_bytes is None:
        options = replace(options, payload_bytes=(0.0, 0.0))
    trace = RequestTrace(f"{a} to {b}", state, options)
    if between_machines:
        with trace.limit_client_time("client-timeout"):
            trace.call(
                "round trip", trace.select_replicas(state.list_replicas(client)), state.list_replicas(server)
            )
        return trace
    chain = _find_chain(list_calls(topology, client), server.name) if isinstance(client, Workload) else []
    _trace_calls(trace, chain or [(client.name, server.name)])
    return trace


def _require_endpoint(topology: Topology, name: str) -> Component:
    endpoint = resolve_endpoint(topology, name)
    if endpoint is None:
        raise NoSuchRequest(
            f"{name} cannot be an end of a request; name a machine, a Raft group, "
            "the Kubernetes API or a workload other than a Job"
        )
    return endpoint


def _find_chain(calls: list[Call], service: str) -> list[Call]:
    """Return the shortest chain of calls that ends at a service. `calls` is in breadth-first order."""
    call = next((call for call in calls if call[1] == service), None)
    return [*_find_chain(calls[: calls.index(call)], call[0]), call] if call else []


def _trace_calls(trace: RequestTrace, calls: list[Call]) -> None:
    topology = trace.topology
    components = {name: topology[name] for call in calls for name in call}
    for name in reversed(components):  # a dependency explains more than the workload that needs it
        if not isinstance(components[name], Machine):
            trace.require(name)
    replicas = _list_usable_replicas(trace, components.values(), calls)
    entry = calls[0][0]
    with trace.limit_client_time("client-timeout"):
        reached: dict[str, Selection] = {entry: trace.select_replicas(replicas[entry])}
        for client, name in calls:
            service = components[name]
            if isinstance(service, Service):
                read_from_api(trace, service, reached[client])
            elif isinstance(service, RaftGroup) and service.engine == "hashicorp":
                read_from_vault(trace, service, reached[client])
            else:
                between_pods = isinstance(service, Workload)
                hop = f"{client} to {name} and back"
                preferred = _prefer_primary(trace, service, replicas[name])
                servers = trace.call(
                    hop, reached[client], replicas[name], between_pods=between_pods, preferred=preferred
                )
                reached.setdefault(name, servers)
    unknown_work = [
        name
        for name, component in components.items()
        if isinstance(component, Workload)
        or (isinstance(component, RaftGroup) and component.engine == "etcd")
    ]
    if unknown_work:
        trace.notes.append(
            f"Not included, because it is unknown: the service time of {join_truncated(unknown_work, 6)}"
            " (processing, disks and replication)."
        )


def _prefer_primary(
    trace: RequestTrace, service: Component, replicas: list[Replica]
) -> NDArray[np.intp] | None:
    """Return every sample's first choice if the spec names the primary of a service, or else None."""
    import numpy as np

    if (
        not isinstance(service, Workload)
        or not (group := trace.topology.platform.get_group(service)).has_leader
    ):
        return None
    for position, replica in enumerate(replicas):
        if replica.usual == group.stated_leader:
            return np.full(trace.options.samples, position)
    trace.notes.append(f"The primary of {service.name} is not stated, so each of its pods is equally likely.")
    return None


def _list_usable_replicas(
    trace: RequestTrace, components: Iterable[Component], calls: list[Call]
) -> dict[str, list[Replica]]:
    """Return the replicas of each component. Those that cannot reach a dependency do not serve, as in `fail`."""
    state = trace.state
    replicas = {component.name: state.list_replicas(component) for component in components}
    for client, service in reversed(calls):
        servers = {replica.current for replica in replicas[service]} - {""}
        clients = {replica.current for replica in replicas[client]} - {""}
        isolated = {
            name for name in clients if not any(state.connected(name, server) for server in sorted(servers))
        }
        if isolated and isolated != clients:
            replicas[client] = [
                replica._replace(current="") if replica.current in isolated else replica
                for replica in replicas[client]
            ]
            trace.notes.append(
                f"{client} on {join_truncated(sorted(isolated), 3)} cannot reach {service}, and is assumed to get no"
                " requests. Without a readiness probe that detects this, those requests fail."
            )
    return replicas
