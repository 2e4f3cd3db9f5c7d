"""Convert a validated spec, the pydantic model of a cluster's YAML file, to the dataclasses of a `Topology`."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Any

from meshlab.model import components
from meshlab.model.components.offers import Offer
from meshlab.model.components.services import Backups
from meshlab.model.components.settings import AcceptedRisk, DemandStep, Monitoring, UsageFiles, UserGroup
from meshlab.model.components.workload import Exposure, ExtraPort, InitialData, Proxy
from meshlab.model.constraints import (
    Container,
    DisruptionBudget,
    PodAffinity,
    RequestRule,
    TopologySpread,
    Volume,
    VolumeType,
    Webhook,
)
from meshlab.model.platform.profiles import PlatformProfile, ProfileRegistry, get_base_profile
from meshlab.model.spec.schemas import cluster as schema
from meshlab.model.spec.schemas.base import SpecModel
from meshlab.model.spec.schemas.component import ComponentSpec
from meshlab.model.spec.schemas.profiles import ProfileSpec
from meshlab.model.spec.schemas.workloads import ApplicationSpec
from meshlab.model.topology import Topology

# Default (heartbeat, election, lease) in seconds. Vault and OpenBao multiply hashicorp/raft's 1 s, 1 s and 0.5
# s by a performance_multiplier of 5. Sources: C.vault and A.etcd in parameters.csv.
_ENGINE_TIMES = {"etcd": (0.1, 1.0, 0.0), "hashicorp": (5.0, 5.0, 2.5)}
_REFERENCE_KEYS = ("zone", "host", "discovery", "within", "group")


def topology_from_spec(spec: schema.Spec, origin: str = "") -> Topology:
    """Build the topology of a spec whose references have already been checked."""
    profiles = tuple(map(build_profile, spec.profiles))
    usage = (_build_record(UsageFiles, entry, renamed=tuple(entry.renamed.items())) for entry in spec.usage)
    users = (_build_record(UserGroup, group, latency=tuple(group.latency.items())) for group in spec.users)
    return _build_record(
        Topology,
        spec,
        components=tuple(_build_components(spec, profiles)),
        drawn=_build_records(components.DrawnEdge, spec.drawn),
        versions=_build_versions(spec.versions),
        networks=components.Networks(**spec.networks.model_dump()),
        settings=components.ControlPlane(**spec.control_plane.model_dump()),
        origin=origin,
        tables=_build_record(components.Tables, spec, usage=tuple(usage), offers=_build_offers(spec)),
        profiles=profiles,
        demand=_build_records(DemandStep, spec.demand),
        accepted_risks=_build_records(AcceptedRisk, spec.accepted_risks),
        users=tuple(users),
        monitoring=_build_optional_record(Monitoring, spec.monitoring),
        backups=_build_optional_record(Backups, spec.backups),
    )


def _build_offers(spec: schema.Spec) -> str | tuple[str | Offer, ...]:
    if isinstance(spec.offers, str):
        return spec.offers
    return tuple(entry if isinstance(entry, str) else entry.to_offer() for entry in spec.offers)


def build_profile(spec: ProfileSpec) -> PlatformProfile:
    """Return a user's profile. Keys that it omits keep the values of the bundled profile with its name."""
    return replace(get_base_profile(spec.name), **{key: getattr(spec, key) for key in spec.model_fields_set})


def _build_versions(spec: schema.VersionsSpec) -> components.Versions:
    """Return the versions with the ``v`` prefix that Talos and Kubernetes image tags use."""
    values = dict(spec)
    stated = spec.model_fields_set & {"talos", "kubernetes"}
    return components.Versions(**values).state(**{key: f"v{values[key].removeprefix('v')}" for key in stated})


def _build_components(
    spec: schema.Spec, profiles: tuple[PlatformProfile, ...]
) -> Iterator[components.Component]:
    zone_site = {zone.name: site.name for site in spec.sites for zone in site.zones}
    for site in spec.sites:
        yield _build_component(components.Site, site)
        yield from (_build_component(components.Zone, zone, site=site.name) for zone in site.zones)
        yield from (_build_component(components.Uplink, uplink, site=site.name) for uplink in site.uplinks)
    yield from (_build_component(components.Host, host) for host in spec.hosts)
    for machine in spec.machines:
        site_name = machine.site or zone_site[machine.zone or ""]
        disks = _build_records(components.Disk, machine.disks)
        yield _build_component(components.Machine, machine, site=site_name, disks=disks)
    for link in spec.links:
        a, b = link.between
        yield _build_component(components.Link, link, name=link.name or default_link_name(a, b), a=a, b=b)
    for cls in (
        components.Overlay,
        components.Discovery,
        components.Orchestrator,
        components.Kms,
        components.Registry,
    ):
        if section := getattr(spec, cls.kind):
            yield _build_component(cls, section)
    for group in spec.raft_groups:
        timers = dict(zip(("heartbeat", "election", "lease"), _ENGINE_TIMES[group.engine], strict=True))
        stated_timers = group.model_dump(include=set(timers), exclude_none=True)
        yield _build_component(components.RaftGroup, group, **timers | stated_timers)
    yield from (_build_component(components.Service, service) for service in spec.services)
    for workload in spec.workloads:
        if workload.role:
            yield _build_workload(
                components.Workload,
                workload,
                profiles,
                expose=_build_optional_record(Exposure, workload.expose),
                extra_ports=_build_records(ExtraPort, workload.extra_ports),
                initial_data=_build_optional_record(InitialData, workload.initial_data),
                proxy=_build_optional_record(Proxy, workload.proxy),
            )
    workloads_without_role = [workload for workload in spec.workloads if not workload.role]
    for application in (*workloads_without_role, *spec.applications):
        yield _build_workload(components.Application, application, profiles, role="", group="")
    yield from (_build_component(components.LoadBalancer, balancer) for balancer in spec.load_balancers)
    yield from (_build_component(components.MachineGroup, group) for group in spec.groups)
    for firewall in spec.firewalls:
        rules = _build_records(components.FirewallRule, firewall.rules)
        egress = _build_records(components.EgressRule, firewall.egress)
        yield _build_component(components.Firewall, firewall, rules=rules, egress=egress)


def _build_workload(
    cls: type[components.Workload],
    component_spec: ApplicationSpec,
    profiles: tuple[PlatformProfile, ...],
    **override: Any,
) -> Any:
    extra_volumes = []
    for volume in component_spec.extra_volumes:
        volume_type = _resolve_volume_type(volume, "type", volume.driver, profiles)
        extra_volumes.append(_build_record(Volume, volume, type=volume_type))
    return _build_component(
        cls,
        component_spec,
        affinity=_build_records(PodAffinity, component_spec.affinity),
        anti_affinity=_build_records(PodAffinity, component_spec.anti_affinity),
        spread=_build_records(TopologySpread, component_spec.spread),
        volume=_resolve_volume_type(component_spec, "volume", component_spec.storage_driver, profiles),
        extra_volumes=tuple(extra_volumes),
        containers=_build_records(Container, component_spec.containers),
        request_rules=_build_records(RequestRule, component_spec.request_rules),
        webhooks=_build_records(Webhook, component_spec.webhooks),
        disruption_budget=_build_optional_record(DisruptionBudget, component_spec.disruption_budget),
        **override,
    )


def _build_records(record_type: type, sections: Iterable[Any]) -> tuple[Any, ...]:
    """Convert sections of the spec to records of the model that have the same fields."""
    return tuple(record_type(**dict(section)) for section in sections)


def _build_optional_record(record_type: type, section: Any) -> Any:
    return record_type(**dict(section)) if section else None


def _resolve_volume_type(
    spec: SpecModel, key: str, driver: str, profiles: tuple[PlatformProfile, ...]
) -> VolumeType:
    """Return the type of a volume. Its driver's profile decides if the spec omits it.

    ``attached`` is what an import assumes of an unknown driver, so a profile of the user's also replaces that.
    """
    stated: VolumeType = getattr(spec, key)
    if not driver:
        return stated
    profile = ProfileRegistry(profiles).find_driver(driver)
    if key not in spec.model_fields_set:
        return profile.attachment if profile else "attached"
    if stated == "attached" and profile and profile in profiles:
        return profile.attachment
    return stated


def default_link_name(a: str, b: str) -> str:
    """Return the name of an unnamed link, such as ``us-east-1--dc-1``."""
    return f"{a}--{b}"


def _build_component(cls: type[Any], component_spec: ComponentSpec, **override: Any) -> Any:
    """Build a component. A reference that the spec omits becomes an empty name."""
    references = {
        key: getattr(component_spec, key) or "" for key in _REFERENCE_KEYS if hasattr(component_spec, key)
    }
    return _build_record(
        cls, component_spec, reliability=component_spec.reliability(), **references | override
    )


def _build_record[Record](cls: type[Record], section: SpecModel, **override: Any) -> Record:
    """Build a dataclass from a section's fields of the same names, and `override` for those that differ."""
    field_names = cls.__dataclass_fields__  # type: ignore[attr-defined]
    return cls(**{name: value for name, value in section if name in field_names} | override)
