"""Read the addresses at which applications reach the chains, from the cluster's Services."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from meshlab.base.parsing.coercion import dig
from meshlab.live.chains import get_chain_role
from meshlab.live.kubernetes import KubernetesApi
from meshlab.model.chains.replicas import NAMESPACE
from meshlab.model.platform.chain_service import EXTERNAL_SUFFIX, list_apis
from meshlab.provision.manifests.endpoints import SOURCES_ANNOTATION
from meshlab.provision.systems.permissions import allow_kubernetes

Object = Mapping[str, Any]
Address = dict[str, Any]
"""One Service, with the keys ``service``, ``role``, ``type``, ``sources``, ``ports`` and ``urls``.

`ports` and `urls` are by API. `sources` is empty for a Service that is not exposed through the spec.
"""
PERMISSIONS = frozenset(
    allow_kubernetes("list", "services", NAMESPACE) | allow_kubernetes("list", "pods", NAMESPACE)
)


def read_addresses(api: KubernetesApi) -> list[Address]:
    """Return the address of each chain's Service, inside the cluster and outside."""
    services = [item for item in api.list("v1", "Service", NAMESPACE) if get_chain_role(item)]
    has_node_ports = any(item["spec"].get("type") == "NodePort" for item in services)
    pods = api.list("v1", "Pod", NAMESPACE) if has_node_ports else []
    return [
        _build_address(item, pods) for item in sorted(services, key=lambda item: item["metadata"]["name"])
    ]


def _build_address(service: Object, pods: Sequence[Object]) -> Address:
    role, spec = get_chain_role(service), service["spec"]
    service_type = spec.get("type", "ClusterIP")
    key = "nodePort" if service_type == "NodePort" else "port"
    ports = {port.get("name", ""): port[key] for port in spec.get("ports", ()) if key in port}
    schemes = {api.name: api.scheme for api in list_apis(role)}
    hosts = [f"[{host}]" if ":" in host else host for host in _list_hosts(service, pods)]
    sources = dig(service, "metadata", "annotations", SOURCES_ANNOTATION) or ""
    return {
        "service": service["metadata"]["name"],
        "role": role,
        "type": service_type,
        "sources": sources.replace(",", " ").split(),
        "ports": ports,
        "urls": {
            name: [f"{schemes.get(name, 'tcp')}://{host}:{port}" for host in hosts]
            for name, port in ports.items()
        },
    }


def _list_hosts(service: Object, pods: Sequence[Object]) -> list[str]:
    """Return the load balancer's addresses, the nodes that run a NodePort Service's pods, or else the DNS name."""
    spec = service["spec"]
    if spec.get("type") == "LoadBalancer":
        entries = dig(service, "status", "loadBalancer", "ingress") or ()
        hosts = [entry.get("ip") or entry.get("hostname") for entry in entries]
        return [host for host in hosts if host]
    if spec.get("type") == "NodePort":
        selector = spec.get("selector") or {}
        node_addresses = set()
        for pod in pods:
            labels = pod["metadata"].get("labels") or {}
            if selector.items() <= labels.items():
                node_addresses.add(dig(pod, "status", "hostIP"))
        return sorted(address for address in node_addresses if address)
    return [f"{service['metadata']['name']}.{NAMESPACE}.svc"]


def describe_addresses(addresses: Iterable[Address]) -> list[str]:
    """Return a line for each Service, with the URLs of its RPC port and the ports of the others."""
    return [_describe_address(address) for address in addresses]


def _describe_address(address: Address) -> str:
    # The journal does not keep the order of keys, so "rpc" is sorted to the front again.
    apis = sorted(address["ports"], key=lambda name: (name != "rpc", name))
    main_api, *other_apis = apis or [""]
    if address["type"] == "ClusterIP":
        where = "in the cluster"
    else:
        where = f"from {', '.join(address['sources']) or 'outside'}"
    urls = ", ".join(address["urls"].get(main_api, ()))
    if not urls:
        is_load_balancer = address["type"] == "LoadBalancer"
        reason = "no load balancer controller has assigned one" if is_load_balancer else "no pod"
        urls = f"no address yet: {reason}"
    line = f"{address['service'].removesuffix(EXTERNAL_SUFFIX)} {where}: {urls}"
    other_ports = ", ".join(f"{api} {address['ports'][api]}" for api in other_apis)
    return f"{line} ({other_ports})" if other_ports else line
