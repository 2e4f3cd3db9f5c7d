"""The dependencies of a topology, each with its source."""

from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import NamedTuple

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.assumptions.gaps import map_components
from meshlab.model.components import Component, Service, Workload, is_specified
from meshlab.model.topology import Topology

SPEC = "spec"
UNREAD_CONFIGURATION = "unread-configuration"
"""The key of the gap of a workload whose ConfigMaps or Secrets were not read."""
UNKNOWN_DEPENDENCIES = "Dependencies between applications are unknown and not counted; state them in `needs`."


class Dependency(NamedTuple):
    """An edge from a client to what it needs. The client keeps serving without an `optional` one.

    `source` is ``spec``, ``profile NAME``, ``env VARIABLE``, ``arg FLAG`` or ``configmap NAME/KEY``.
    """

    client: str
    service: str
    source: str
    optional: bool = False


def list_dependencies(topology: Topology) -> list[Dependency]:
    """Return the direct dependencies of every workload and service.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> [edge.service for edge in list_dependencies(reference()) if edge.client == "vault-server"]
    ['vault']
    """
    edges = [Dependency(service.name, name, SPEC) for service in topology.services for name in service.needs]
    for workload in topology.all_workloads:
        edges += _iter_workload_dependencies(topology, workload)
    return [edge for edge in edges if edge.service in topology]


def _iter_workload_dependencies(topology: Topology, workload: Workload) -> Iterator[Dependency]:
    inferred = dict(workload.inferred_from)
    sources = {name: inferred.get(name, SPEC) for name in workload.needs}
    for name in topology.platform.list_implied_dependencies(workload):
        if profile := topology.platform.get_group(name).profile:
            sources.setdefault(name, f"profile {profile.name}")
    for name in filter(None, (*workload.optional_needs, workload.group)):
        sources.setdefault(name, inferred.get(name, SPEC))
    for name, source in sources.items():
        yield Dependency(workload.name, name, source, name in workload.optional_needs)


def list_required_services(topology: Topology, workload: Workload) -> list[str]:
    """Return the services that a workload needs directly.

    Vault's pods stand for their Raft group and a controller for the Kubernetes API. Jobs are not services.
    """
    names = []
    for name in topology.dependencies_of(workload):
        if name not in topology:
            continue
        dependency = topology[name]
        if isinstance(dependency, Service) and dependency.role == "controller":
            names += [service.name for service in topology.services if service.role == "api"][:1]
        elif not isinstance(dependency, Workload):
            names.append(dependency.name)
        elif dependency.controller != "job":
            names.append(dependency.group or dependency.name)
    return list(dict.fromkeys(names))


def without_inferred_needs(topology: Topology) -> Topology:
    """Return the topology with every inferred dependency optional; the same object if there is none."""

    def relax(component: Component) -> Component:
        if not isinstance(component, Workload) or not component.inferred_from:
            return component
        implied = topology.platform.list_implied_dependencies(component)
        inferred = [name for name, _ in component.inferred_from if name not in implied]
        return replace(component, optional_needs=(*component.optional_needs, *inferred))

    return map_components(topology, relax)


def has_inferred_needs(topology: Topology, names: Collection[str]) -> bool:
    return any(workload.inferred_from for workload in topology.all_workloads if workload.name in names)


def describe_unknown_dependencies(topology: Topology, down: Collection[str] = ()) -> str:
    """Name the applications with unread configuration and no stated `needs`, except those that are `down` anyway."""
    names = []
    for application in topology.applications:
        if is_specified(application, UNREAD_CONFIGURATION) or application.name in down:
            continue
        inferred = dict(application.inferred_from)
        if all(name in inferred for name in application.needs):
            names.append(application.name)
    return f"the dependencies of {join_truncated(names, 3)} are unknown" if names else ""


def list_dependency_notes(topology: Topology) -> list[str]:
    """Say which dependencies were inferred, or that none is known."""
    workloads = topology.all_workloads
    has_dependencies = any(workload.needs or workload.optional_needs for workload in workloads)
    if topology.applications and len(workloads) > 1 and not has_dependencies:
        return [UNKNOWN_DEPENDENCIES]
    inferred = [
        f"{workload.name} needs {name} ({source})"
        for workload in workloads
        for name, source in workload.inferred_from
        if name in topology.dependencies_of(workload)
    ]
    notes = []
    if inferred:
        notes.append(f"Inferred: {join_truncated(inferred, 2)}. Correct `needs` and `optional-needs`.")
    if unknown := describe_unknown_dependencies(topology):
        notes.append(f"Some ConfigMaps or Secrets were not read, so {unknown}; state them in `needs`.")
    return notes
