"""Name the entries of the lists in a Kubernetes object, and describe them without their secrets."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from meshlab.base.masking.text import mask_argument, mask_arguments
from meshlab.base.parsing.coercion import dig
from meshlab.live.secret import MASK

ARGUMENT_LISTS = ("args", "command")
_CONTAINER_LISTS = ("containers", "initContainers")
_ARCHIVE_VARIABLES = {"ARCHIVE_URL": "url", "ARCHIVE_CHECKSUM": "checksum"}
_OPTION_PATTERN = re.compile(r"(--?[A-Za-z][\w.-]*)(?:=(.*))?", re.DOTALL)
_URL_LOGIN_PATTERN = re.compile(r"(?<=://)[^\s/]+(?=@)")
_URL_QUERY_PATTERN = re.compile(r"(https?://[^\s?]+\?)\S+", re.IGNORECASE)
_BARE_LOGIN_PATTERN = re.compile(r"(?<=:)[^\s/@]+(?=@)")
"""The password in ``name:password@host``, as geth's ``--ethstats`` takes it."""
_HARMLESS_VALUE_PATTERN = re.compile(r"\d{0,5}|true|false|(sha256|sha512|md5):[0-9a-f]+")


@dataclass(frozen=True)
class Option:
    """An option of a command with its values, or a positional argument, whose `name` is empty."""

    name: str
    words: tuple[str, ...]
    masked_words: tuple[str, ...] = field(compare=False)

    @property
    def masked_value(self) -> str | bool:
        """The value to display; True for a flag."""
        text = " ".join(self.masked_words)
        if not self.name:
            return text
        value = text.removeprefix(self.name)[1:]  # without the "=" or the space
        return value or True

    @property
    def lacks_value(self) -> bool:
        """Whether it is only a name so far, so that a following word is its value."""
        return self.words == (self.name,)


def parse_options(arguments: Sequence[Any]) -> list[Option]:
    """Group arguments into options. ``--cache=8192`` and ``--cache 8192`` are each one option."""
    words = list(map(str, arguments))
    options: list[Option] = []
    for word, masked in zip(words, mask_arguments(words), strict=True):
        masked = _BARE_LOGIN_PATTERN.sub(MASK, mask_urls(masked))
        match = _OPTION_PATTERN.fullmatch(word)
        name = match[1] if match else ""
        if name and masked.startswith(name):  # A secret may look like an option, and must not become a name.
            options.append(Option(name, (word,), (masked,)))
        elif not name and options and options[-1].lacks_value:
            last = options.pop()
            options.append(Option(last.name, (*last.words, word), (*last.masked_words, masked)))
        else:
            options.append(Option("", (word,), (masked,)))
    return options


def get_entry_name(list_name: str, entry: Any) -> str:
    """Return what identifies an entry in its list; empty if only its content does, as for an ingress rule."""
    if not isinstance(entry, Mapping):
        return ""
    if list_name == "ports" and (port := entry.get("containerPort") or entry.get("port")):
        return f"{port}/{entry.get('protocol', 'TCP')}"
    return str(entry.get("mountPath") or entry.get("name") or dig(entry, "metadata", "name") or "")


def summarize_entry(list_name: str, entry: Any, *, is_declared: bool) -> Any:
    """Return what a plan shows of an entry that is added or removed. `is_declared` if it is from a manifest."""
    if not isinstance(entry, Mapping):
        return mask_urls(entry)
    if list_name == "env":
        value = str(entry.get("value", ""))
        return entry.get("valueFrom") or mask_variable(entry["name"], value, is_declared=is_declared)
    if list_name in _CONTAINER_LISTS:
        archive = [
            f"{_ARCHIVE_VARIABLES[variable['name']]} {mask_urls(variable.get('value', ''))}"
            for variable in entry.get("env") or ()
            if variable["name"] in _ARCHIVE_VARIABLES
        ]
        return "\n".join([f"image {entry.get('image')}", *archive])
    if list_name == "httpHeaders":
        return MASK
    return mask_urls(entry)


def mask_variable(name: str, value: str, *, is_declared: bool) -> str:
    """Return the value of an environment variable for display. One that the manifest lacks can hold anything."""
    masked = mask_argument(f"{name}={value}").removeprefix(f"{name}=")
    if _HARMLESS_VALUE_PATTERN.fullmatch(value) and (masked == value or name in _ARCHIVE_VARIABLES):
        return value
    return _BARE_LOGIN_PATTERN.sub(MASK, mask_urls(masked)) if is_declared else MASK


def mask_urls(value: Any) -> Any:
    """Return a part of a manifest without the logins and queries of its URLs, which may grant access."""
    if isinstance(value, Mapping):
        return {key: mask_urls(item) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(mask_urls, value))
    if not isinstance(value, str):
        return value
    return _URL_QUERY_PATTERN.sub(rf"\1{MASK}", _URL_LOGIN_PATTERN.sub(MASK, value))
