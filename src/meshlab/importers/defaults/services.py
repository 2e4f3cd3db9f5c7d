"""Build the overlay, Omni, Raft groups, services and workloads of an imported design.

Each assumed value is recorded as a gap, a "field: reason" note on its component.
"""

from collections.abc import Mapping
from dataclasses import replace

from meshlab.importers.defaults.components import FROM_REFERENCE, NO_RATES, FieldDefault, build_component
from meshlab.importers.partial_spec import PartialComponent, PartialSpec
from meshlab.model import components as model
from meshlab.model.imported_chains import describe_lost_role
from meshlab.model.profiles import CHAINS
from meshlab.model.topology import Topology

PROFILE_FIELDS = (
    "role",
    "audit_storage",
    "snapshot_storage",
    "snapshot_every",
    "chain_network",
    "mode",
    "consensus_image",
    "replica_names",
)


def build_mesh(partial_spec: PartialSpec, reference: Topology) -> list[model.Component]:
    """Return the overlay, discovery service and Omni, if the design has them."""
    components: list[model.Component] = []
    if model.Overlay not in partial_spec.absent:
        components += [_overlay(partial_spec), _discovery(partial_spec, reference)]
    omni = partial_spec.find_first(model.Orchestrator)
    if omni and reference.orchestrator:
        gap = "not specified; assuming Omni does not hold disk encryption keys"
        defaults = [
            FieldDefault("endpoint", "", "not specified"),
            FieldDefault("disk_encryption", False, gap),
        ]
        components.append(build_component(reference.orchestrator, omni, defaults, (NO_RATES,)))
    return components


def _overlay(partial_spec: PartialSpec) -> model.Overlay:
    partial = partial_spec.find_first(model.Overlay) or PartialComponent(
        model.Overlay, "kubespan", gaps=("overlay: not specified; assuming KubeSpan",)
    )
    defaults = [FieldDefault("mtu", None, "not specified; assuming 1420, the KubeSpan default")]
    discovery = partial_spec.find_first(model.Discovery)
    name = discovery.name if discovery else "discovery"
    return build_component(model.Overlay(name="kubespan"), partial, defaults, discovery=name)


def _discovery(partial_spec: PartialSpec, reference: Topology) -> model.Discovery:
    assert reference.discovery is not None
    partial = partial_spec.find_first(model.Discovery) or PartialComponent(
        model.Discovery,
        "discovery",
        gaps=("endpoint: not specified; assuming the public discovery service, as KubeSpan needs one",),
    )
    return build_component(reference.discovery, partial, (), (NO_RATES,))


def build_raft_groups(
    partial_spec: PartialSpec, control_planes: tuple[str, ...], reference: Topology
) -> list[model.Component]:
    """Return the etcd group, and Vault's if present. The voters default to the control-plane nodes."""
    components: list[model.Component] = []
    timeouts_gap = "the design gives no Raft timeouts; {} are assumed"
    etcd = _find_raft_group(partial_spec, "etcd")
    voters = etcd.get("voters") or control_planes
    if voters:
        gap = FieldDefault("heartbeat", None, timeouts_gap.format("etcd's defaults, 100 ms and 1 s,"))
        components.append(build_component(reference.raft_group("etcd"), etcd, [gap], voters=voters))
    vault = _vault_machines(partial_spec, control_planes)
    if vault:
        gap = FieldDefault("heartbeat", None, timeouts_gap.format("Vault's defaults"))
        partial = _find_raft_group(partial_spec, "vault")
        voters = partial.get("voters") or vault
        components.append(build_component(reference.raft_group("vault"), partial, [gap], voters=voters))
    return components


def _find_raft_group(partial_spec: PartialSpec, name: str) -> PartialComponent:
    groups = (partial for partial in partial_spec.find_all(model.RaftGroup) if partial.name == name)
    return next(groups, PartialComponent(model.RaftGroup, name))


def _find_vault(partial_spec: PartialSpec) -> PartialComponent | None:
    return next(
        (partial for partial in partial_spec.find_all(model.Workload) if partial.get("role") == "vault"), None
    )


def _vault_machines(partial_spec: PartialSpec, control_planes: tuple[str, ...]) -> tuple[str, ...]:
    partial = _find_vault(partial_spec)
    return (partial.get("machines") or control_planes) if partial else ()


def build_services(
    partial_spec: PartialSpec, control_planes: tuple[str, ...], reference: Topology
) -> list[model.Component]:
    """Return the API, controller, mesh and management services."""
    components: list[model.Component] = []
    if control_planes:
        roles = ("api", "controller")
        components += [
            build_component(service, PartialComponent(model.Service, service.name), members=control_planes)
            for service in reference.services
            if service.role in roles
        ]
    if model.Overlay not in partial_spec.absent:
        overlay = partial_spec.find_first(model.Overlay)
        components.append(
            model.Service(name="mesh", role="mesh", members=(overlay.name if overlay else "kubespan",))
        )
    omni = partial_spec.find_first(model.Orchestrator)
    if omni:
        components.append(model.Service(name="management", role="management", members=(omni.name,)))
    return components


def build_workloads(
    partial_spec: PartialSpec, control_planes: tuple[str, ...], reference: Topology
) -> list[model.Component]:
    """Return Vault and the blockchain nodes."""
    components: list[model.Component] = []
    sizes = [
        FieldDefault("storage", None, f"the design gives no size; {FROM_REFERENCE}"),
        FieldDefault("image", None, f"not specified; {FROM_REFERENCE}"),
    ]
    vault = _find_vault(partial_spec)
    machines = _vault_machines(partial_spec, control_planes)
    if vault and machines:
        gap = "not specified; assuming Shamir key shares, the Vault default"
        probes = "probes: the design does not specify probes, disruption budgets or anti-affinity for Vault"
        defaults = [FieldDefault("seal", "shamir", gap), *sizes]
        defaults += [
            FieldDefault(name, 0.0, "") for name in ("audit_storage", "snapshot_storage", "snapshot_every")
        ]
        template = _template(reference.workload("vault-server"), vault)
        gaps = () if "controller" in vault.ids else (probes,)
        components.append(
            build_component(template, vault, defaults, gaps, machines=machines, replicas=len(machines))
        )
    requests = [FieldDefault(key, None, f"not specified; {FROM_REFERENCE}") for key in ("cores", "memory")]
    for blockchain in CHAINS:
        for partial in partial_spec.find_all(model.Workload):
            if partial.get("role") == blockchain and (replicas := len(partial.get("machines", ()))):
                template = _template(reference.workload(blockchain), partial)
                components.append(build_component(template, partial, [*sizes, *requests], replicas=replicas))
    return components


def _template(example: model.Workload, partial: PartialComponent) -> model.Workload:
    """A workload read from Kubernetes takes no sizes or constraints from the reference cluster."""
    if "controller" not in partial.ids:
        return example
    return model.Workload(name=example.name, role=example.role, group=example.group)


def map_nodes_to_machines(partial: PartialComponent, names: Mapping[str, str]) -> PartialComponent:
    """Map a workload's nodes to machine names. Pods on other nodes are left to the scheduler."""
    nodes = partial.get("machines", ())
    machines = tuple(names[node] for node in nodes if node in names)
    fields = {**partial.fields, "machines": machines}
    if "replica_names" in fields:
        fields["replica_names"] = tuple(
            sorted((names.get(node, node), name) for node, name in fields["replica_names"])
        )
    if "leader" in fields:
        fields["leader"] = names.get(fields["leader"], "")
    for key in fields.keys() & {"not_ready", "not_started"}:
        fields[key] = tuple(names.get(node, "") for node in fields[key] if not node or node in names)
    unmapped_count = len(nodes) - len(machines)
    if not unmapped_count:
        return replace(partial, fields=fields)
    if partial.get("controller") in ("static", "daemonset"):
        fields["replicas"] = len(machines) or int(partial.get("controller") == "daemonset")
    elif machines:
        fields["unscheduled"] = partial.get("unscheduled", 0) + unmapped_count
    for key in PROFILE_FIELDS:  # a profile needs every node
        fields.pop(key, None)
    gaps = (*partial.gaps, "machines: some pods run on nodes that are not in the spec")
    if partial.get("role") in CHAINS:
        gaps += describe_lost_role(
            "the profile needs the node of every pod", partial.get("chain_network", ""), partial.get("role")
        )
    return replace(partial, kind=model.Application, fields=fields, gaps=gaps)


def rename_inferred_needs(workload: model.Workload, names: Mapping[str, str]) -> model.Workload:
    """Point a workload's inferred dependencies to the names that the imported workloads finally got."""
    sources = dict(workload.inferred_from)
    if names.keys().isdisjoint(sources):
        return workload
    needs = (names.get(name, name) if name in sources else name for name in workload.needs)
    renamed = {names.get(name, name): source for name, source in sources.items()}
    return replace(workload, needs=tuple(dict.fromkeys(needs)), inferred_from=tuple(sorted(renamed.items())))
