"""Plan steps for the chains' Services and NetworkPolicies.

A `PlannedService` is a Service of the spec with its selector, and with the `existing` replicas (blockchain nodes) that
it will select. Several workloads can share one. It has a main name and may have aliases, each a Service object.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from ipaddress import ip_network

from meshlab.base.messages.sanitize import join_names
from meshlab.model import Topology
from meshlab.model.chains.recovery import estimate_recovery, format_time_range
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.platform.chain_service import EXTERNAL_SUFFIX, ChainService, list_sources
from meshlab.provision.manifests import endpoints, policies
from meshlab.provision.manifests.chains import build_labels
from meshlab.provision.manifests.vault import Manifest
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.chains.deployed import get_deployed
from meshlab.provision.systems.chains.disruptions import LabelReplica
from meshlab.provision.systems.chains.membership import PlannedService
from meshlab.provision.systems.chains.replica_steps import estimate_sync, predict_outage
from meshlab.provision.systems.ingress import ANYWHERE
from meshlab.provision.systems.kubernetes.objects import ApplyManifest, diff_manifest, find_manifest, refer_to
from meshlab.provision.systems.kubernetes.statefulset_rollout import find_lost_labels
from meshlab.provision.systems.kubernetes.steps import (
    API_READY_STEP,
    APPLY_DURATION,
    add_apply_step,
    add_delete_step,
    add_network_policy_step,
)


def add_service_steps(builder: PlanBuilder, planned: PlannedService, *needs: str) -> list[str]:
    """Add the steps for a Service in the cluster and its policy, and return those that its pods must wait for."""
    service = planned.service
    steps = [_add_internal_service(builder, planned, name, *needs) for name in service.names]
    policy = policies.build_service_policy(planned, _list_cluster_sources(builder.topology))
    reason = "Allows inbound API and peer traffic and blocks all other ports."
    policy_steps = add_network_policy_step(builder, service.main.name, policy, reason, *needs)
    if policy and service.expose and _has_cilium_api(builder):
        # Without the standard policy, this one would block all other callers.
        manifest = policies.build_cilium_policy(planned, policy)
        reason = "Allows the nodes and the API servers to call the chain's APIs."
        name = f"{service.main.name}-cilium-policy"
        policy_steps.append(add_apply_step(builder, name, manifest, reason, *policy_steps))
    return [*steps, *policy_steps]


def _has_cilium_api(builder: PlanBuilder) -> bool:
    """The emulator's placeholder for Cilium has no custom resources, and matches nodes by their addresses."""
    return builder.topology.versions.cni == "cilium" and builder.target.real


def list_policies(builder: PlanBuilder, name: str) -> list[Manifest]:
    """Return a reference to each policy that a Service of this name can have."""
    kinds = [("networking.k8s.io/v1", "NetworkPolicy")]
    if _has_cilium_api(builder):
        kinds.append(policies.CILIUM_POLICY)
    return [refer_to(api_version, kind, name, NAMESPACE) for api_version, kind in kinds]


def _get_step_name(service: ChainService, name: str) -> str:
    """A Service's steps are named after its main workload, unless an alias has that name."""
    return service.main.name if name == service.name and service.main.name not in service.aliases else name


def add_pod_labels(builder: PlanBuilder, services: Sequence[PlannedService], *needs: str) -> list[str]:
    """Label the running pods that a new selector would drop until they restart, and those that have lost a label."""
    steps = []
    for planned in services:
        for replica in planned.existing:
            lost = find_lost_labels(replica.stateful_set, replica.pod or {})
            if not lost and planned.selector.items() <= replica.labels.items():
                continue
            has_role_labels = build_labels(replica.role).items() <= replica.labels.items()
            labels = dict(planned.labels) if has_role_labels else planned.selector
            step = builder.add(
                f"chains/label-{replica.name}",
                LabelReplica(replica=replica.name, labels={**lost, **labels}),
                title=f"Label pod {replica.pod_name} for Service {planned.service.name}",
                why="The Service selects the pod only with these labels. The pod does not restart.",
                duration=APPLY_DURATION,
                needs=needs,
            )
            steps.append(step)
    return steps


def _add_internal_service(builder: PlanBuilder, planned: PlannedService, name: str, *needs: str) -> str:
    """Add the step for one of a Service's names. It says if running replicas join or leave the Service."""
    service = planned.service
    operation = ApplyManifest(manifest=endpoints.build_internal_service(planned, name))
    members = get_deployed(builder).list_members(name)
    caution = _describe_member_changes(builder, planned, name)
    ready_count = sum(replica.is_ready for replica in planned.existing)
    ready_count_before = sum(replica.is_ready for replica in members)
    causes_outage = ready_count < service.needed and ready_count < ready_count_before
    if causes_outage:
        recovery = estimate_recovery(builder.topology, service.main)
        sync_time = estimate_sync(service.role, recovery.unattended).for_target(builder.target)
        outage = predict_outage(service, sync_time.quantile(0.5))
        operation = replace(operation, machine=service.machines[0], outage=outage)
        caution += f". It is down until its replicas have synced, in {format_time_range(sync_time)}"
    return builder.add(
        f"kubernetes/{_get_step_name(service, name)}-service",
        operation,
        title=f"Apply Service {name}",
        why="Gives the APIs of the chain's synced replicas a stable DNS name.",
        duration=APPLY_DURATION,
        needs=needs,
        natural_key=f"Service {NAMESPACE}/{name}",
        caution=caution,
    )


def _describe_member_changes(builder: PlanBuilder, planned: PlannedService, name: str) -> str:
    """Say which running replicas an existing Service loses and gains; empty if none."""
    before = {replica.name for replica in get_deployed(builder).list_members(name)}
    after = {replica.name for replica in planned.existing}
    if not before or before == after:
        return ""
    changes = [
        f"{verb} {join_names(sorted(names))}"
        for verb, names in (("loses", before - after), ("gains", after - before))
        if names
    ]
    return (
        f"Service {name} keeps its address, but {', and '.join(changes)}. It then serves"
        f" {planned.service.data} from {join_names(planned.service.workload_names)}"
    )


def exposes_chain(step: Step) -> bool:
    """Return whether a step opens a chain to outside clients. The machines' firewalls must be set before."""
    manifest = find_manifest(step)
    if manifest is None:
        return False
    return endpoints.SOURCES_ANNOTATION in manifest["metadata"].get("annotations", {})


def _list_cluster_sources(topology: Topology) -> list[str]:
    """Return the ranges from which nodes, and so the API servers, reach a pod.

    The spec of a managed cluster has no control-plane nodes. Its API servers call from the network of a site.
    """
    ranges = [address for node in topology.machines for address in (node.address, *node.other_addresses)]
    if not topology.control_plane:
        ranges += [site.network for site in topology.sites]
    return [topology.networks.pods, *(str(ip_network(text, strict=False)) for text in ranges if text)]


def add_exposure_steps(builder: PlanBuilder, planned: PlannedService, *needs: str) -> list[str]:
    """Add the steps for the Services that outside clients use."""
    service = planned.service
    if not (exposure := service.expose):
        return []
    sources = list_sources(exposure)
    steps = []
    for name in service.exposed_names:
        manifest = endpoints.build_external_service(planned, name, exposure)
        if not builder.report_only:
            _require_enforceable(builder, service.main.name, manifest, sources)
        step_name = _get_step_name(service, name)
        reason = (
            "The APIs have no authentication or TLS. A machine answers only while its own replica is synced."
        )
        title = f"Expose {step_name} to {', '.join(sources)} ({exposure.type})"
        steps.append(
            add_apply_step(
                builder, f"{step_name}{EXTERNAL_SUFFIX}-service", manifest, reason, *needs, title=title
            )
        )
    return steps


def _require_enforceable(builder: PlanBuilder, name: str, manifest: Manifest, sources: Sequence[str]) -> None:
    """Refuse to expose a Service if nothing would limit its clients to these `sources`."""
    version = ip_network(builder.topology.networks.pods).version
    if all(ip_network(source).version != version for source in sources):
        # kube-proxy ignores the ranges of the other IP version, and without any range it admits everyone.
        raise CannotPlan(
            f"{name}: the Services use IPv{version}, so `expose.sources` needs an IPv{version} range"
        )
    if manifest["spec"]["type"] != "NodePort" or ANYWHERE in sources or not builder.only_workloads:
        return
    if any(diff_manifest(manifest, get_deployed(builder).get_service(manifest["metadata"]["name"]))):
        ports = ", ".join(str(port["nodePort"]) for port in manifest["spec"]["ports"])
        raise CannotPlan(
            f"{name}: only a firewall can limit a NodePort to `expose.sources`, and --only workloads sets none. If"
            " meshlab created the cluster, omit --only. Otherwise use `type: LoadBalancer`, or filter TCP"
            f" {ports} yourself and state `sources: [{ANYWHERE}]`"
        )


def add_service_removals(builder: PlanBuilder, services: Sequence[ChainService]) -> list[str]:
    """Delete the Services that the spec no longer has. A chain that leaves keeps its own until its last replica."""
    deployed = get_deployed(builder)
    wanted = {name for service in services for name in service.names}
    wanted |= {name + EXTERNAL_SUFFIX for service in services for name in service.exposed_names}
    wanted |= {item.role for item in deployed.replicas} - {service.role for service in services}
    reason = "The spec no longer has this endpoint."
    steps = []
    for service in deployed.services:
        if (name := service["metadata"]["name"]) in wanted:
            continue
        objects = [refer_to("v1", "Service", name, NAMESPACE)]
        if service["spec"].get("type") == "ClusterIP":
            objects += list_policies(builder, name)
        steps += [add_delete_step(builder, item, reason, API_READY_STEP) for item in objects]
    # The policy of an alias's earlier Service would go on admitting that Service's sources.
    for alias in (name for service in services for name in service.aliases if deployed.get_service(name)):
        reason = "Its Service has one policy for all names."
        steps += [
            add_delete_step(builder, policy, reason, API_READY_STEP)
            for policy in list_policies(builder, alias)
        ]
    return steps


def require_distinct_node_ports(builder: PlanBuilder) -> None:
    """Raise `CannotPlan` if two of the planned Services need the same node port."""
    owners: dict[int, str] = {}
    for service in _iter_planned_services(builder):
        name = service["metadata"]["name"]
        for port in filter(None, (port.get("nodePort") for port in service["spec"]["ports"])):
            if owners.setdefault(port, name) != name:
                raise CannotPlan(
                    f"the Services {owners[port]} and {name} would both use node port {port}: set"
                    " `expose.node-port` on the newer workload to the first of 10 free ports, such as 30060"
                )


def _iter_planned_services(builder: PlanBuilder) -> Iterator[Manifest]:
    for step in builder.steps:
        if step.intent == "ensure" and step.natural_key.startswith(f"Service {NAMESPACE}/"):
            yield ApplyManifest.from_step(step).manifest
