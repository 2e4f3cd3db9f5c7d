"""Resolve the addresses in pod specs to the Services of a snapshot, for imports and for triage."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from meshlab.model.parsing.coercion import as_mapping, as_mappings, as_string
from meshlab.model.snapshot import Record, Snapshot
from meshlab.model.snapshot.addresses import iter_container_addresses

_NAME_PATTERN = re.compile(r"([a-z][a-z0-9-]*(?:\.[a-z0-9-]+){0,2}?)(\.svc(?:\.[a-z0-9-]+)*)?\.?")


class ServiceAddress(NamedTuple):
    """A Service's namespace and name, and a port (0 if none is stated). The Service need not exist."""

    namespace: str
    name: str
    port: int = 0


class ServiceReference(NamedTuple):
    """A container's setting that points to a Service. `kind` is ``env`` or ``arg``, and `text` the address in it."""

    address: ServiceAddress
    kind: str
    setting: str
    text: str

    @property
    def source(self) -> str:
        """Where the dependency comes from, such as ``env DB_HOST``."""
        return f"{self.kind} {self.setting or self.text}"


class ServiceResolver:
    """Looks up host names and cluster IPs as cluster DNS and kube-proxy would."""

    def __init__(self, snapshot: Snapshot) -> None:
        self._snapshot = snapshot
        self._services_by_ip = {
            address: service
            for service in (*snapshot.superseded, *snapshot.get_records("Service"))
            if service.kind == "Service"
            and (address := as_string(service.get("spec", "clusterIP"))) not in ("", "None")
        }

    def resolve(self, host: str, port: int, namespace: str) -> ServiceAddress | None:
        """Return the Service that a pod of `namespace` means by a host; None if that is outside the cluster."""
        if service := self._services_by_ip.get(host):
            return ServiceAddress(service.namespace, service.name, port)
        match = _NAME_PATTERN.fullmatch(host)
        if match is None or host == "localhost":
            return None
        *leading, last = match[1].split(".")
        if not leading:
            return ServiceAddress(namespace, last, port)
        qualified = ServiceAddress(last, leading[-1], port)
        if match[2] or self.find_service(qualified):
            return qualified
        if len(leading) > 1:
            return None
        headless = ServiceAddress(namespace, last, port)  # POD.SERVICE
        if leading[0][-1].isdigit() and self.find_service(headless):
            return headless
        return qualified if self._snapshot.get_records("Service", last) else None

    def find_service(self, address: ServiceAddress) -> Record | None:
        return self._snapshot.find("Service", address.namespace, address.name)

    def follow_alias(self, address: ServiceAddress) -> ServiceAddress:
        """Return the Service that an ExternalName Service points to in the cluster, or else the same address."""
        service = self.find_service(address)
        target = as_string(service.get("spec", "externalName")) if service else ""
        return self.resolve(target, address.port, address.namespace) or address

    def list_references(self, pod_spec: Mapping[str, Any], namespace: str) -> list[ServiceReference]:
        """Return the Services that a pod's containers name. Only a variable may name one that does not exist."""
        references = []
        for key in ("containers", "initContainers"):
            for container in as_mappings(pod_spec.get(key)):
                for kind, setting, text in iter_container_addresses(container):
                    host, _, port = text.partition(":")
                    address = self.resolve(host, int(port[:5]) if port.isdecimal() else 0, namespace)
                    if address and (kind == "env" or self.find_service(address)):
                        references.append(ServiceReference(address, kind, setting, text))
        return list(dict.fromkeys(references))


def selects(service: Record, labels: Mapping[str, Any]) -> bool:
    """Return whether a Service selects the pods of its namespace with these labels."""
    selector = as_mapping(service.get("spec", "selector"))
    return bool(selector) and all(str(labels.get(key)) == str(value) for key, value in selector.items())


def uses_cluster_dns(pod_spec: Mapping[str, Any]) -> bool:
    """A pod on the host's network uses the node's resolver, unless `dnsPolicy` overrides that."""
    policy = as_string(pod_spec.get("dnsPolicy")) or "ClusterFirst"
    return policy == "ClusterFirstWithHostNet" or (
        policy == "ClusterFirst" and not pod_spec.get("hostNetwork")
    )
