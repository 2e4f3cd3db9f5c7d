"""Parse and evaluate label and field selectors, in query string and object form."""

import re
from collections.abc import Callable, Mapping
from typing import Any

from meshlab.emulate.kubernetes.objects.status import Object, bad_request

Labels = Mapping[str, str]
Predicate = Callable[[Labels], bool]

_SET_PATTERN = re.compile(r"^\s*(\S+)\s+(in|notin)\s*\(([^)]*)\)\s*$")
_EQUALITY_PATTERN = re.compile(r"^\s*([^\s!=]+)\s*(==|=|!=)\s*([^\s=!]*)\s*$")
_EXISTS_PATTERN = re.compile(r"^\s*(!?)\s*([^\s!=()]+)\s*$")


def _split_requirements(text: str) -> list[str]:
    # Split on commas, except those inside a set such as "in (a,b)".
    return [part for part in re.split(r",(?![^(]*\))", text) if part.strip()]


def _parse_requirement(text: str) -> Predicate:
    if match := _SET_PATTERN.match(text):
        key, operator, value_list = match.groups()
        values = {v.strip() for v in value_list.split(",")}
        if operator == "in":
            return lambda labels: labels.get(key) in values
        return lambda labels: labels.get(key) not in values
    if match := _EQUALITY_PATTERN.match(text):
        key, operator, value = match.groups()
        if operator == "!=":
            return lambda labels: labels.get(key) != value
        return lambda labels: labels.get(key) == value
    if match := _EXISTS_PATTERN.match(text):
        negation, key = match.groups()
        return (lambda labels: key not in labels) if negation else (lambda labels: key in labels)
    raise bad_request(f"unable to parse requirement: {text!r}")


def parse_label_selector(text: str) -> Predicate:
    """Parse a ``labelSelector`` such as ``app=vault,tier in (a,b),!old`` into a predicate.

    Raises
    ------
    ApiError
        400, when the text cannot be parsed.
    """
    terms = [_parse_requirement(part) for part in _split_requirements(text)]
    return lambda labels: all(term(labels) for term in terms)


def matches(selector: Mapping[str, Any] | None, labels: Labels) -> bool:
    """Return whether labels match a LabelSelector. An empty selector matches everything, and None matches nothing."""
    if selector is None:
        return False
    if any(labels.get(k) != v for k, v in (selector.get("matchLabels") or {}).items()):
        return False
    return all(expression_matches(e, labels) for e in selector.get("matchExpressions") or ())


def expression_matches(expression: Mapping[str, Any], labels: Labels) -> bool:
    """Return whether labels satisfy a match expression (In, NotIn, Exists, DoesNotExist, Gt, Lt)."""
    key = expression["key"]
    operator = expression["operator"]
    values = expression.get("values") or []
    label_value = labels.get(key)
    match operator:
        case "In":
            return label_value in values
        case "NotIn":
            return label_value not in values
        case "Exists":
            return key in labels
        case "DoesNotExist":
            return key not in labels
        case "Gt" | "Lt":
            try:
                left, right = int(label_value or ""), int(values[0])
            except ValueError, IndexError:
                return False
            return left > right if operator == "Gt" else left < right
    return False


def get_labels(item: Object) -> Labels:
    labels: Labels = item.get("metadata", {}).get("labels") or {}
    return labels


_SELECTABLE_FIELDS: dict[str, tuple[str, ...]] = {
    "pods": (
        "spec.nodeName",
        "spec.restartPolicy",
        "spec.schedulerName",
        "spec.serviceAccountName",
        "spec.hostNetwork",
        "status.phase",
        "status.podIP",
        "status.nominatedNodeName",
    ),
    "events": (
        "involvedObject.kind",
        "involvedObject.namespace",
        "involvedObject.name",
        "involvedObject.uid",
        "involvedObject.apiVersion",
        "involvedObject.resourceVersion",
        "involvedObject.fieldPath",
        "reason",
        "reportingComponent",
        "source",
        "type",
    ),
    "nodes": ("spec.unschedulable",),
    "namespaces": ("status.phase",),
    "secrets": ("type",),
    "replicasets": ("status.replicas",),
    "jobs": ("status.successful",),
}


def _read_field(item: Object, path: str) -> str:
    value: Any = item
    if path == "source" and isinstance(item.get("source"), dict):
        return str(item["source"].get("component", ""))
    for part in path.split("."):
        value = value.get(part) if isinstance(value, dict) else None
    if isinstance(value, bool) or (value is None and path in ("spec.unschedulable", "spec.hostNetwork")):
        return "true" if value else "false"
    return "" if value is None else str(value)


def parse_field_selector(text: str, plural: str) -> Callable[[Object], bool]:
    """Parse a ``fieldSelector`` into a predicate. Only the fields that kube-apiserver indexes are supported.

    Raises
    ------
    ApiError
        400, for a field that cannot be selected on.
    """
    selectable_fields = {"metadata.name", "metadata.namespace", *_SELECTABLE_FIELDS.get(plural, ())}
    terms: list[tuple[str, bool, str]] = []
    for part in _split_requirements(text):
        match = re.match(r"^\s*([^!=\s]+)\s*(==|=|!=)\s*(.*?)\s*$", part)
        if match is None:
            raise bad_request(f"invalid selector: {part!r}; can't understand {part!r}")
        path, operator, value = match.groups()
        if path not in selectable_fields:
            raise bad_request(f"field label not supported: {path}")
        terms.append((path, operator != "!=", value))
    return lambda item: all(
        (_read_field(item, path) == value) == must_equal for path, must_equal, value in terms
    )
