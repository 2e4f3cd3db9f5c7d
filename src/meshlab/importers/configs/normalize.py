"""Normalize the names, versions, addresses, CIDR ranges and URLs in configuration files."""

import ipaddress
import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from urllib.parse import urlsplit

_LABEL = re.compile(r"[A-Za-z0-9][\w./-]{0,316}=[\w.-]{0,253}", re.ASCII)


@lru_cache(8192)
def normalize_name(text: str) -> str:
    """Return a valid component name: up to 63 letters, digits, dots, underscores and hyphens."""
    return re.sub(r"[^A-Za-z0-9._-]+", "-", text).strip("-._")[:63]


def normalize_version(text: str) -> str:
    """Return a version such as ``v1.13.9``, or an empty string if invalid. The patch number defaults to 0."""
    match = re.fullmatch(r"v?(\d{1,4}\.\d{1,4})(\.\d{1,4}(?:-[0-9A-Za-z.-]{1,40})?)?", text)
    return f"v{match[1]}{match[2] or '.0'}" if match else ""


def normalize_address(text: str) -> str:
    """Return the address part of ``10.0.0.11/24``, or an empty string if invalid."""
    try:
        return str(ipaddress.ip_interface(text).ip)
    except ValueError:
        return ""


def normalize_cidr(text: str) -> str:
    """Return ``10.0.0.0/24`` for ``10.0.0.11/24``, or an empty string if invalid."""
    try:
        return str(ipaddress.ip_network(text, strict=False))
    except ValueError:
        return ""


def normalize_cidrs(texts: Iterable[str]) -> tuple[str, ...]:
    """Return the valid ranges among the texts."""
    return tuple(filter(None, map(normalize_cidr, texts)))


def parse_interface_subnet(text: str) -> str:
    """Return the subnet of ``10.0.0.11/24``, or an empty string for a single host address."""
    cidr = normalize_cidr(text)
    return cidr if cidr and ipaddress.ip_network(cidr).num_addresses > 1 else ""


def sanitize_url(text: str) -> str:
    """Keep only the scheme, host and port of a URL. The other parts may contain credentials."""
    try:
        url = urlsplit(text)
        port = f":{url.port}" if url.port else ""
    except ValueError:
        return ""
    host = f"[{url.hostname}]" if ":" in (url.hostname or "") else url.hostname
    return f"{url.scheme}://{host}{port}" if url.scheme in ("https", "http", "grpc") and host else ""


def to_host_url(text: str) -> str:
    """Return ``https://HOST`` for a URL."""
    url = sanitize_url(text)
    return f"https://{urlsplit(url).hostname}" if url else ""


def normalize_labels(labels: object) -> tuple[tuple[str, str], ...]:
    """Return the valid Kubernetes labels of a mapping, sorted by key."""
    pairs = []
    for key, value in labels.items() if isinstance(labels, dict) else ():
        if isinstance(value, bool):
            pairs.append((key, str(value).lower()))
        elif not isinstance(value, dict | list):
            pairs.append((key, "" if value is None else str(value)))
    return tuple(sorted(pair for pair in pairs if _LABEL.fullmatch("=".join(pair))))


def without_empty[T](values: Mapping[str, T]) -> dict[str, T]:
    """Return the entries whose value is known."""
    return {key: value for key, value in values.items() if value}
