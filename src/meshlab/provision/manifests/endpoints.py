"""The Services through which applications reach a chain's synced replicas.

An exposed chain has a second Service for outside clients. The first one keeps its address, and may be headless
if an earlier release created it, which rules out any other type.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from meshlab.model import Workload
from meshlab.model.chains.replicas import ChainReplica
from meshlab.model.chains.service import EXTERNAL_SUFFIX, get_node_port, list_apis, list_sources
from meshlab.model.components.workload import Exposure
from meshlab.model.profiles.deployment import MAINNET, WORKLOAD_LABEL, ApiPort
from meshlab.provision.manifests.chains import build_labels, build_service, get_network_label
from meshlab.provision.manifests.vault import Manifest

SOURCES_ANNOTATION = "meshlab/sources"
"""The address ranges that may connect. It is informational: a NodePort Service has no field for them."""


@dataclass(frozen=True)
class ChainService:
    """The replicas that share a Service, and the labels that select them besides those of their role."""

    name: str
    replicas: tuple[ChainReplica, ...]
    labels: Mapping[str, str]

    @property
    def workload(self) -> Workload:
        """Its first workload. Any others have the same role, network and exposure."""
        return self.replicas[0].workload

    @property
    def selector(self) -> dict[str, str]:
        return build_labels(self.workload.role) | dict(self.labels)

    @property
    def apis(self) -> list[ApiPort]:
        """The APIs that any of its replicas serves."""
        return [
            api
            for api in list_apis(self.workload.role)
            if any(api in replica.endpoints for replica in self.replicas)
        ]


def group_replicas(replicas: Sequence[ChainReplica]) -> list[ChainService]:
    """Return the Services for the replicas of one role.

    Workloads with the same network and exposure share the Service that is named after the role. It selects by
    role alone, because the pods of release 0.4.0 have no other label. Otherwise each workload has its own Service.
    """
    role = replicas[0].role
    if len({(get_network_label(replica), replica.workload.expose) for replica in replicas}) == 1:
        return [ChainService(role, tuple(replicas), {})]
    by_workload: dict[str, list[ChainReplica]] = {}
    for replica in replicas:
        by_workload.setdefault(replica.workload.name, []).append(replica)
    on_mainnet = (replica.workload.name for replica in replicas if replica.network == MAINNET)
    default = role if role in by_workload else min(on_mainnet, default="")
    return [
        ChainService(role if name == default else name, tuple(members), {WORKLOAD_LABEL: name})
        for name, members in by_workload.items()
    ]


def build_internal_service(service: ChainService) -> Manifest:
    """Return the Service for clients in the cluster."""
    manifest = build_service(service.workload.role)
    manifest["metadata"]["name"] = service.name
    manifest["spec"] |= {"type": "ClusterIP", "selector": service.selector}
    # With a named target port, a replica gets no traffic for an API until its pod has that port.
    manifest["spec"]["ports"] += [
        {"name": api.name, "port": api.port, "targetPort": api.name} for api in service.apis[1:]
    ]
    return manifest


def build_external_service(service: ChainService, exposure: Exposure) -> Manifest:
    """Return the Service for clients outside the cluster.

    The traffic policy ``Local`` keeps their addresses, and closes the ports on machines without a synced replica.
    """
    manifest = build_internal_service(service)
    sources = list_sources(exposure)
    manifest["metadata"] |= {
        "name": service.name + EXTERNAL_SUFFIX,
        "annotations": {SOURCES_ANNOTATION: ", ".join(sources)},
    }
    spec = manifest["spec"]
    spec |= {"type": exposure.type, "externalTrafficPolicy": "Local"}
    if exposure.type == "LoadBalancer":
        # The source ranges do not apply to node ports (kubernetes/kubernetes#33586), so it has none.
        spec |= {"loadBalancerSourceRanges": list(sources), "allocateLoadBalancerNodePorts": False}
    else:
        for port, api in zip(spec["ports"], service.apis, strict=True):
            port["nodePort"] = get_node_port(service.workload.role, exposure, api)
    return manifest
