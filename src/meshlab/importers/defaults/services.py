"""What all machines share and what runs on them: mesh, Omni, raft groups, services, workloads, groups."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from meshlab.importers.defaults.filling import AS_THERE, NO_RATES, Missing, filled
from meshlab.importers.partial_spec import Part, Stated
from meshlab.model import components as c
from meshlab.model.profiles import CHAINS
from meshlab.model.topology import Topology


def mesh(stated: Stated, like: Topology) -> list[c.Component]:
    """Gives the overlay, the discovery service and Omni, as far as the design has them."""
    made: list[c.Component] = []
    if c.Overlay not in stated.absent:
        made += [_overlay(stated), _discovery(stated, like)]
    omni = stated.one(c.Orchestrator)
    if omni and like.orchestrator:
        unsaid = "not specified; assuming Omni does not hold disk encryption keys"
        missing = [
            Missing("endpoint", "", "not specified"),
            Missing("disk_encryption", False, unsaid),
        ]
        made.append(filled(like.orchestrator, omni, missing, (NO_RATES,)))
    return made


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
    """Gives etcd, which votes on the control plane where nothing else is said, and Vault where there is one."""
    made: list[c.Component] = []
    times = "the design gives no Raft timeouts; {} are assumed"
    etcd = _called(stated, c.RaftGroup, "etcd")
    voters = etcd.get("voters") or masters
    if voters:
        gap = Missing("heartbeat", None, times.format("etcd's defaults, 100 ms and 1 s,"))
        made.append(filled(like.raft_group("etcd"), etcd, [gap], voters=voters))
    vault = _vault_machines(stated, masters)
    if vault:
        gap = Missing("heartbeat", None, times.format("Vault's defaults"))
        part = _called(stated, c.RaftGroup, "vault")
        made.append(filled(like.raft_group("vault"), part, [gap], voters=part.get("voters") or vault))
    return made


def _called(stated: Stated, kind: type[c.Component], name: str) -> Part:
    return next((part for part in stated.of(kind) if part.name == name), Part(kind, name))


def _vault(stated: Stated) -> Part | None:
    return next((part for part in stated.of(c.Workload) if part.get("role") == "vault"), None)


def _vault_machines(stated: Stated, masters: tuple[str, ...]) -> tuple[str, ...]:
    part = _vault(stated)
    return (part.get("machines") or masters) if part else ()


def services(stated: Stated, masters: tuple[str, ...], like: Topology) -> list[c.Component]:
    """Gives what clients use: the API and its controllers, the mesh, the management."""
    made: list[c.Component] = []
    if masters:
        roles = ("api", "controller")
        made += [
            filled(service, Part(c.Service, service.name), members=masters)
            for service in like.services
            if service.role in roles
        ]
    if c.Overlay not in stated.absent:
        overlay = stated.one(c.Overlay)
        made.append(c.Service(name="mesh", role="mesh", members=(overlay.name if overlay else "kubespan",)))
    omni = stated.one(c.Orchestrator)
    if omni:
        made.append(c.Service(name="management", role="management", members=(omni.name,)))
    return made


def workloads(stated: Stated, masters: tuple[str, ...], like: Topology) -> list[c.Component]:
    """Gives Vault and the chain nodes."""
    made: list[c.Component] = []
    sizes = [
        Missing("storage", None, f"the design gives no size; {AS_THERE}"),
        Missing("image", None, f"not specified; {AS_THERE}"),
    ]
    vault = _vault(stated)
    machines = _vault_machines(stated, masters)
    if vault and machines:
        unsaid = "not specified; assuming Shamir key shares, the Vault default"
        probes = "probes: the design does not specify probes, disruption budgets or anti-affinity for Vault"
        missing = [Missing("seal", "shamir", unsaid), *sizes]
        missing += [
            Missing(name, 0.0, "") for name in ("audit_storage", "snapshot_storage", "snapshot_every")
        ]
        template = _template(like.workload("vault-server"), vault)
        made.append(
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
            made.append(
                filled(_template(like.workload(chain), part), part, [*sizes, cores], replicas=replicas)
            )
    return made


def _template(example: c.Workload, part: Part) -> c.Workload:
    """A workload read from Kubernetes takes no sizes or constraints from the reference cluster."""
    if "controller" not in part.ids:
        return example
    return c.Workload(name=example.name, role=example.role, group=example.group)


def on_known_machines(part: Part, names: Mapping[str, str]) -> Part:
    """Map a workload's nodes to machine names. Pods on other nodes are left to the scheduler."""
    nodes = part.get("machines", ())
    machines = tuple(names[node] for node in nodes if node in names)
    said = {**part.said, "machines": machines}
    lost = len(nodes) - len(machines)
    if not lost:
        return replace(part, said=said)
    if part.get("controller") in ("static", "daemonset"):
        said["replicas"] = len(machines) or int(part.get("controller") == "daemonset")
    elif machines:
        said["unscheduled"] = part.get("unscheduled", 0) + lost
    for key in ("role", "audit_storage", "snapshot_storage", "snapshot_every"):  # a profile needs every node
        said.pop(key, None)
    gap = "machines: some pods run on nodes that are not in the spec"
    return replace(part, kind=c.Application, said=said, doubts=(*part.doubts, gap))
