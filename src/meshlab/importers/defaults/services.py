"""Build the overlay, Omni, Raft groups, services and workloads of an imported design."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from meshlab.importers.defaults.filling import AS_THERE, NO_RATES, Missing, filled
from meshlab.importers.partial_spec import Part, Stated
from meshlab.model import components as c
from meshlab.model.profiles import CHAINS
from meshlab.model.topology import Topology


def mesh(stated: Stated, like: Topology) -> list[c.Component]:
    """Return the overlay, discovery service and Omni, if the design has them."""
    components: list[c.Component] = []
    if c.Overlay not in stated.absent:
        components += [_overlay(stated), _discovery(stated, like)]
    omni = stated.one(c.Orchestrator)
    if omni and like.orchestrator:
        gap = "not specified; assuming Omni does not hold disk encryption keys"
        missing = [
            Missing("endpoint", "", "not specified"),
            Missing("disk_encryption", False, gap),
        ]
        components.append(filled(like.orchestrator, omni, missing, (NO_RATES,)))
    return components


def _overlay(stated: Stated) -> c.Overlay:
    part = stated.one(c.Overlay) or Part(
        c.Overlay, "kubespan", doubts=("overlay: not specified; assuming KubeSpan",)
    )
    missing = [Missing("mtu", None, "not specified; assuming 1420, the KubeSpan default")]
    discovery = stated.one(c.Discovery)
    name = discovery.name if discovery else "discovery"
    return filled(c.Overlay(name="kubespan"), part, missing, discovery=name)


def _discovery(stated: Stated, like: Topology) -> c.Discovery:
    assert like.discovery is not None
    part = stated.one(c.Discovery) or Part(
        c.Discovery,
        "discovery",
        doubts=("endpoint: not specified; assuming the public discovery service, as KubeSpan needs one",),
    )
    return filled(like.discovery, part, (), (NO_RATES,))


def groups_of_voters(stated: Stated, masters: tuple[str, ...], like: Topology) -> list[c.Component]:
    """Return the etcd group, and Vault's if present. The voters default to the control-plane nodes."""
    components: list[c.Component] = []
    timeouts_gap = "the design gives no Raft timeouts; {} are assumed"
    etcd = _called(stated, c.RaftGroup, "etcd")
    voters = etcd.get("voters") or masters
    if voters:
        gap = Missing("heartbeat", None, timeouts_gap.format("etcd's defaults, 100 ms and 1 s,"))
        components.append(filled(like.raft_group("etcd"), etcd, [gap], voters=voters))
    vault = _vault_machines(stated, masters)
    if vault:
        gap = Missing("heartbeat", None, timeouts_gap.format("Vault's defaults"))
        part = _called(stated, c.RaftGroup, "vault")
        components.append(filled(like.raft_group("vault"), part, [gap], voters=part.get("voters") or vault))
    return components


def _called(stated: Stated, kind: type[c.Component], name: str) -> Part:
    return next((part for part in stated.of(kind) if part.name == name), Part(kind, name))


def _vault(stated: Stated) -> Part | None:
    return next((part for part in stated.of(c.Workload) if part.get("role") == "vault"), None)


def _vault_machines(stated: Stated, masters: tuple[str, ...]) -> tuple[str, ...]:
    part = _vault(stated)
    return (part.get("machines") or masters) if part else ()


def services(stated: Stated, masters: tuple[str, ...], like: Topology) -> list[c.Component]:
    """Return the API, controller, mesh and management services."""
    components: list[c.Component] = []
    if masters:
        roles = ("api", "controller")
        components += [
            filled(service, Part(c.Service, service.name), members=masters)
            for service in like.services
            if service.role in roles
        ]
    if c.Overlay not in stated.absent:
        overlay = stated.one(c.Overlay)
        components.append(
            c.Service(name="mesh", role="mesh", members=(overlay.name if overlay else "kubespan",))
        )
    omni = stated.one(c.Orchestrator)
    if omni:
        components.append(c.Service(name="management", role="management", members=(omni.name,)))
    return components


def workloads(stated: Stated, masters: tuple[str, ...], like: Topology) -> list[c.Component]:
    """Return Vault and the blockchain nodes."""
    components: list[c.Component] = []
    sizes = [
        Missing("storage", None, f"the design gives no size; {AS_THERE}"),
        Missing("image", None, f"not specified; {AS_THERE}"),
    ]
    vault = _vault(stated)
    machines = _vault_machines(stated, masters)
    if vault and machines:
        gap = "not specified; assuming Shamir key shares, the Vault default"
        probes = "probes: the design does not specify probes, disruption budgets or anti-affinity for Vault"
        missing = [Missing("seal", "shamir", gap), *sizes]
        missing += [
            Missing(name, 0.0, "") for name in ("audit_storage", "snapshot_storage", "snapshot_every")
        ]
        template = _template(like.workload("vault-server"), vault)
        components.append(
            filled(
                template,
                vault,
                missing,
                () if "controller" in vault.ids else (probes,),
                machines=machines,
                replicas=len(machines),
            )
        )
    for chain in CHAINS:
        for part in (p for p in stated.of(c.Workload) if p.get("role") == chain and p.get("machines")):
            cores = Missing("cores", None, f"the design gives no cores or memory; {AS_THERE}")
            replicas = len(part.get("machines"))
            components.append(
                filled(_template(like.workload(chain), part), part, [*sizes, cores], replicas=replicas)
            )
    return components


def _template(example: c.Workload, part: Part) -> c.Workload:
    """A workload read from Kubernetes takes no sizes or constraints from the reference cluster."""
    if "controller" not in part.ids:
        return example
    return c.Workload(name=example.name, role=example.role, group=example.group)


def on_known_machines(part: Part, names: Mapping[str, str]) -> Part:
    """Map a workload's nodes to machine names. Pods on other nodes are left to the scheduler."""
    nodes = part.get("machines", ())
    machines = tuple(names[node] for node in nodes if node in names)
    fields = {**part.said, "machines": machines}
    lost = len(nodes) - len(machines)
    if not lost:
        return replace(part, said=fields)
    if part.get("controller") in ("static", "daemonset"):
        fields["replicas"] = len(machines) or int(part.get("controller") == "daemonset")
    elif machines:
        fields["unscheduled"] = part.get("unscheduled", 0) + lost
    for key in ("role", "audit_storage", "snapshot_storage", "snapshot_every"):  # a profile needs every node
        fields.pop(key, None)
    gap = "machines: some pods run on nodes that are not in the spec"
    return replace(part, kind=c.Application, said=fields, doubts=(*part.doubts, gap))
