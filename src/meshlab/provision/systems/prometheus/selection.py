"""Decide whether a `Prometheus` object selects meshlab's monitors and rules, and find the labels with which it would.

The object has two selectors for each kind. A null selector of objects matches none, and a null selector of namespaces
matches only the object's own. An empty one matches all.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from meshlab.live.kubernetes import KubernetesApi
from meshlab.live.prometheus_operator import PrometheusServer, list_servers
from meshlab.model import LiveError
from meshlab.model.constraints import Requirement
from meshlab.provision.manifests.monitoring import LABELS

Labels = Mapping[str, str]
LabelsByKind = Mapping[str, Labels]
_FIELD_PREFIXES = {"PodMonitor": "podMonitor", "PrometheusRule": "rule"}
_TAKES_VALUES = {"In": True, "NotIn": True, "Exists": False, "DoesNotExist": False}
"""Each valid operator of a selector expression, and whether it must have values."""
_MATCHES_NOTHING = (Requirement("", "In"),)


@dataclass(frozen=True)
class Selectors:
    """The `Prometheus` objects that could load the objects in a namespace, and that namespace's labels."""

    servers: Sequence[PrometheusServer]
    namespace: str
    namespace_labels: Labels

    @classmethod
    def read(cls, api: KubernetesApi, namespace: str) -> Selectors:
        """Read them, or raise `LiveError` if there are none or they cannot be read."""
        if not (servers := list_servers(api, namespace)):
            raise LiveError("the cluster has no Prometheus object")
        namespace_labels = api.get("v1", "Namespace", namespace)["metadata"].get("labels") or {}
        return cls(servers, namespace, namespace_labels)

    def find_server(self, labels: LabelsByKind) -> PrometheusServer | None:
        """Return the first that selects every kind. Alerts need the rules and the series in one server."""
        for server in self.servers:
            if _selects_labels(server, labels) and not any(self._list_blockers(server, labels)):
                return server
        return None

    def derive_labels(self, kinds: Collection[str], stated: Labels) -> LabelsByKind | None:
        """Return the labels to add to those that the spec states; None if the user must choose.

        Only the namespace's one Prometheus qualifies. Any other may send the alerts to another team.
        """
        if [server.namespace for server in self.servers] != [self.namespace]:
            return None
        derived = {}
        for kind in kinds:
            additions = _find_additions(_get_requirements(self.servers[0], kind), {**LABELS, **stated})
            if additions is None or additions.keys() & stated.keys():
                return None
            derived[kind] = additions
        return derived

    def describe_fixes(self, labels: LabelsByKind) -> str:
        """Say what to set so that a Prometheus selects objects that have these labels now."""
        options = (
            f"For {server}, {', and '.join(self._list_fixes(server, labels))}" for server in self.servers
        )
        return ". ".join(options)

    def _list_fixes(self, server: PrometheusServer, labels: LabelsByKind) -> Iterator[str]:
        """Yield changes to the spec if those are enough, and otherwise to the server's selectors."""
        if server.namespace != self.namespace:
            yield f"set `monitoring.namespace: {server.namespace}`"
            return
        yield from dict.fromkeys(self._list_blockers(server, labels))
        fields = {kind: field for kind in labels if (field := _get_field(kind)) in server.spec}
        if _selects_labels(server, {kind: labels[kind] for kind in fields}):
            return
        requirements = [item for kind in fields for item in _get_requirements(server, kind)]
        additions = _find_additions(requirements, LABELS)
        if additions is None:
            for kind, field in fields.items():
                if not _selects_labels(server, {kind: labels[kind]}):
                    yield f"make its `spec.{field}` match {json.dumps(dict(labels[kind]))}"
        elif additions:
            yield f"set `monitoring.labels: {json.dumps(additions)}`"
        else:
            yield "remove `monitoring.labels`"

    def _list_blockers(self, server: PrometheusServer, kinds: Collection[str]) -> Iterator[str]:
        """Yield the fix for each setting that no label on the objects overcomes."""
        for kind in kinds:
            if _get_field(kind) not in server.spec:
                yield f"set its `spec.{_get_field(kind)}: {json.dumps({'matchLabels': LABELS})}`"
            field = _get_field(kind, "Namespace")
            if field not in server.spec:
                additions = None
                is_selected = server.namespace == self.namespace
            else:
                additions = _find_additions(_parse_selector(server.spec[field]), self.namespace_labels)
                is_selected = additions == {}
            if additions and not additions.keys() & self.namespace_labels.keys():
                pairs = " ".join(f"{key}={value}" for key, value in additions.items())
                yield f"run `kubectl label namespace {self.namespace} {pairs}`"
            elif not is_selected:
                yield f"make its `spec.{field}` match the namespace {self.namespace}"
        if server.spec.get("ignoreNamespaceSelectors"):  # The monitors select pods in other namespaces.
            yield "set its `spec.ignoreNamespaceSelectors: false`"


def _get_field(kind: str, subject: str = "") -> str:
    return f"{_FIELD_PREFIXES[kind]}{subject}Selector"


def _get_requirements(server: PrometheusServer, kind: str) -> Sequence[Requirement]:
    """Return none for a null selector, which is a blocker of its own."""
    return _parse_selector(server.spec.get(_get_field(kind)) or {})


def _selects_labels(server: PrometheusServer, labels: LabelsByKind) -> bool:
    return all(item.matches(labels[kind]) for kind in labels for item in _get_requirements(server, kind))


def _parse_selector(selector: Mapping[str, Any]) -> Sequence[Requirement]:
    """Return a selector's requirements. The CRD accepts an invalid expression, which then selects nothing."""
    requirements = [
        Requirement(key, "In", (value,)) for key, value in selector.get("matchLabels", {}).items()
    ]
    for expression in selector.get("matchExpressions", ()):
        values = tuple(expression.get("values", ()))
        if _TAKES_VALUES.get(expression["operator"]) != bool(values):
            return _MATCHES_NOTHING
        requirements.append(Requirement(expression["key"], expression["operator"], values))
    return requirements


def _find_additions(requirements: Sequence[Requirement], labels: Labels) -> dict[str, str] | None:
    """Return the labels to set so that all requirements match; None if that is impossible.

    A label that a selector excludes is not given an invented value to get past the exclusion.
    """
    additions = {}
    for key in dict.fromkeys(item.key for item in requirements if not item.matches(labels)):
        own = [item for item in requirements if item.key == key]
        values = [value for item in own if item.operator == "In" for value in item.values]
        if key not in labels and any(item.operator == "Exists" for item in own):
            values.append("meshlab")
        values = [value for value in values if all(item.matches({key: value}) for item in own)]
        if not values:
            return None
        additions[key] = values[0]
    return additions
