"""Find the Kubernetes Services that serve the Prometheus query API."""

import re
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from meshlab.base.parsing.coercion import as_mapping, as_mappings

_SERVICE_ADDRESS_PATTERN = re.compile(
    r"(?P<namespace>[a-z0-9-]+)/(?:(?P<scheme>https?):)?(?P<name>[a-z0-9-]+):(?P<port>[a-z0-9-]+)"
    r"(?P<prefix>(?:/\w[\w:.-]*)*)/?",
    re.ASCII,
)


class ServiceAddress(NamedTuple):
    """A port of a Service, and the path under which it serves ``/api/v1``."""

    namespace: str
    name: str
    port: str
    prefix: str = ""
    scheme: str = ""

    @classmethod
    def parse(cls, text: str) -> ServiceAddress | None:
        """Parse ``namespace/[https:]service:port[/prefix]``; return None for any other text."""
        match = _SERVICE_ADDRESS_PATTERN.fullmatch(text)
        return cls(**match.groupdict("")) if match else None

    @property
    def resource_name(self) -> str:
        """The name that RBAC checks for ``services/proxy``."""
        return ":".join(filter(None, (self.scheme, self.name, self.port)))

    @property
    def proxy_path(self) -> str:
        """The base path on the API server."""
        return f"/api/v1/namespaces/{self.namespace}/services/{self.resource_name}/proxy{self.prefix}"

    def __str__(self) -> str:
        return f"{self.namespace}/{self.resource_name}{self.prefix}"


class _Product(NamedTuple):
    """How to recognize the Service of a Prometheus-compatible server, and the path prefix of its API."""

    name_pattern: str
    ports: tuple[int, ...]
    prefix: str = ""


_PRODUCTS = (
    _Product(r"(.*-)?prometheus(-server|-operated|-k8s|-service|-svc)?", (9090,)),
    _Product(r"vmsingle(-.*)?|(.*-)?victoria-?metrics(-single)?(-server)?", (8428, 8429)),
    _Product(r"(.*-)?thanos-quer(y|ier)(-frontend|-http)?", (9090, 10902)),
    _Product(r"vmselect(-.*)?|.*-vmselect", (8481,), "/select/0/prometheus"),
    _Product(r"(.*-)?mimir-query-frontend", (8080,), "/prometheus"),
)
"""In order of preference: a cluster's own Prometheus is the least likely to hold other clusters."""
_NON_QUERY_SERVICE_PATTERN = re.compile(
    r".*-(exporter|alertmanager|pushgateway|operator|adapter|agent|grafana|state-metrics|thanos|discovery|sidecar)"
)
_WEB_PORTS = ("web", "http-web", "http", "https")


def find_services(services: Iterable[Mapping[str, Any]]) -> list[ServiceAddress]:
    """Return the likely query endpoints among Service objects, the most likely first."""
    ranked_addresses = []
    for service in services:
        for rank, product in enumerate(_PRODUCTS):
            if address := _match_service(service, product):
                # The operator's headless Service selects the same pods as the chart's own Service.
                ranked_addresses.append((rank, address.name == "prometheus-operated", address))
                break
    return [address for *_, address in sorted(ranked_addresses)]


def _match_service(service: Mapping[str, Any], product: _Product) -> ServiceAddress | None:
    metadata = as_mapping(service.get("metadata"))
    spec = as_mapping(service.get("spec"))
    name = str(metadata.get("name", ""))
    if spec.get("type") == "ExternalName" or _NON_QUERY_SERVICE_PATTERN.fullmatch(name):
        return None
    selector = as_mapping(spec.get("selector"))
    application = str(selector.get("app.kubernetes.io/name") or selector.get("app") or "")
    name_matches = bool(re.fullmatch(product.name_pattern, name))
    selector_matches = bool(re.fullmatch(product.name_pattern, application))
    if not name_matches and not selector_matches:
        return None
    ports = as_mappings(spec.get("ports"))
    query_ports = [port for port in ports if port.get("port") in product.ports]
    query_ports += [port for port in ports if port.get("targetPort") in product.ports]
    # Applications also give their own metrics Service a name such as `minio-prometheus`.
    if name_matches and (selector_matches or not name.endswith("-prometheus")):
        query_ports += [port for port in ports if port.get("name") in _WEB_PORTS]
    if not query_ports:
        return None
    scheme = "https:" if "https" in (query_ports[0].get("name"), query_ports[0].get("appProtocol")) else ""
    namespace = metadata.get("namespace", "default")
    return ServiceAddress.parse(f"{namespace}/{scheme}{name}:{query_ports[0].get('port')}{product.prefix}")
