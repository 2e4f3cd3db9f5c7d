"""The Services through which applications reach a chain's synced replicas.

An exposed chain has a second Service for outside clients. The first one keeps its address, and may be headless
if an earlier release created it, which rules out any other type.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.model.chains.replicas import NAMESPACE, ChainReplica
from meshlab.model.components.workload import Exposure
from meshlab.model.platform.chain_service import (
    EXTERNAL_SUFFIX,
    ChainService,
    get_node_port,
    list_apis,
    list_sources,
    select_exposed_apis,
)
from meshlab.model.profiles.deployment import ApiPort
from meshlab.provision.manifests.chains import build_labels, build_service
from meshlab.provision.manifests.vault import Manifest

SOURCES_ANNOTATION = "meshlab/sources"
"""The address ranges that may connect. It is informational: a NodePort Service has no field for them."""
ALIAS_ANNOTATION = "meshlab/alias-of"
"""On a further name of a Service, its main name."""


@dataclass(frozen=True)
class ServiceSelection:
    """A Service, its replicas, and the labels that select their pods besides those of their role."""

    service: ChainService
    replicas: tuple[ChainReplica, ...]
    labels: Mapping[str, str]

    @property
    def selector(self) -> dict[str, str]:
        return build_labels(self.service.role) | dict(self.labels)

    @property
    def apis(self) -> list[ApiPort]:
        """The APIs that any of its replicas serves."""
        return [
            api
            for api in list_apis(self.service.role, self.service.extra_ports)
            if any(api in replica.endpoints for replica in self.replicas)
        ]


def build_disruption_budget(service: ChainService, selector: Mapping[str, str]) -> Manifest | None:
    """Return a Service's PodDisruptionBudget; None if it has none."""
    if service.budget is None:
        return None
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": {"name": service.main.name, "namespace": NAMESPACE, "labels": build_labels(service.role)},
        "spec": {
            "minAvailable": service.budget.min_available,
            "selector": {"matchLabels": dict(selector)},
            "unhealthyPodEvictionPolicy": "AlwaysAllow",
        },
    }


def build_internal_service(selection: ServiceSelection, name: str) -> Manifest:
    """Return the Service for clients in the cluster, under one of its names."""
    manifest = build_service(selection.service.role)
    manifest["metadata"]["name"] = name
    if name != selection.service.name:
        manifest["metadata"]["annotations"] = {ALIAS_ANNOTATION: selection.service.name}
    manifest["spec"] |= {"type": "ClusterIP", "selector": selection.selector}
    # With a named target port, a replica gets no traffic for an API until its pod has that port.
    manifest["spec"]["ports"] += [
        {"name": api.name, "port": api.port, "targetPort": api.name} for api in selection.apis[1:]
    ]
    return manifest


def build_external_service(selection: ServiceSelection, name: str, exposure: Exposure) -> Manifest:
    """Return the Service for clients outside the cluster.

    The traffic policy ``Local`` keeps their addresses, and closes the ports on machines without a synced replica.
    """
    manifest = build_internal_service(selection, name)
    sources = list_sources(exposure)
    manifest["metadata"] |= {
        "name": name + EXTERNAL_SUFFIX,
        "annotations": {SOURCES_ANNOTATION: ", ".join(sources)},
    }
    spec = manifest["spec"]
    spec |= {"type": exposure.type, "externalTrafficPolicy": "Local"}
    service = selection.service
    apis = select_exposed_apis(service.role, exposure, selection.apis)
    spec["ports"] = [port for port, api in zip(spec["ports"], selection.apis, strict=True) if api in apis]
    if exposure.type == "LoadBalancer":
        # The source ranges do not apply to node ports (kubernetes/kubernetes#33586), so it has none.
        spec |= {"loadBalancerSourceRanges": list(sources), "allocateLoadBalancerNodePorts": False}
    else:
        for port, api in zip(spec["ports"], apis, strict=True):
            port["nodePort"] = get_node_port(service.role, exposure, api, service.extra_ports)
    return manifest
