"""Requests between the user's own components: round trips, and the calls that a workload's `needs` describe.

A `RequestTrace` adds up the time of many sampled requests, hop by hop. A `Selection` says which pod or machine each
sample is at. A chain is a blockchain workload, whose requests have their own queueing model.
"""

from dataclasses import replace
from functools import cache
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model import Component, Machine, RaftGroup, Service, Topology, Workload
from meshlab.model.dependencies.edges import list_dependency_notes
from meshlab.model.dependencies.paths import PodPaths
from meshlab.model.health.serving import kubernetes_api
from meshlab.simulate.latency.requests import NoSuchRequest, read_from_api, read_from_vault
from meshlab.simulate.paths.routing import Selection, UsableNodes
from meshlab.simulate.paths.state import ClusterState, Replica
from meshlab.simulate.paths.trace import RequestOptions, RequestTrace
from meshlab.simulate.requests.model import find_modelled_service
from meshlab.simulate.requests.tracing import call_chain, trace_chains


class Call(NamedTuple):
    """A client and the service that it calls."""

    client: str
    service: str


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
    for caller in callers:  # breadth first: the list grows
        for needed in (name for name in caller.needs if name not in caller.optional_needs):
            service = resolve_endpoint(topology, needed) if needed in topology else None
            if service is not None:
                calls[Call(caller.name, service.name)] = None
                # A chain answers from its own data.
                if isinstance(service, Workload) and not service.is_blockchain and service not in callers:
                    callers.append(service)
    return list(calls)


def trace_workload_request(name: str, state: ClusterState, options: RequestOptions) -> RequestTrace:
    """Follow a request from its arrival at a workload's pod, through one call along each of the `needs` edges."""
    workload = state.topology.workload(name)
    calls = list_calls(state.topology, workload)
    if chain := find_modelled_service(state.topology, name):
        trace = RequestTrace(name, state, options)
        trace_chains(trace, [chain])
        return trace
    if not calls:
        raise NoSuchRequest(
            f"{name} has no `needs`, so its requests have no known hops; "
            "add them, or ask for the round trip between it and another component"
        )
    trace = RequestTrace(name, state, options)
    if len(calls) > 1:
        trace.notes.append(f"{name}: each dependency is called once, one after the other.")
    trace.notes += list_dependency_notes(state.topology)
    _trace_calls(trace, calls)
    return trace


def trace_round_trip(a: str, b: str, state: ClusterState, options: RequestOptions) -> RequestTrace:
    """Follow a request from one machine or service to another, along the shortest path of `needs` if there is one."""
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
    path = _find_call_path(list_calls(topology, client), server.name) if isinstance(client, Workload) else []
    _trace_calls(trace, path or [Call(client.name, server.name)])
    return trace


def _require_endpoint(topology: Topology, name: str) -> Component:
    endpoint = resolve_endpoint(topology, name)
    if endpoint is None:
        raise NoSuchRequest(
            f"{name} cannot be an end of a request; name a machine, a Raft group, "
            "the Kubernetes API or a workload other than a Job"
        )
    return endpoint


def _find_call_path(calls: list[Call], service: str) -> list[Call]:
    """Return the shortest sequence of calls that ends at a service. `calls` is in breadth-first order."""
    for index, call in enumerate(calls):
        if call.service == service:
            return [*_find_call_path(calls[:index], call.client), call]
    return []


def _trace_calls(trace: RequestTrace, calls: list[Call]) -> None:
    topology = trace.topology
    components = {name: topology[name] for call in calls for name in call}
    for name in reversed(components):  # a dependency explains more than the workload that needs it
        if not isinstance(components[name], Machine):
            trace.require(name)
    replicas = {name: trace.state.list_replicas(component) for name, component in components.items()}
    paths = trace.state.get_pod_paths(components)
    entry = calls[0].client
    with trace.limit_client_time("client-timeout"):
        if trace.options.origin:
            first = trace.call(
                f"to {entry} and back", trace.select_clients(()), replicas[entry], between_pods=True
            )
        else:
            first = trace.select_replicas(replicas[entry])
        reached: dict[str, Selection] = {entry: first}
        if paths and isinstance(components[entry], Workload):
            _fail_cut_off_clients(trace, paths, entry, reached[entry])
        for client, name in calls:
            service = components[name]
            if isinstance(service, Service):
                read_from_api(trace, service, reached[client])
            elif isinstance(service, RaftGroup) and service.engine == "hashicorp":
                read_from_vault(trace, service, reached[client])
            elif chain := find_modelled_service(topology, name):
                call_chain(trace, chain, client, reached[client])
            else:
                between_pods = isinstance(service, Workload)
                hop = f"{client} to {name} and back"
                preferred = _prefer_primary(trace, service, replicas[name])
                servers = trace.call(
                    hop,
                    reached[client],
                    replicas[name],
                    between_pods=between_pods,
                    preferred=preferred,
                    usable_nodes=_find_usable_nodes(trace, paths, name) if paths and between_pods else None,
                )
                reached.setdefault(name, servers)
    unknown_work = [name for name, component in components.items() if _has_unknown_service_time(component)]
    if unknown_work:
        trace.notes.append(
            f"Not included, because it is unknown: the service time of {join_truncated(unknown_work, 6)}"
            " (processing, disks and replication)."
        )


def _has_unknown_service_time(component: Component) -> bool:
    if isinstance(component, Workload):
        return not component.is_blockchain
    return isinstance(component, RaftGroup) and component.engine == "etcd"


def _fail_cut_off_clients(trace: RequestTrace, paths: PodPaths[bool], name: str, pods: Selection) -> None:
    """Fail the requests that start at a pod that does not reach what it needs."""
    is_cut_off = [not paths.needs_met(name, pick.machine) for pick in pods.picks]
    if any(is_cut_off):
        cause = paths.explain(name) or f"{name} does not reach what it needs"
        trace.fail_groups([cause if cut_off else "" for cut_off in is_cut_off], pods.index)


def _find_usable_nodes(trace: RequestTrace, paths: PodPaths[bool], service: str) -> UsableNodes:
    if paths.has_cut_off_replicas(service):
        trace.notes.append(
            f"{paths.explain(service)}. Clients of {service} are assumed to use its other pods; "
            "without a readiness probe that detects this, some of their requests fail."
        )
    return cache(lambda machine: frozenset(paths.list_usable_nodes(machine, service)))


def _prefer_primary(
    trace: RequestTrace, service: Component, replicas: list[Replica]
) -> NDArray[np.intp] | None:
    """Return every sample's first choice if a service has a primary or a stated leader, or else None."""
    if not isinstance(service, Workload):
        return None
    group = trace.topology.platform.get_group(service)
    nodes = [replica.usual for replica in replicas]
    leader = group.find_leader_node(nodes) if group.has_primary else group.stated_leader
    if group.has_leader and not group.stated_leader:
        assumption = f"it is assumed to be on {leader}" if leader else "each of its pods is equally likely"
        trace.notes.append(f"The primary of {service.name} is not stated, so {assumption}.")
    return np.full(trace.options.samples, nodes.index(leader)) if leader in nodes else None
