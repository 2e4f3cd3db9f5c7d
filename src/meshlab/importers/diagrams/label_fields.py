"""Extract addresses, CIDRs, sizes, instance types, latency and bandwidth from diagram labels."""

import ipaddress
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from meshlab.base.distribution import Distribution
from meshlab.importers.configs.inventory import HDD_FSYNC
from meshlab.importers.configs.normalize import normalize_address, without_empty
from meshlab.model.components import Disk

_ADDRESS = re.compile(r"(?<![\w.:/])(\d{1,3}(?:\.\d{1,3}){3})(?:/(\d{1,2}))?(?![\w.]*\d)")
_INSTANCE = re.compile(
    r"(?<![\w-])(?:[a-z]\d[a-z0-9-]*\.(?:nano|micro|small|medium|large|\d*xlarge|metal(?:-\d+xl)?)"
    r"|(?:cx|cpx|ccx|cax)\d{2}|(?:e2|n1|n2d?|n4|c[234]d?|t2[da])-(?:standard|highmem|highcpu|small|medium)(?:-\d+)?"
    r"|Standard_[A-Z]\w+|VM\.Standard[\w.]+|s-\d+vcpu-\d+gb(?:-\w+)?)(?![\w-])"
)
_SIZE = r"\d+(?:[.,]\d+)?\s?[KMGTP]i?B?"
_CORES = re.compile(
    r"(?<![\w.-])(\d{1,4})[ -]?(?:x ?)?(?:v?cpus?|v?cores?|threads|c)(?![a-z0-9])", re.IGNORECASE
)
_MEMORY = re.compile(
    rf"(?<![\w.])({_SIZE})\s*(?:of\s+)?(?:ram|memory|mem|ddr\d?|ecc)\b|\b(?:ram|memory|mem)\s*[:=]?\s*({_SIZE})(?!\w)",
    re.I,
)
_SIZE_AFTER_CORES = re.compile(
    rf"\s*(?:[/,+|·&x]|and|with)?\s*({_SIZE})(?!\w)"
    r"(?!\s*(?:nvme|ssd|hdd|(?:micro[- ]?)?sd|emmc|disk|storage|gp3|io2|ebs))",
    re.I,
)
_SIZE_BEFORE_CORES = re.compile(rf"(?<![\w.])({_SIZE})\s*(?:[/,+|·&x]|and|with)?\s*$", re.I)
_MEDIA = r"nvme|ssd|hdd|gp3|io2|ebs|(?:micro[- ]?)?sd(?:[- ]card)?|emmc|disks?|storage|volume|os"
_SLOW_MEDIUM_PATTERN = re.compile(r"hdd|emmc|(?:micro[- ]?)?sd(?:[- ]card)?")
_DISK = re.compile(
    rf"(?<![\w.])(?:(\d{{1,2}})\s?[x×]\s?)?({_SIZE})\s*(?:(?!ram\b|mem|{_MEDIA})[a-z][\w.]*\s+)?({_MEDIA})\b"
    rf"|\b({_MEDIA})\s*[:=]?\s*(?:(\d{{1,2}})\s?[x×]\s?)?({_SIZE})(?!\w)",
    re.IGNORECASE,
)
_LATENCY = re.compile(r"(?<![\w.])(\d+(?:[.,]\d+)?)\s?(ms|µs|us)(?!\w)", re.IGNORECASE)
_RATE = re.compile(r"(?<![\w.])(\d+(?:[.,]\d+)?)\s?([KMGT])(?:bps|bit/s|bits/s|b/s|bit|be)\b", re.IGNORECASE)
_ROUND_TRIP = re.compile(r"\brtt\b|round[- ]?trip|\bping\b", re.IGNORECASE)
_ONE_WAY = re.compile(r"\blink\b|one[- ]way", re.IGNORECASE)
_LOSS = re.compile(
    r"(\d+(?:\.\d+)?)\s?%\s*(?:packet\s*)?loss|loss\s*[:=]?\s*(\d+(?:\.\d+)?)\s?%", re.IGNORECASE
)
_SI_FACTORS = {"K": 1e3, "M": 1e6, "G": 1e9, "T": 1e12}


def parse_machine_fields(text: str) -> dict[str, Any]:
    """Return the `Machine` fields in a text, in model units."""
    fields: dict[str, Any] = {}
    private = [a for a in find_addresses(text) if not ipaddress.ip_address(a).is_global]
    public = [a for a in find_addresses(text) if a not in private]
    addresses = [*private, *public]
    if addresses:
        fields["address"] = addresses[0]
    if addresses[1:]:
        fields["other_addresses"] = tuple(addresses[1:])
    if private and public:
        fields["public_address"] = True
    if instance := _INSTANCE.search(text):
        fields["instance_type"] = instance[0]
    cores = _CORES.search(text)
    if cores:
        fields["cores"] = int(cores[1])
    memory = _MEMORY.search(text)
    if cores and not memory:
        memory = _SIZE_AFTER_CORES.match(text, cores.end()) or _SIZE_BEFORE_CORES.search(
            text[: cores.start()]
        )
    if memory:
        fields["memory"] = _parse_bytes(next(filter(None, memory.groups())), binary=True)
    disks = tuple(_disks(text))
    if disks:
        fields["disks"] = disks
    if re.search(r"\bbehind (?:a )?(?:cg)?nat\b|\bcgnat\b", text, re.IGNORECASE):
        fields["nat"] = True
    return fields


def instance_types(text: str) -> set[str]:
    """Return the cloud instance types mentioned in a text."""
    return {match[0] for match in _INSTANCE.finditer(text)}


def find_addresses(text: str) -> list[str]:
    """Return the distinct host addresses in a text. "10.0.0.11/24" counts as 10.0.0.11."""
    hosts = (
        match[1] for match in _ADDRESS.finditer(text) if normalize_address(match[1]) and not _is_range(match)
    )
    return [host for host in dict.fromkeys(hosts) if not ipaddress.ip_address(host).is_loopback]


def expand_short_address(text: str, ancestor_labels: Sequence[str]) -> str:
    """Expand a line such as ".211" with the CIDR of the nearest enclosing subgraph.

    Return an empty string for a network larger than a /24, where the last octet is ambiguous.
    """
    last_octet = re.search(r"^\s*\.(\d{1,3})\s*$", text, re.MULTILINE)
    network = next((cidr for label in ancestor_labels for cidr in find_cidrs(label)), "")
    if last_octet is None or not network or int(network.partition("/")[2]) < 24:
        return ""
    address = ipaddress.ip_address(
        f"{network.partition('/')[0].rpartition('.')[0]}.{min(int(last_octet[1]), 255)}"
    )
    return str(address) if address in ipaddress.ip_network(network) else ""


def find_cidrs(text: str) -> list[str]:
    """Return the ranges in a text, such as "10.61.0.0/16"."""
    return [match[0] for match in _ADDRESS.finditer(text) if normalize_address(match[1]) and _is_range(match)]


def parse_link_fields(text: str) -> tuple[dict[str, Any], tuple[str, ...]]:
    """Return the `Link` fields in a text, and a gap (a note on the assumption made) for each ambiguous value."""
    fields: dict[str, Any] = {}
    gaps: list[str] = []
    if latency := _LATENCY.search(text):
        seconds = _parse_decimal(latency[1]) / (1e3 if latency[2].lower() == "ms" else 1e6)
        if _ROUND_TRIP.search(text):
            seconds /= 2
        elif not _ONE_WAY.search(text):
            gaps.append(f"latency: the design specifies {latency[0]}; assuming this is one-way")
        if seconds > 0:
            fields["latency"] = Distribution.lognormal(seconds, 0.2, source="drawn")
    if rate := _RATE.search(text):
        fields["bandwidth"] = _parse_decimal(rate[1]) * _SI_FACTORS[rate[2].upper()]
    if loss := _LOSS.search(text):
        fields["loss"] = min(_parse_decimal(loss[1] or loss[2]) / 100, 0.99)
    return without_empty(fields), tuple(gaps)


def _disks(text: str) -> Iterator[Disk]:
    """Yield the disks in a text. A sole disk, or one labelled like "20 GB OS", is the system disk."""
    sizes_and_media: list[tuple[float, str]] = []
    for match in _DISK.finditer(text):
        count, size, medium = (match[1], match[2], match[3]) if match[2] else (match[5], match[6], match[4])
        sizes_and_media += [(_parse_bytes(size, binary=False), medium.lower())] * int(count or 1)
    sizes_and_media.sort(key=lambda disk: bool(_SLOW_MEDIUM_PATTERN.fullmatch(disk[1])))
    for i, (size, medium) in enumerate(sizes_and_media):
        kind: Any = medium if medium in ("nvme", "ssd", "hdd", "gp3", "io2") else "unknown"
        if size:
            disk = Disk(
                name=f"disk{i}", size=size, medium=kind, system=medium == "os" or len(sizes_and_media) == 1
            )
            yield replace(disk, fsync=HDD_FSYNC) if _SLOW_MEDIUM_PATTERN.fullmatch(medium) else disk


def _parse_bytes(text: str, *, binary: bool) -> float:
    """Parse a size. Memory needs `binary`, because it is sold in powers of two even when labelled GB."""
    match = re.fullmatch(r"([\d.,]+)\s?([KMGTP])(i?)B?", text, re.IGNORECASE)
    assert match is not None
    base = 1024.0 if binary or match[3] else 1000.0
    return _parse_decimal(match[1]) * base ** (1 + "KMGTP".index(match[2].upper()))


def _parse_decimal(text: str) -> float:
    return float(text.replace(",", "."))


def _is_range(match: re.Match[str]) -> bool:
    if not match[2] or int(match[2]) > 32:
        return False
    network = ipaddress.ip_network(f"{match[1]}/{match[2]}", strict=False)
    return str(network.network_address) == match[1] and network.num_addresses > 1
