"""What words of a configuration mean: a name, a version, an address, a range, the harmless part of a URL."""

from __future__ import annotations

import ipaddress
import re
from functools import lru_cache
from urllib.parse import urlsplit

_LABEL = re.compile(r"[A-Za-z0-9][\w./-]{0,316}=[\w.-]{0,253}", re.ASCII)


@lru_cache(8192)
def name_of(text: str) -> str:
    """Gives a text as a spec can name a part: letters, digits, dots and dashes, 63 at most."""
    return re.sub(r"[^A-Za-z0-9._-]+", "-", text).strip("-._")[:63]


def version_of(text: str) -> str:
    """Gives a version as ``v1.13.9``, the first patch release where none is named; nothing where it is no version."""
    found = re.fullmatch(r"v?(\d{1,4}\.\d{1,4})(\.\d{1,4}(?:-[0-9A-Za-z.-]{1,40})?)?", text)
    return f"v{found[1]}{found[2] or '.0'}" if found else ""


def address_of(text: str) -> str:
    """Gives the address in ``10.0.0.11/24``; nothing where there is none."""
    try:
        return str(ipaddress.ip_interface(text).ip)
    except ValueError:
        return ""


def range_of(text: str) -> str:
    """Gives a range as it is written by the rules: ``10.0.0.0/24`` for ``10.0.0.11/24``."""
    try:
        return str(ipaddress.ip_network(text, strict=False))
    except ValueError:
        return ""


def range_around(text: str) -> str:
    """Gives the range that an interface names with its address, ``10.0.0.11/24``; nothing where it names none."""
    found = range_of(text)
    return found if found and ipaddress.ip_network(found).num_addresses > 1 else ""


def url_of(text: str) -> str:
    """Gives scheme, host and port of a URL: what may stand beside them is a password or a token."""
    try:
        url = urlsplit(text)
        port = f":{url.port}" if url.port else ""
    except ValueError:
        return ""
    host = f"[{url.hostname}]" if ":" in (url.hostname or "") else url.hostname
    return f"{url.scheme}://{host}{port}" if url.scheme in ("https", "http", "grpc") and host else ""


def host_of(text: str) -> str:
    """Gives the host of a URL, as the URL of its front page."""
    url = url_of(text)
    return f"https://{urlsplit(url).hostname}" if url else ""


def labels_of(labels: object) -> tuple[tuple[str, str], ...]:
    """Return the valid Kubernetes labels of a mapping, sorted by key."""
    pairs = (
        (key, str(value).lower() if isinstance(value, bool) else "" if value is None else str(value))
        for key, value in (labels.items() if isinstance(labels, dict) else ())
        if not isinstance(value, dict | list)
    )
    return tuple(sorted(pair for pair in pairs if _LABEL.fullmatch("=".join(pair))))
