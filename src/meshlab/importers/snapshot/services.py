"""Resolve the addresses in pod specs to the Services of a snapshot, for imports and for triage."""

import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from meshlab.base.parsing.coercion import as_mapping, as_mappings, as_string, as_strings
from meshlab.importers.snapshot import Record, Snapshot
from meshlab.importers.snapshot.addresses import (
    extract_addresses,
    iter_container_addresses,
    list_recorded_addresses,
)
from meshlab.importers.snapshot.config_maps import CONFIG_MAP, list_config_map_uses
from meshlab.importers.snapshot.revisions import iter_containers

_NAME_PATTERN = re.compile(
    r"(?P<labels>[a-z][a-z0-9-]*(?:\.[a-z0-9-]+){0,2}?)(?P<svc_suffix>\.svc(?:\.[a-z0-9-]+)*)?\.?"
)


class ServiceAddress(NamedTuple):
    """A Service's namespace and name, and a port (0 if none is stated). The Service need not exist."""

    namespace: str
    name: str
    port: int = 0


class ServiceReference(NamedTuple):
    """A container's setting that points to a Service.

    `kind` is ``env``, ``arg`` or ``file``, and `text` the address. `config_map` is None for a literal setting.
    """

    address: ServiceAddress
    kind: str
    setting: str
    text: str
    config_map: Record | None = None

    @property
    def source(self) -> str:
        """Where the dependency comes from, such as ``env DB_HOST``."""
        if self.config_map:
            return f"configmap {self.config_map.name}/{self.setting}"
        return f"{self.kind} {self.setting or self.text}"


class ServiceResolver:
    """Looks up host names and cluster IPs as cluster DNS and kube-proxy would."""

    def __init__(self, snapshot: Snapshot) -> None:
        self._snapshot = snapshot
        self._services_by_ip: dict[str, Record] = {}
        for record in (*snapshot.superseded, *snapshot.get_records("Service")):
            if record.kind != "Service":
                continue
            cluster_ip = as_string(record.get("spec", "clusterIP"))
            if cluster_ip not in ("", "None"):
                self._services_by_ip[cluster_ip] = record

    def resolve(self, host: str, port: int, namespace: str) -> ServiceAddress | None:
        """Return the Service that a pod of `namespace` means by a host; None if that is outside the cluster."""
        if service := self._services_by_ip.get(host):
            return ServiceAddress(service.namespace, service.name, port)
        match = _NAME_PATTERN.fullmatch(host)
        if match is None or host == "localhost":
            return None
        *leading, last = match["labels"].split(".")
        if not leading:  # SERVICE
            return ServiceAddress(namespace, last, port)
        qualified = ServiceAddress(namespace=last, name=leading[-1], port=port)  # [POD.]SERVICE.NAMESPACE
        if match["svc_suffix"] or self.find_service(qualified):
            return qualified
        if len(leading) > 1:
            return None
        headless = ServiceAddress(namespace, last, port)  # POD.SERVICE
        ends_in_ordinal = leading[0][-1].isdigit()
        if ends_in_ordinal and self.find_service(headless):
            return headless
        is_known_namespace = bool(self._snapshot.get_records("Service", last))
        return qualified if is_known_namespace else None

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
        for kind, setting, text, config_map in self._iter_settings(pod_spec, namespace):
            host, _, port = text.partition(":")
            address = self.resolve(host, int(port[:5]) if port.isdecimal() else 0, namespace)
            if address and (kind == "env" or self.find_service(address)):
                references.append(ServiceReference(address, kind, setting, text, config_map))
        return list(dict.fromkeys(references))

    def _iter_settings(
        self, pod_spec: Mapping[str, Any], namespace: str
    ) -> Iterator[tuple[str, str, str, Record | None]]:
        """Yield the fields of a `ServiceReference` that follow its address, for each possible address."""
        for container in iter_containers(pod_spec):
            yield from ((*setting, None) for setting in iter_container_addresses(container))
        for use in list_config_map_uses(pod_spec):
            config_map = self._snapshot.find(CONFIG_MAP, namespace, use.name)
            if config_map is None:
                continue
            if use.variable:
                for key in use.keys:
                    value = ",".join(as_strings(config_map.get("hosts", key)))
                    for text in extract_addresses(use.variable, value):
                        yield "env", key, text, config_map
            for entry in as_mappings(config_map.get("addresses")):
                key = as_string(entry.get("name"))
                kind = "file" if use.is_mounted or entry.get("inFile") else "env"
                if use.includes(key):
                    yield from ((kind, key, text, config_map) for text in list_recorded_addresses(entry))

    def list_unread_config_maps(self, pod_spec: Mapping[str, Any], namespace: str) -> list[str]:
        """Return the ConfigMaps of a pod that are neither in the snapshot nor known to be absent."""
        return [
            name
            for name in sorted({use.name for use in list_config_map_uses(pod_spec)})
            if not self._snapshot.find(CONFIG_MAP, namespace, name)
            if not self._snapshot.covers(CONFIG_MAP, f"{namespace}/{name}")
        ]


def selects(service: Record, labels: Mapping[str, Any]) -> bool:
    """Return whether a Service selects the pods of its namespace with these labels."""
    selector = as_mapping(service.get("spec", "selector"))
    return bool(selector) and all(str(labels.get(key)) == str(value) for key, value in selector.items())


def uses_cluster_dns(pod_spec: Mapping[str, Any]) -> bool:
    """A pod on the host's network uses the node's resolver, unless `dnsPolicy` overrides that."""
    policy = as_string(pod_spec.get("dnsPolicy")) or "ClusterFirst"
    if policy == "ClusterFirst":
        return not pod_spec.get("hostNetwork")
    return policy == "ClusterFirstWithHostNet"
