"""From what documents say to a whole topology: what is said as it is, the rest assumed and named in `gaps`."""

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
    """Gives the topology that documents describe, its gaps filled from the reference cluster.

    Raises
    ------
    InputError
        Two parts of the design have one name.
    """
    from meshlab.model.spec import reference

    like = reference()
    stated = _without_strangers(without_host_zones(with_classes(stated)))
    stated = _with_schedulable_nodes(stated)
    ranges = networks(stated)
    where = places(stated, ranges, like)
    stated = _without_needless_mesh(stated, len(where.sites))
    made = machines(stated, where, like)
    masters = tuple(machine.name for machine in made if machine.role == "control-plane")
    components: list[c.Component] = [
        *where.components,
        *hosts(made, like),
        *made,
        *links(stated, where, like),
        *mesh(stated, like),
        *groups_of_voters(stated, masters, like),
        *services(stated, masters, like),
        *workloads(stated, masters, like),
    ]
    components += _beside(stated, {component.name for component in components})
    headless = () if masters else ("voters: the design has no control-plane nodes; none were added",)
    _tell(components, (*headless, *stated.doubts, *unsaid(stated, ranges)))
    known = Counter(component.name for component in components)
    for called, count in known.items():
        if count > 1:
            raise InputError.single(
                origin, f"{count} components would have the same name {called!r}", "rename all but one"
            )
    return Topology(
        name=name,
        components=tuple(components),
        drawn=tuple(edge for edge in stated.drawn if {edge.source, edge.target} <= set(known)),
        versions=replace(c.Versions(), **stated.versions),
        networks=ranges,
        settings=replace(c.ControlPlane(), **stated.settings),
        left_out=(*stated.left_out, *where.left_out),
        origin=origin,
    )


def _with_schedulable_nodes(stated: Stated) -> Stated:
    """Assume that a cluster without workers runs pods on its control plane, if no source could tell."""
    if "allow_scheduling" in stated.settings or stated.machine_configs or stated.sketch:
        return stated
    if any(part.get("role") != "control-plane" for part in stated.of(c.Machine)):
        return stated
    gap = "allow-scheduling: not specified; assuming true, because the cluster has no workers"
    return replace(
        stated, settings={**stated.settings, "allow_scheduling": True}, doubts=(*stated.doubts, gap)
    )


def _without_needless_mesh(stated: Stated, sites: int) -> Stated:
    """The same without an overlay where no document has one and all machines are in one place: Talos has it off."""
    if sites > 1 or c.Overlay in stated.absent or stated.of(c.Overlay) or stated.of(c.Discovery):
        return stated
    why = "overlay: not specified; assuming KubeSpan is disabled, the Talos default"
    absent = stated.absent | {c.Overlay, c.Discovery}
    return replace(stated, absent=absent, doubts=(*stated.doubts, why))


def _without_strangers(stated: Stated) -> Stated:
    """The same without machines that parts speak of and no document has: pods on a node that is not in the files."""
    known = {part.name for part in stated.of(c.Machine)}
    parts = []
    left_out = list(stated.left_out)
    for part in stated.parts:
        key = {c.LoadBalancer: "targets", c.RaftGroup: "voters"}.get(part.kind, "machines")
        there = tuple(name for name in part.get(key, ()) if name in known)
        strange = sorted(set(part.get(key, ())) - known)
        if strange:
            left_out.append(
                f"{part.where}: {part.name} on {', '.join(strange[:5])}: no imported file defines these machines"
            )
            if "controller" in part.ids:
                parts.append(on_known_machines(part, {name: name for name in there}))
                continue
            if not there:
                continue
            part = replace(part, said={**part.said, key: there})
        parts.append(part)
    return replace(stated, parts=tuple(parts), left_out=tuple(left_out))


def _beside(stated: Stated, taken: set[str]) -> list[c.Component]:
    """What needs no filling; where its name is another part's, its kind is added: ``etcd-application``."""
    made = []
    for part in (part for kind in _AS_SAID for part in stated.of(kind)):
        name = f"{part.name[:49]}-{part.kind.kind}" if part.name in taken else part.name
        taken.add(name)
        made.append(part.kind(name=name, gaps=part.doubts, **part.said))
    return made


def _tell(components: list[c.Component], gaps: tuple[str, ...]) -> None:
    """Puts gaps of the whole cluster where a reader looks for them: at its API, else at its first part."""
    at = next((i for i, one in enumerate(components) if isinstance(one, c.Service) and one.role == "api"), 0)
    components[at] = replace(components[at], gaps=(*components[at].gaps, *gaps))
