"""Remove credentials from a Kubernetes object before it becomes a record.

Every literal environment and HTTP header value is masked, because its name does not tell whether it is a secret.
Only the name and port of a Service that a variable points to are kept.
Arguments identify the software that a pod runs, so only those that look like credentials are masked.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Any

from meshlab.model.masking.text import MASK, mask_text
from meshlab.model.parsing.coercion import as_mappings

KEPT_ANNOTATIONS = frozenset(
    {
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

_CREDENTIAL_WORDS = (
    r"pass|pwd|secret|token|key|credential|auth(?!orization-|entication-)|dsn|mnemonic|seed|webhook"
)
_CREDENTIAL_WORD_PATTERN = re.compile(_CREDENTIAL_WORDS, re.IGNORECASE)
_CREDENTIAL_NAME_REGEX = rf"(?=[\w.-]{{0,80}}?(?:{_CREDENTIAL_WORDS}))[\w.-]{{1,120}}"
_CREDENTIAL_FLAG_REGEX = rf"(?:-{_CREDENTIAL_NAME_REGEX}|-[apuw]|--user)"
_SHELL_VALUE_REGEX = r"""(?:"[^"]*"|'[^']*'|\S+)"""
_CREDENTIAL_FLAG = re.compile(_CREDENTIAL_FLAG_REGEX, re.IGNORECASE)
_FLAG_ASSIGNMENT_PATTERN = re.compile(rf"{_CREDENTIAL_FLAG_REGEX}=", re.IGNORECASE)
_INLINE_CREDENTIAL = re.compile(
    rf"(?<![\w.-])({_CREDENTIAL_NAME_REGEX}(?:=|: +(?:(?:bearer|basic|token) +)?)"
    rf"|{_CREDENTIAL_FLAG_REGEX} +(?!-)|-p(?=[^\s=]+(?:\s|$))){_SHELL_VALUE_REGEX}",
    re.IGNORECASE,
)
_URL_USERINFO_PATTERN = re.compile(r"(?<=://)[^\s/]+(?=@)|(?<![^\s=])[^\s=:]+:\S{1,200}?(?=@(?:tcp|unix)?\()")
_POSSIBLE_TOKEN_PATTERN = re.compile(r"[A-Za-z0-9+_]{20,}|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_ADDRESS_VARIABLE_PATTERN = re.compile(
    r"(?:^|_)(?:ADDR|ADDRESS|ENDPOINT|HOST|SERVER|URI|URL)$", re.IGNORECASE
)
_DNS_LABEL_REGEX = r"[a-z][a-z0-9-]{0,62}"
_SERVICE_ADDRESS_PATTERN = re.compile(
    rf"(?:[a-z+:]{{2,20}}//)?(?P<address>{_DNS_LABEL_REGEX}(?:\.{_DNS_LABEL_REGEX}\.svc(?:\.cluster\.local)?)?"
    r"(?::[0-9]{1,5})?)(?:/[^@]*)?"
)
_POSSIBLE_RANDOM_PATTERN = re.compile(r"[a-z][0-9]+[a-z]+[0-9]|[0-9]{6}")
_OPTION_MAPS = ("parameters", "volumeAttributes", "options")
_STRING_MAPS = frozenset({"labels", "matchLabels", "nodeSelector", "selector", "requests", "limits"})
"""Users choose the keys of these maps, so a key such as ``env`` has no special meaning in them."""


def redact(value: Any) -> None:
    """Mask the credentials of a decoded object in place, and drop its managed fields and most annotations."""
    if isinstance(value, list):
        for item in value:
            redact(item)
    elif isinstance(value, dict):
        value.pop("managedFields", None)
        for key, child in value.items():
            if isinstance(child, str):
                if key in ("message", "note", "url", "path", "repository"):
                    value[key] = _mask_message(child)
                elif key in ("command", "args"):
                    value[key] = _mask_argument(child)
            elif isinstance(child, dict):
                _redact_map(key, child)
            elif isinstance(child, list):
                _redact_list(key, child, value)


def _redact_map(key: str, values: dict[str, Any]) -> None:
    if key == "annotations":
        for name in values.keys() - KEPT_ANNOTATIONS:
            del values[name]
    elif key == "env":
        values.update(dict.fromkeys(values, MASK))
    elif key == "clientConfig":  # A webhook's URL can hold a token anywhere, and its CA bundle is large.
        for name in values.keys() - {"service"}:
            del values[name]
    elif key in _OPTION_MAPS:
        for name, option in values.items():
            values[name] = MASK if _CREDENTIAL_WORD_PATTERN.search(str(name)) else _mask_message(str(option))
    elif key not in _STRING_MAPS:
        redact(values)


def _redact_list(key: str, items: list[Any], parent: dict[str, Any]) -> None:
    if key in ("env", "httpHeaders"):
        for item in as_mappings(items):
            if item.get("value"):
                if address := _extract_service_address(str(item.get("name")), str(item["value"])):
                    item["address"] = address
                item["value"] = MASK
    elif key in ("command", "args", "mountOptions"):
        command = parent.get("command") if key == "args" else None
        previous = str(command[-1]) if command and isinstance(command, list) else ""
        for position, argument in enumerate(map(str, items)):
            is_value = _CREDENTIAL_FLAG.fullmatch(previous) and not argument.startswith("--")
            items[position] = MASK if is_value else _mask_argument(argument)
            previous = argument
    else:
        redact(items)


def _extract_service_address(name: str, value: str) -> str:
    """Return the ``host[:port]`` of a variable that points to a Service. A value with user information has none."""
    if not _ADDRESS_VARIABLE_PATTERN.search(name) or _CREDENTIAL_WORD_PATTERN.search(name):
        return ""
    match = _SERVICE_ADDRESS_PATTERN.fullmatch(value)
    return match["address"] if match and not _POSSIBLE_RANDOM_PATTERN.search(match["address"]) else ""


_mask_message = lru_cache(4096)(mask_text)


@lru_cache(4096)
def _mask_argument(argument: str) -> str:
    """Mask one argument, which may be a whole shell script. Replicas repeat their arguments, hence the cache."""
    if "\n" not in argument and (assignment := _FLAG_ASSIGNMENT_PATTERN.match(argument)):
        return assignment[0] + MASK
    argument = _INLINE_CREDENTIAL.sub(rf"\1{MASK}", argument)
    argument = mask_text(argument)
    argument = _URL_USERINFO_PATTERN.sub(MASK, argument)
    return _POSSIBLE_TOKEN_PATTERN.sub(_mask_random_word, argument)


def _mask_random_word(word: re.Match[str]) -> str:
    """Mask a long word with digits, such as an API key in the path of an RPC URL."""
    return MASK if any(character.isdigit() for character in word[0]) else word[0]
