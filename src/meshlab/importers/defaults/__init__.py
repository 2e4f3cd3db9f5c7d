"""Complete a partial spec to a topology by filling in defaults. Start at `complete`.

Most defaults come from the bundled reference cluster. Each assumed value is recorded as a gap, a "field:
reason" note on its component.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from meshlab.base.errors import InputError
from meshlab.importers.defaults.links import build_links
from meshlab.importers.defaults.machines import build_hosts, build_machines, with_classes, without_host_zones
from meshlab.importers.defaults.places import assign_sites
from meshlab.importers.defaults.ranges import first_free_range
from meshlab.importers.defaults.services import (
    build_mesh,
    build_raft_groups,
    build_services,
    build_workloads,
    map_nodes_to_machines,
    rename_inferred_needs,
)
from meshlab.importers.partial_spec import PartialSpec
from meshlab.model import components as model
from meshlab.model.topology import Topology

__all__ = ["complete"]

_KINDS_WITHOUT_DEFAULTS = (model.Application, model.LoadBalancer, model.MachineGroup, model.Firewall)
_RANGES = {
    "pods": ("10.244.0.0/16", "172.24.0.0/14", "10.128.0.0/14"),
    "services": ("10.96.0.0/12", "172.20.0.0/16", "10.200.0.0/16"),
}
"""The Talos default, then fallbacks in case it overlaps a specified range."""


def _build_versions(partial_spec: PartialSpec) -> model.Versions:
    """Flannel's policies are on by default in a spec, but an imported cluster has them only if its input says so."""
    versions = replace(model.Versions(), **partial_spec.versions)
    if versions.flannel_policies is None and versions.can_use_flannel_policies:
        return replace(versions, flannel_policies=False)
    return versions


def complete(partial_spec: PartialSpec, name: str, origin: str) -> Topology:
    """Build a topology, filling unspecified values from the reference cluster.

    Raises
    ------
    InputError
        Two components have the same name.
    """
    from meshlab.model.spec import reference

    reference_cluster = reference()
    partial_spec = _drop_undefined_machines(without_host_zones(with_classes(partial_spec)))
    partial_spec = _with_schedulable_nodes(partial_spec)
    ranges = build_networks(partial_spec)
    layout = assign_sites(partial_spec, ranges, reference_cluster)
    partial_spec = _without_needless_mesh(partial_spec, len(layout.sites))
    all_machines = build_machines(partial_spec, layout, reference_cluster)
    control_planes = tuple(machine.name for machine in all_machines if machine.role == "control-plane")
    components: list[model.Component] = [
        *layout.components,
        *build_hosts(all_machines, reference_cluster),
        *all_machines,
        *build_links(partial_spec, layout, reference_cluster),
        *build_mesh(partial_spec, reference_cluster),
        *build_raft_groups(partial_spec, control_planes, reference_cluster),
        *build_services(partial_spec, control_planes, reference_cluster),
        *build_workloads(partial_spec, control_planes, reference_cluster),
    ]
    components = _with_plain_components(partial_spec, components)
    voter_gaps = () if control_planes else ("voters: the design has no control-plane nodes; none were added",)
    _attach_cluster_gaps(
        components, (*voter_gaps, *partial_spec.gaps, *describe_cluster_defaults(partial_spec, ranges))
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
        drawn=tuple(edge for edge in partial_spec.drawn if {edge.source, edge.target} <= set(name_counts)),
        versions=_build_versions(partial_spec),
        networks=ranges,
        settings=replace(model.ControlPlane(), **partial_spec.settings),
        left_out=(*partial_spec.left_out, *layout.left_out),
        origin=origin,
        patches=partial_spec.patches,
    )


def _with_schedulable_nodes(partial_spec: PartialSpec) -> PartialSpec:
    """Assume that a cluster without workers runs pods on its control plane, unless a source could show otherwise."""
    if "allow_scheduling" in partial_spec.settings or partial_spec.machine_configs or partial_spec.is_sketch:
        return partial_spec
    if any(partial.get("role") != "control-plane" for partial in partial_spec.find_all(model.Machine)):
        return partial_spec
    gap = "allow-scheduling: not specified; assuming true, because the cluster has no workers"
    return replace(
        partial_spec,
        settings={**partial_spec.settings, "allow_scheduling": True},
        gaps=(*partial_spec.gaps, gap),
    )


def _without_needless_mesh(partial_spec: PartialSpec, sites: int) -> PartialSpec:
    """Disable KubeSpan, as Talos does by default, for a single site with no specified overlay."""
    is_specified = partial_spec.find_all(model.Overlay) or partial_spec.find_all(model.Discovery)
    if sites > 1 or is_specified or model.Overlay in partial_spec.absent:
        return partial_spec
    gap = "overlay: not specified; assuming KubeSpan is disabled, the Talos default"
    absent = partial_spec.absent | {model.Overlay, model.Discovery}
    return replace(partial_spec, absent=absent, gaps=(*partial_spec.gaps, gap))


def _drop_undefined_machines(partial_spec: PartialSpec) -> PartialSpec:
    """Remove references to machines that no document defines."""
    machine_names = {partial.name for partial in partial_spec.find_all(model.Machine)}
    partials = []
    left_out = list(partial_spec.left_out)
    for partial in partial_spec.components:
        key = {model.LoadBalancer: "targets", model.RaftGroup: "voters"}.get(partial.kind, "machines")
        defined_machines = tuple(name for name in partial.get(key, ()) if name in machine_names)
        missing = sorted(set(partial.get(key, ())) - machine_names)
        if missing:
            left_out.append(
                f"{partial.location}: {partial.name} on {', '.join(missing[:5])}: "
                "no imported file defines these machines"
            )
            if "controller" in partial.ids:  # A workload that was read from Kubernetes objects.
                partials.append(map_nodes_to_machines(partial, {name: name for name in defined_machines}))
                continue
            if not defined_machines:
                continue
            partial = replace(partial, fields={**partial.fields, key: defined_machines})
        partials.append(partial)
    return replace(partial_spec, components=tuple(partials), left_out=tuple(left_out))


def _with_plain_components(partial_spec: PartialSpec, built: list[model.Component]) -> list[model.Component]:
    """Add the components that need no defaults. A conflicting name gets a kind suffix: ``etcd-application``."""
    components = list(built)
    used_names = {component.name for component in built}
    new_names = {}
    for partial in (partial for kind in _KINDS_WITHOUT_DEFAULTS for partial in partial_spec.find_all(kind)):
        name = f"{partial.name[:49]}-{partial.kind.kind}" if partial.name in used_names else partial.name
        used_names.add(name)
        components.append(partial.kind(name=name, gaps=partial.gaps, **partial.fields))
        if partial.kind is model.Application and name != partial.name:
            new_names[partial.name] = name
    return [
        rename_inferred_needs(component, new_names) if isinstance(component, model.Workload) else component
        for component in components
    ]


def _attach_cluster_gaps(components: list[model.Component], gaps: tuple[str, ...]) -> None:
    """Attach cluster-wide gaps to the API service, or to the first component if there is none."""
    is_api = [isinstance(component, model.Service) and component.role == "api" for component in components]
    index = is_api.index(True) if any(is_api) else 0
    components[index] = replace(components[index], gaps=(*components[index].gaps, *gaps))


def build_networks(partial_spec: PartialSpec) -> model.Networks:
    """Return the cluster's networks, choosing non-overlapping CIDRs for unspecified ones."""
    fields = dict(partial_spec.networks)
    sites = [site.get("network", "") for site in partial_spec.find_all(model.Site)]
    for key, candidates in _RANGES.items():
        other_cidrs = [fields.get(other, "") for other in _RANGES if other != key]
        fields.setdefault(key, first_free_range(candidates, (*sites, *other_cidrs)) or candidates[0])
    return replace(model.Networks(), **fields)


def describe_cluster_defaults(partial_spec: PartialSpec, ranges: model.Networks) -> Iterator[str]:
    """Yield a gap (a "field: reason" note) for each assumed version and CIDR."""
    versions = model.Versions()
    for key in ("talos", "kubernetes"):
        if key not in partial_spec.versions:
            yield f"{key}: not specified; assuming version {getattr(versions, key)}"
    if "cni" not in partial_spec.versions:
        yield f"cni: not specified; assuming {versions.cni}, the Talos default"
    rejected = {gap.partition(":")[0] for gap in partial_spec.gaps}
    for key in _RANGES:
        if key not in partial_spec.networks and key not in rejected:
            yield f"{key}: not specified; assuming the CIDR {getattr(ranges, key)}"
