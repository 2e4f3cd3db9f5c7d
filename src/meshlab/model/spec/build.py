"""Convert a validated spec to a `Topology`."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import fields
from typing import Any

from meshlab.model import components as c
from meshlab.model.constraints import DisruptionBudget, PodAffinity, TopologySpread, Volume
from meshlab.model.spec import schema as s
from meshlab.model.topology import Topology

# Default (heartbeat, election, lease) in seconds. Vault and OpenBao multiply hashicorp/raft's 1 s, 1 s and 0.5
# s by a performance_multiplier of 5. Sources: C.vault and A.etcd in parameters.csv.
_ENGINE_TIMES = {"etcd": (0.1, 1.0, 0.0), "hashicorp": (5.0, 5.0, 2.5)}


def topology_from_spec(spec: s.Spec, origin: str = "") -> Topology:
    """Build the topology of a spec whose references have already been checked."""
    return Topology(
        name=spec.name,
        components=tuple(_build_components(spec)),
        drawn=tuple(c.DrawnEdge(e.source, e.target, e.label, e.both) for e in spec.drawn),
        versions=_build_versions(spec.versions),
        networks=c.Networks(**spec.networks.model_dump()),
        settings=c.ControlPlane(**spec.control_plane.model_dump()),
        left_out=spec.left_out,
        origin=origin,
        tables=c.Tables(spec.prices, spec.growth, spec.requirements),
    )


def _build_versions(spec: s.VersionsSpec) -> c.Versions:
    """Return the versions with the ``v`` prefix that Talos and Kubernetes image tags use."""
    values = spec.model_dump()
    return c.Versions(
        **values | {key: f"v{values[key].removeprefix('v')}" for key in ("talos", "kubernetes")}
    )


def _build_components(spec: s.Spec) -> Iterator[c.Component]:
    zone_site = {zone.name: site.name for site in spec.sites for zone in site.zones}
    for site in spec.sites:
        yield _build_component(c.Site, site)
        yield from (_build_component(c.Zone, zone, site=site.name) for zone in site.zones)
    yield from (_build_component(c.Host, host) for host in spec.hosts)
    for machine in spec.machines:
        site_name = machine.site or zone_site[machine.zone or ""]
        disks = tuple(c.Disk(**dict(disk)) for disk in machine.disks)
        yield _build_component(
            c.Machine, machine, site=site_name, zone=machine.zone or "", host=machine.host or "", disks=disks
        )
    for link in spec.links:
        a, b = link.between
        yield _build_component(c.Link, link, name=link.name or default_link_name(a, b), a=a, b=b)
    if spec.overlay:
        yield _build_component(c.Overlay, spec.overlay, discovery=spec.overlay.discovery or "")
    if spec.discovery:
        yield _build_component(c.Discovery, spec.discovery, within=spec.discovery.within or "")
    if spec.orchestrator:
        yield _build_component(c.Orchestrator, spec.orchestrator)
    for group in spec.raft_groups:
        heartbeat, election, lease = _ENGINE_TIMES[group.engine]
        yield _build_component(
            c.RaftGroup,
            group,
            heartbeat=heartbeat if group.heartbeat is None else group.heartbeat,
            election=election if group.election is None else group.election,
            lease=lease if group.lease is None else group.lease,
        )
    yield from (_build_component(c.Service, service) for service in spec.services)
    yield from (_build_workload(c.Workload, w, group=w.group or "") for w in spec.workloads if w.role)
    ordinary = (*(w for w in spec.workloads if not w.role), *spec.applications)
    yield from (_build_workload(c.Application, w, role="", group="") for w in ordinary)
    yield from (_build_component(c.LoadBalancer, balancer) for balancer in spec.load_balancers)
    yield from (_build_component(c.MachineGroup, group) for group in spec.groups)
    for firewall in spec.firewalls:
        rules = tuple(c.FirewallRule(r.protocol, r.ports, r.sources, r.reason) for r in firewall.rules)
        egress = tuple(c.EgressRule(r.protocol, r.ports, r.destinations, r.reason) for r in firewall.egress)
        yield _build_component(c.Firewall, firewall, rules=rules, egress=egress)


def _build_workload(cls: type[c.Workload], part: s.ApplicationSpec, **override: Any) -> Any:
    budget = part.disruption_budget
    return _build_component(
        cls,
        part,
        affinity=tuple(PodAffinity(**dict(term)) for term in part.affinity),
        anti_affinity=tuple(PodAffinity(**dict(term)) for term in part.anti_affinity),
        spread=tuple(TopologySpread(**dict(term)) for term in part.spread),
        extra_volumes=tuple(Volume(**dict(volume)) for volume in part.extra_volumes),
        disruption_budget=DisruptionBudget(**dict(budget)) if budget else None,
        **override,
    )


def default_link_name(a: str, b: str) -> str:
    """Return the name of an unnamed link, such as ``us-east-1--dc-1``."""
    return f"{a}--{b}"


def _build_component(cls: type[Any], part: s.ComponentSpec, **override: Any) -> Any:
    field_names = {f.name for f in fields(cls)}
    values = {name: getattr(part, name) for name in type(part).model_fields if name in field_names}
    values["reliability"] = part.reliability()
    return cls(**{**values, **override})
