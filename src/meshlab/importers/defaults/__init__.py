"""Complete a partial spec to a topology, recording every assumed value in `gaps`. Start at `complete`."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

from meshlab.importers.defaults.cluster import networks, unsaid
from meshlab.importers.defaults.links import links
from meshlab.importers.defaults.machines import hosts, machines, with_classes, without_host_zones
from meshlab.importers.defaults.places import places
from meshlab.importers.defaults.services import (
    groups_of_voters,
    mesh,
    on_known_machines,
    services,
    workloads,
)
from meshlab.importers.partial_spec import Stated
from meshlab.model import components as c
from meshlab.model.errors import InputError
from meshlab.model.topology import Topology

__all__ = ["complete"]

_AS_SAID = (c.Application, c.LoadBalancer, c.MachineGroup, c.Firewall)


def complete(stated: Stated, name: str, origin: str) -> Topology:
    """Build a topology, filling unspecified values from the reference cluster.

    Raises
    ------
    InputError
        Two components have the same name.
    """
    from meshlab.model.spec import reference

    reference_cluster = reference()
    stated = _without_strangers(without_host_zones(with_classes(stated)))
    stated = _with_schedulable_nodes(stated)
    ranges = networks(stated)
    layout = places(stated, ranges, reference_cluster)
    stated = _without_needless_mesh(stated, len(layout.sites))
    all_machines = machines(stated, layout, reference_cluster)
    control_planes = tuple(machine.name for machine in all_machines if machine.role == "control-plane")
    components: list[c.Component] = [
        *layout.components,
        *hosts(all_machines, reference_cluster),
        *all_machines,
        *links(stated, layout, reference_cluster),
        *mesh(stated, reference_cluster),
        *groups_of_voters(stated, control_planes, reference_cluster),
        *services(stated, control_planes, reference_cluster),
        *workloads(stated, control_planes, reference_cluster),
    ]
    components += _beside(stated, {component.name for component in components})
    voter_gaps = () if control_planes else ("voters: the design has no control-plane nodes; none were added",)
    _tell(components, (*voter_gaps, *stated.doubts, *unsaid(stated, ranges)))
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


def _with_schedulable_nodes(stated: Stated) -> Stated:
    """Assume that a cluster without workers runs pods on its control plane, unless a source could show otherwise."""
    if "allow_scheduling" in stated.settings or stated.machine_configs or stated.sketch:
        return stated
    if any(part.get("role") != "control-plane" for part in stated.of(c.Machine)):
        return stated
    gap = "allow-scheduling: not specified; assuming true, because the cluster has no workers"
    return replace(
        stated, settings={**stated.settings, "allow_scheduling": True}, doubts=(*stated.doubts, gap)
    )


def _without_needless_mesh(stated: Stated, sites: int) -> Stated:
    """Disable KubeSpan, as Talos does by default, for a single site with no specified overlay."""
    if sites > 1 or c.Overlay in stated.absent or stated.of(c.Overlay) or stated.of(c.Discovery):
        return stated
    gap = "overlay: not specified; assuming KubeSpan is disabled, the Talos default"
    absent = stated.absent | {c.Overlay, c.Discovery}
    return replace(stated, absent=absent, doubts=(*stated.doubts, gap))


def _without_strangers(stated: Stated) -> Stated:
    """Remove references to machines that no document defines."""
    known = {part.name for part in stated.of(c.Machine)}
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


def _beside(stated: Stated, taken: set[str]) -> list[c.Component]:
    """Build the components that need no defaults. A conflicting name gets a kind suffix: ``etcd-application``."""
    components = []
    for part in (part for kind in _AS_SAID for part in stated.of(kind)):
        name = f"{part.name[:49]}-{part.kind.kind}" if part.name in taken else part.name
        taken.add(name)
        components.append(part.kind(name=name, gaps=part.doubts, **part.said))
    return components


def _tell(components: list[c.Component], gaps: tuple[str, ...]) -> None:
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
