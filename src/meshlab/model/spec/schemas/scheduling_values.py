"""Spec values for scheduling: CPU quantities, labels, selectors, taints, host ports and pod counts."""

import re
from datetime import date
from typing import Annotated, Any

from meshlab.base.units import parse_kubernetes_quantity
from meshlab.model.constraints import Labels, parse_selector, parse_taint
from meshlab.model.spec.schemas.values import make_annotations

_LABEL_KEY_PATTERN = re.compile(r"[A-Za-z0-9][\w./-]{0,316}", re.ASCII)
_BUILTIN_RESOURCE_KEYS = {
    "cpu": "cores",
    "memory": "memory",
    "ephemeral-storage": "ephemeral-storage",
    "pods": "max-pods",
}

_TABLE_FORMS = "expected a file name or a list of rows, each a mapping from column to value"


def _parse_amount(value: Any) -> float:
    number = parse_kubernetes_quantity(value)
    if number is None or not 0 <= number <= 2.0**60:
        raise ValueError(f"expected a non-negative quantity such as 2, 0.5 or 500m, got {str(value)[:80]!r}")
    return number


def _parse_label_key(value: Any) -> str:
    if not isinstance(value, str) or not _LABEL_KEY_PATTERN.fullmatch(value):
        raise ValueError(f"{str(value)[:80]!r} is not a valid label key")
    return value


def _parse_labels(value: Any) -> Labels:
    if not isinstance(value, dict):
        raise ValueError("expected a mapping such as {disk: ssd}")
    labels = {}
    for key, item in value.items():
        text = "" if item is None else str(item)
        if isinstance(item, bool):
            text = text.lower()
        if not re.fullmatch(r"[\w.-]{0,253}", text, re.ASCII):
            raise ValueError(f"{text[:80]!r} is not a valid label value")
        labels[_parse_label_key(key)] = text
    return tuple(sorted(labels.items()))


def _parse_sources(value: Any) -> Labels:
    if not isinstance(value, dict) or not all(isinstance(item, str) for item in value.values()):
        raise ValueError("expected a mapping such as {db: env DB_HOST}")
    return tuple(sorted((str(name), str(source)) for name, source in value.items()))


def _parse_replica_names(value: Any) -> Labels:
    if not isinstance(value, dict) or not all(isinstance(item, str) for item in value.values()):
        raise ValueError("expected names by machine, such as {worker-2: rpc-0}")
    names = list(value.values())
    for name in names:
        if not re.fullmatch(r"[a-z0-9]([-a-z0-9]{0,50}[a-z0-9])?", name):
            raise ValueError(f"{name[:60]!r} is not a name of at most 52 lowercase letters, digits and '-'")
        if names.count(name) > 1:
            raise ValueError(f"{name!r} names two replicas")
    return tuple(sorted((str(machine), name) for machine, name in value.items()))


def _parse_resources(value: Any) -> tuple[tuple[str, float], ...]:
    if not isinstance(value, dict):
        raise ValueError("expected a mapping such as {nvidia.com/gpu: 1}")
    for key in value:
        if key in _BUILTIN_RESOURCE_KEYS or key in _BUILTIN_RESOURCE_KEYS.values():
            raise ValueError(
                f"{key} is not an extended resource; use the `{_BUILTIN_RESOURCE_KEYS.get(key, key)}` key"
            )
    return tuple(sorted((_parse_label_key(key), _parse_amount(item)) for key, item in value.items()))


def _validate_selector(value: Any) -> str:
    if isinstance(value, dict):
        return ", ".join(f"{key}={item}" for key, item in _parse_labels(value))
    if not isinstance(value, str):
        raise ValueError("expected a label selector such as disk=ssd")
    parse_selector(value)
    return value


def _validate_toleration(value: Any) -> str:
    parse_taint(str(value))
    return str(value)


def _validate_taint(value: Any) -> str:
    key, _, effect = parse_taint(str(value))
    if key == "*" or not effect:
        raise ValueError(f"the taint {value!r} needs a key and an effect, such as dedicated=db:NoSchedule")
    return str(value)


def _parse_host_port(value: Any) -> str:
    match = re.fullmatch(r"(?:[0-9a-f.:]+:)?(\d{1,5})(?:/(?:tcp|udp|sctp))?", str(value).lower(), re.ASCII)
    if not match or not 0 < int(match[1]) < 65536:
        raise ValueError(f"{str(value)[:80]!r} is not a host port such as 443, 53/udp or 10.0.0.1:80")
    return match[0]


def _parse_pod_count(value: Any) -> int | str:
    if not re.fullmatch(r"\d{1,9}|(?:100|\d\d?)%", text := str(value), re.ASCII):
        raise ValueError(f"expected a number of pods or a percentage such as 50%, got {text[:80]!r}")
    return text if text.endswith("%") else int(text)


def _parse_date(value: Any) -> str:
    try:
        return date.fromisoformat(str(value)).isoformat()
    except ValueError:
        raise ValueError(f"expected a date such as 2027-12-31, got {str(value)[:80]!r}") from None


def _parse_table(value: Any) -> str | tuple[str | Labels, ...]:
    if isinstance(value, str):
        return value
    if not isinstance(value, list | tuple):
        raise ValueError(_TABLE_FORMS)
    return tuple(item if item and isinstance(item, str) else _parse_row(item) for item in value)


def _parse_row(row: Any) -> Labels:
    if not isinstance(row, dict) or any(isinstance(cell, dict | list) for cell in row.values()):
        raise ValueError(_TABLE_FORMS)
    return tuple((str(column), "" if cell is None else str(cell)) for column, cell in row.items())


Cores = Annotated[
    float, *make_annotations(_parse_amount, "CPU cores, for example 2 or 500m", "number", "string")
]
Date = Annotated[str, *make_annotations(_parse_date, "a date such as 2027-12-31", "string")]
LabelKey = Annotated[str, *make_annotations(_parse_label_key, "a label key", "string")]
LabelMap = Annotated[Labels, *make_annotations(_parse_labels, "labels by key", "object")]
Sources = Annotated[Labels, *make_annotations(_parse_sources, "sources by dependency", "object")]
ReplicaNames = Annotated[Labels, *make_annotations(_parse_replica_names, "names by machine", "object")]
Resources = Annotated[
    tuple[tuple[str, float], ...], *make_annotations(_parse_resources, "quantities by name", "object")
]
Selector = Annotated[str, *make_annotations(_validate_selector, "a label selector", "string", "object")]
Taint = Annotated[str, *make_annotations(_validate_taint, "key=value:effect", "string")]
Toleration = Annotated[str, *make_annotations(_validate_toleration, "key[=value][:effect]", "string")]
HostPort = Annotated[
    str, *make_annotations(_parse_host_port, "a port such as 443 or 53/udp", "integer", "string")
]
PodCount = Annotated[
    int | str, *make_annotations(_parse_pod_count, "a number of pods or a percentage", "integer", "string")
]
Table = Annotated[
    str | tuple[str | Labels, ...],
    *make_annotations(_parse_table, "a CSV file or a list of rows", "string", "array"),
]
