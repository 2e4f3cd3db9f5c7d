"""Complete a partial spec to a topology, recording every assumed value in `gaps`. Start at `complete`."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

from meshlab.importers.defaults.cluster import build_networks, describe_cluster_defaults
from meshlab.importers.defaults.links import build_links
from meshlab.importers.defaults.machines import build_hosts, build_machines, with_classes, without_host_zones
from meshlab.importers.defaults.places import assign_sites
from meshlab.importers.defaults.services import (
    build_mesh,
    build_raft_groups,
    build_services,
    build_workloads,
    on_known_machines,
)
from meshlab.importers.partial_spec import PartialSpec
from meshlab.model import components as c
from meshlab.model.errors import InputError
from meshlab.model.topology import Topology

__all__ = ["complete"]

_KINDS_WITHOUT_DEFAULTS = (c.Application, c.LoadBalancer, c.MachineGroup, c.Firewall)


def complete(stated: PartialSpec, name: str, origin: str) -> Topology:
    """Build a topology, filling unspecified values from the reference cluster.

    Raises
    ------
    InputError
        Two components have the same name.
    """
    from meshlab.model.spec import reference

    reference_cluster = reference()
    stated = _drop_undefined_machines(without_host_zones(with_classes(stated)))
    stated = _with_schedulable_nodes(stated)
    ranges = build_networks(stated)
    layout = assign_sites(stated, ranges, reference_cluster)
    stated = _without_needless_mesh(stated, len(layout.sites))
    all_machines = build_machines(stated, layout, reference_cluster)
    control_planes = tuple(machine.name for machine in all_machines if machine.role == "control-plane")
    components: list[c.Component] = [
        *layout.components,
        *build_hosts(all_machines, reference_cluster),
        *all_machines,
        *build_links(stated, layout, reference_cluster),
        *build_mesh(stated, reference_cluster),
        *build_raft_groups(stated, control_planes, reference_cluster),
        *build_services(stated, control_planes, reference_cluster),
        *build_workloads(stated, control_planes, reference_cluster),
    ]
    components += _build_plain_components(stated, {component.name for component in components})
    voter_gaps = () if control_planes else ("voters: the design has no control-plane nodes; none were added",)
    _attach_cluster_gaps(
        components, (*voter_gaps, *stated.doubts, *describe_cluster_defaults(stated, ranges))
    )
    name_counts = Counter(component.name for component in components)
    for duplicate, count in name_counts.items():
        if count > 1:
            raise InputError.single(
                origin, f"{count} components would have the same name {duplicate!r}", "rename all but one"
            )
    return Topology(
        name=name,
        components=tuple(components),
        drawn=tuple(edge for edge in stated.drawn if {edge.source, edge.target} <= set(name_counts)),
        versions=replace(c.Versions(), **stated.versions),
        networks=ranges,
        settings=replace(c.ControlPlane(), **stated.settings),
        left_out=(*stated.left_out, *layout.left_out),
        origin=origin,
    )


def _with_schedulable_nodes(stated: PartialSpec) -> PartialSpec:
    """Assume that a cluster without workers runs pods on its control plane, unless a source could show otherwise."""
    if "allow_scheduling" in stated.settings or stated.machine_configs or stated.sketch:
        return stated
    if any(part.get("role") != "control-plane" for part in stated.find_all(c.Machine)):
        return stated
    gap = "allow-scheduling: not specified; assuming true, because the cluster has no workers"
    return replace(
        stated, settings={**stated.settings, "allow_scheduling": True}, doubts=(*stated.doubts, gap)
    )


def _without_needless_mesh(stated: PartialSpec, sites: int) -> PartialSpec:
    """Disable KubeSpan, as Talos does by default, for a single site with no specified overlay."""
    if sites > 1 or c.Overlay in stated.absent or stated.find_all(c.Overlay) or stated.find_all(c.Discovery):
        return stated
    gap = "overlay: not specified; assuming KubeSpan is disabled, the Talos default"
    absent = stated.absent | {c.Overlay, c.Discovery}
    return replace(stated, absent=absent, doubts=(*stated.doubts, gap))


def _drop_undefined_machines(stated: PartialSpec) -> PartialSpec:
    """Remove references to machines that no document defines."""
    known = {part.name for part in stated.find_all(c.Machine)}
    parts = []
    left_out = list(stated.left_out)
    for part in stated.parts:
        key = {c.LoadBalancer: "targets", c.RaftGroup: "voters"}.get(part.kind, "machines")
        present = tuple(name for name in part.get(key, ()) if name in known)
        undefined = sorted(set(part.get(key, ())) - known)
        if undefined:
            left_out.append(
                f"{part.where}: {part.name} on {', '.join(undefined[:5])}: no imported file defines these machines"
            )
            if "controller" in part.ids:
                parts.append(on_known_machines(part, {name: name for name in present}))
                continue
            if not present:
                continue
            part = replace(part, said={**part.said, key: present})
        parts.append(part)
    return replace(stated, parts=tuple(parts), left_out=tuple(left_out))


def _build_plain_components(stated: PartialSpec, taken: set[str]) -> list[c.Component]:
    """Build the components that need no defaults. A conflicting name gets a kind suffix: ``etcd-application``."""
    components = []
    for part in (part for kind in _KINDS_WITHOUT_DEFAULTS for part in stated.find_all(kind)):
        name = f"{part.name[:49]}-{part.kind.kind}" if part.name in taken else part.name
        taken.add(name)
        components.append(part.kind(name=name, gaps=part.doubts, **part.said))
    return components


def _attach_cluster_gaps(components: list[c.Component], gaps: tuple[str, ...]) -> None:
    """Attach cluster-wide gaps to the API service, or to the first component if there is none."""
    index = next(
        (
            i
            for i, component in enumerate(components)
            if isinstance(component, c.Service) and component.role == "api"
        ),
        0,
    )
    components[index] = replace(components[index], gaps=(*components[index].gaps, *gaps))
