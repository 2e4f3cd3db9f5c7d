"""Read the Prometheus Operator's `Prometheus` objects, and ask their pods what they have loaded.

The defaults and the names of the pods are those of the operator 0.93.0.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from meshlab.base.errors import LiveError
from meshlab.base.parsing.coercion import as_mappings, dig

if TYPE_CHECKING:
    from meshlab.live.kubernetes import KubernetesApi

API_VERSION = "monitoring.coreos.com/v1"
_WEB_PORT = 9090


@dataclass(frozen=True)
class PrometheusServer:
    """A `Prometheus` object. Each of its shards has a part of the targets, and all of the rules."""

    namespace: str
    name: str
    spec: Mapping[str, Any] = field(repr=False)

    def __str__(self) -> str:
        return f"Prometheus {self.namespace}/{self.name}"

    def read_targets(self, api: KubernetesApi) -> list[dict[str, Any]]:
        """Return the active targets of all shards, as in ``/api/v1/targets``."""
        return list(self._read_shards(api, "targets", {"state": "active"}, "activeTargets"))

    def read_rule_groups(self, api: KubernetesApi) -> list[dict[str, Any]]:
        """Return the rule groups of all shards, as in ``/api/v1/rules``."""
        return list(self._read_shards(api, "rules", {"exclude_alerts": "true"}, "groups"))

    def _read_shards(
        self, api: KubernetesApi, path: str, query: Mapping[str, str], key: str
    ) -> Iterator[dict[str, Any]]:
        """Ask one replica of each shard. The operator's Service would mix the pods of all objects in a namespace."""
        if self.spec.get("listenLocal"):
            raise LiveError(f"{self} has `listenLocal`, so the API server cannot reach it")
        for shard in range(self.spec.get("shards") or 1):
            stateful_set = f"prometheus-{self.name}" + (f"-shard-{shard}" if shard else "")
            failure = LiveError(f"{self} has no replicas")
            for replica in range(self.spec.get("replicas", 1)):
                try:
                    entries = self._read_pod(api, f"{stateful_set}-{replica}", path, query, key)
                except LiveError as error:
                    failure = error
                else:
                    yield from entries
                    break
            else:
                raise failure

    def _read_pod(
        self, api: KubernetesApi, pod: str, path: str, query: Mapping[str, str], key: str
    ) -> list[dict[str, Any]]:
        scheme = "https" if dig(self.spec, "web", "tlsConfig") else "http"
        prefix = f"/{self.spec.get('routePrefix', '').strip('/')}".rstrip("/")
        proxy = f"/api/v1/namespaces/{self.namespace}/pods/{scheme}:{pod}:{_WEB_PORT}/proxy{prefix}"
        try:
            entries = dig(api.request("GET", f"{proxy}/api/v1/{path}", query=query), "data", key)
        except ValueError:  # for example the login page of a sidecar
            entries = None
        if not isinstance(entries, list):
            raise LiveError(f"the response of pod {pod} is not from the Prometheus API")
        return list(map(dict, as_mappings(entries)))


def list_servers(api: KubernetesApi, namespace: str) -> list[PrometheusServer]:
    """Return the objects in a namespace, or else those in all others.

    Raises
    ------
    LiveError
        They cannot be listed. A cluster without the CRD has none.
    """
    try:
        items = api.list(API_VERSION, "Prometheus", namespace) or api.list(API_VERSION, "Prometheus")
    except LiveError as error:
        if getattr(error, "code", 0) != 404:
            raise
        items = []
    return [
        PrometheusServer(item["metadata"]["namespace"], item["metadata"]["name"], item.get("spec") or {})
        for item in items
    ]
