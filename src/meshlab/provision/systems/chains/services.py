"""Plan steps for the chains' Services and NetworkPolicies."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from ipaddress import ip_network

from meshlab.model import Workload
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.parsing.coercion import dig
from meshlab.model.profiles.deployment import MAINNET, WORKLOAD_LABEL
from meshlab.provision.manifests import endpoints, policies
from meshlab.provision.manifests.chains import NETWORK_LABEL, get_network_label
from meshlab.provision.manifests.endpoints import EXTERNAL_SUFFIX, ChainService
from meshlab.provision.manifests.vault import Manifest
from meshlab.provision.plan.builder import CannotPlan, PlanBuilder
from meshlab.provision.plan.step import Step
from meshlab.provision.systems.chains.deployed import DeployedReplica, get_deployed, list_planned_replicas
from meshlab.provision.systems.ingress import ANYWHERE
from meshlab.provision.systems.kubernetes.objects import diff_manifest
from meshlab.provision.systems.kubernetes.steps import (
    API_READY_STEP,
    add_apply_step,
    add_delete_step,
    add_network_policy_step,
    refer_to,
)


def list_services(builder: PlanBuilder, workloads: Sequence[Workload]) -> list[ChainService]:
    """Return the Services that the cluster needs for these chain workloads."""
    services = []
    for role in dict.fromkeys(workload.role for workload in workloads):
        chains = [workload for workload in workloads if workload.role == role]
        replicas = [replica for chain in chains for replica in list_planned_replicas(builder, chain)]
        services += [_keep_apart(builder, service) for service in endpoints.group_replicas(replicas)]
    return services


def add_service_steps(
    builder: PlanBuilder, services: Sequence[ChainService], *needs: str
) -> dict[str, list[str]]:
    """Add the steps for the Services and their policies. Return, by workload, those that its pods must wait for."""
    steps: dict[str, list[str]] = {}
    for service in services:
        name = service.workload.name
        if not builder.report_only:
            _require_labelled_pods(builder, service)
        reason = "Gives the APIs of the chain's synced replicas a stable DNS name."
        internal = add_apply_step(
            builder, f"{name}-service", endpoints.build_internal_service(service), reason, *needs
        )
        policy = policies.build_service_policy(service, _list_cluster_sources(builder))
        reason = "Allows inbound API and peer traffic and blocks all other ports."
        shared = [internal, *add_network_policy_step(builder, name, policy, reason, *needs)]
        steps |= {replica.workload.name: shared for replica in service.replicas}
        _add_exposure(builder, service, *shared, *needs)
    _require_distinct(builder)
    return steps


def exposes_chain(step: Step) -> bool:
    """Return whether a step opens a chain to outside clients. The machines' firewalls must be set before."""
    metadata = step.settings.get("manifest", {}).get("metadata", {})
    return endpoints.SOURCES_ANNOTATION in metadata.get("annotations", {})


def _find_deployed(builder: PlanBuilder, name: str) -> Manifest:
    services = get_deployed(builder).services
    return next((dict(item) for item in services if item["metadata"]["name"] == name), {})


def _get_label(replica: DeployedReplica, key: str) -> str:
    """Return a label of a replica's pod; empty if an earlier release deployed it without."""
    return str(replica.stateful_set["spec"]["template"]["metadata"]["labels"].get(key, ""))


def _keep_apart(builder: PlanBuilder, service: ChainService) -> ChainService:
    """Narrow a selector so that it leaves out the replicas of another network, which serve until they are removed.

    A workload label then stays. The next plan drops a network label again, because a resync can change the network.
    """
    name, network = service.workload.name, get_network_label(service.replicas[0])
    strangers = {
        _get_label(replica, WORKLOAD_LABEL)
        for replica in get_deployed(builder).replicas
        if replica.role == service.workload.role
        and (_get_label(replica, NETWORK_LABEL) or MAINNET) != network
    }
    current = dig(_find_deployed(builder, service.name), "spec", "selector", WORKLOAD_LABEL)
    is_shared = any(replica.workload.name != name for replica in service.replicas)
    labels = dict(service.labels)
    if not is_shared and (strangers - {name} or current == name):
        labels[WORKLOAD_LABEL] = name
    if name in strangers or (is_shared and strangers):
        labels[NETWORK_LABEL] = network
    return replace(service, labels=labels)


def _require_labelled_pods(builder: PlanBuilder, service: ChainService) -> None:
    """Refuse a selector that would drop all serving pods from a Service until they have restarted."""
    name = service.labels.get(WORKLOAD_LABEL)
    deployed = [get_deployed(builder).get(replica.name) for replica in service.replicas]
    serving = [item for item in deployed if item and item.is_ready]
    if name and serving and not any(_get_label(item, WORKLOAD_LABEL) for item in serving):
        raise CannotPlan(
            f"{name} needs a Service of its own, but its pods are from an earlier release and lack the labels for"
            f" that: first apply the spec with one network and one `expose` for all {service.workload.role} workloads"
        )


def _list_cluster_sources(builder: PlanBuilder) -> list[str]:
    """Return the ranges from which nodes, and so the API servers, reach a pod; none if a policy cannot name them.

    Cilium never matches a node by its address. The spec of someone else's cluster need not have the control plane.
    """
    topology = builder.topology
    is_foreign = builder.only_workloads and "talos/etcd-voters" not in builder.completed_steps
    if topology.versions.cni == "cilium" or is_foreign:
        return []
    addresses = (address for node in topology.machines for address in (node.address, *node.other_addresses))
    return [topology.networks.pods, *(str(ip_network(address)) for address in addresses if address)]


def _add_exposure(builder: PlanBuilder, service: ChainService, *needs: str) -> None:
    workload = service.workload
    if not (exposure := workload.expose):
        return
    manifest = endpoints.build_external_service(service, exposure)
    sources = endpoints.list_sources(exposure)
    if not builder.report_only:
        _require_enforceable(builder, workload.name, manifest, sources)
    add_apply_step(
        builder,
        f"{workload.name}{EXTERNAL_SUFFIX}-service",
        manifest,
        "The APIs have no authentication or TLS. A machine answers only while its own replica is synced.",
        *needs,
        title=f"Expose {workload.name} to {', '.join(sources)} ({exposure.type})",
    )


def _require_enforceable(builder: PlanBuilder, name: str, manifest: Manifest, sources: Sequence[str]) -> None:
    version = ip_network(builder.topology.networks.pods).version
    if all(ip_network(source).version != version for source in sources):
        # kube-proxy ignores the ranges of the other IP version, and without any range it admits everyone.
        raise CannotPlan(
            f"{name}: the Services use IPv{version}, so `expose.sources` needs an IPv{version} range"
        )
    if manifest["spec"]["type"] != "NodePort" or ANYWHERE in sources or not builder.only_workloads:
        return
    if any(diff_manifest(manifest, _find_deployed(builder, manifest["metadata"]["name"]))):
        ports = ", ".join(str(port["nodePort"]) for port in manifest["spec"]["ports"])
        raise CannotPlan(
            f"{name}: only a firewall can limit a NodePort to `expose.sources`, and --only workloads sets none. If"
            " meshlab created the cluster, omit --only. Otherwise use `type: LoadBalancer`, or filter TCP"
            f" {ports} yourself and state `sources: [{ANYWHERE}]`"
        )


def add_service_removals(builder: PlanBuilder, services: Sequence[ChainService]) -> list[str]:
    """Delete the Services that the spec no longer has. A chain that leaves keeps its own until its last replica."""
    deployed = get_deployed(builder)
    wanted = {service.name for service in services}
    wanted |= {service.name + EXTERNAL_SUFFIX for service in services if service.workload.expose}
    wanted |= {item.role for item in deployed.replicas} - {service.workload.role for service in services}
    steps = []
    for service in deployed.services:
        if (name := service["metadata"]["name"]) in wanted:
            continue
        objects = [refer_to("v1", "Service", name, NAMESPACE)]
        if service["spec"].get("type") == "ClusterIP":
            objects.append(refer_to("networking.k8s.io/v1", "NetworkPolicy", name, NAMESPACE))
        reason = "The spec no longer has this endpoint."
        steps += [add_delete_step(builder, item, reason, API_READY_STEP) for item in objects]
    return steps


def _require_distinct(builder: PlanBuilder) -> None:
    services = list(_iter_planned_services(builder))
    for name, count in Counter(item["metadata"]["name"] for item in services).items():
        if count > 1 or not name[0].isalpha():
            problem = (
                "two Services would have that name" if count > 1 else "a Service must start with a letter"
            )
            raise CannotPlan(f"rename the chain workload {name}: {problem}")
    owners: dict[int, str] = {}
    for service in services:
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
            yield step.settings["manifest"]
