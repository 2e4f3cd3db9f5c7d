"""Remove credentials from a Kubernetes object before it becomes a record.

Every literal environment and HTTP header value is masked, because its name does not tell whether it is a secret.
Only the name and port of a Service that a variable points to are kept.
Arguments identify the software that a pod runs, so only those that look like credentials are masked.
All other text passes through the same patterns as logs.
"""

import re
from functools import lru_cache
from typing import Any

from meshlab.base.masking.text import MASK, mask_argument, mask_arguments, mask_text
from meshlab.base.masking.vocabulary import CREDENTIAL_WORD_PATTERN
from meshlab.base.parsing.coercion import as_mappings
from meshlab.importers.snapshot.addresses import record_addresses

KEPT_ANNOTATIONS = frozenset(
    {
        "meshlab/mode",
        "meshlab/network",
        "argocd.argoproj.io/hook",
        "deployment.kubernetes.io/desired-replicas",
        "deployment.kubernetes.io/revision",
        "deployment.kubernetes.io/revision-history",
        "helm.sh/hook",
        "kubectl.kubernetes.io/restartedAt",
        "kubernetes.io/config.mirror",
        "storageclass.kubernetes.io/is-default-class",
    }
)
"""Other annotations are dropped. Several tools keep a copy of the whole manifest in one."""

_PLAIN_VALUE_PATTERN = re.compile(r"[a-z\d./-]*|[A-Za-z]*|[\d:.TZ-]*|[a-z-]+://[\da-f]*")
"""Names, enumerations, times and container IDs. They are most of a snapshot, and are not searched for secrets."""
_OPTION_MAPS = ("parameters", "volumeAttributes", "options")
_STRING_MAPS = frozenset({"labels", "matchLabels", "nodeSelector", "selector", "requests", "limits"})
"""Users choose the keys of these maps, so a key such as ``env`` has no special meaning in them."""


def redact(value: Any) -> None:
    """Mask the credentials of a decoded object in place, and drop its managed fields and most annotations."""
    if isinstance(value, list):
        for position, item in enumerate(value):
            if isinstance(item, str):
                value[position] = _mask_value(item)
            else:
                redact(item)
    elif isinstance(value, dict):
        value.pop("managedFields", None)
        for key, child in value.items():
            if isinstance(child, str):
                value[key] = mask_argument(child) if key in ("command", "args") else _mask_value(child)
            elif isinstance(child, dict):
                _redact_map(key, child)
            elif isinstance(child, list):
                _redact_list(key, child, value)


def _redact_map(key: str, values: dict[str, Any]) -> None:
    if key == "annotations":
        for name in values.keys() - KEPT_ANNOTATIONS:
            del values[name]
        redact(values)
    elif key == "env":
        values.update(dict.fromkeys(values, MASK))
    elif key == "clientConfig":  # A webhook's URL can hold a token anywhere, and its CA bundle is large.
        for name in values.keys() - {"service"}:
            del values[name]
    elif key in _OPTION_MAPS:
        for name, option in values.items():
            values[name] = MASK if CREDENTIAL_WORD_PATTERN.search(str(name)) else _mask_value(str(option))
    elif key in _STRING_MAPS:
        values.update({name: _mask_value(text) for name, text in values.items() if isinstance(text, str)})
    else:
        redact(values)


def _redact_list(key: str, items: list[Any], parent: dict[str, Any]) -> None:
    if key in ("env", "httpHeaders"):
        for item in as_mappings(items):
            if item.get("value"):
                if key == "env":
                    record_addresses(item)
                item["value"] = MASK
        redact(items)
    elif key in ("command", "args", "mountOptions"):
        command = parent.get("command") if key == "args" else None
        previous = str(command[-1]) if command and isinstance(command, list) else ""
        items[:] = mask_arguments(map(str, items), previous)
    else:
        redact(items)


@lru_cache(16384)
def _mask_value(text: str) -> str:
    return text if _PLAIN_VALUE_PATTERN.fullmatch(text) else mask_text(text)
