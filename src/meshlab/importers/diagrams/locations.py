"""Recognise AWS regions, other clouds, data centres and zones in free text."""

import re
from dataclasses import dataclass
from typing import Literal

_AWS_REGION = re.compile(
    r"(?<![\w-])((?:us|eu|ap|sa|ca|me|af|il|mx|cn)(?:-gov|-iso[a-z]?)?-"
    r"(?:north|south|east|west|central|northeast|northwest|southeast|southwest)-\d)([a-f])?(?![\w-])"
)
_AWS = re.compile(r"\baws\b|\bamazon\b|\bec2\b", re.IGNORECASE)
_PROVIDERS: dict[str, tuple[str, str]] = {
    "Hetzner": (r"hetzner", r"(?:fsn|nbg|hel|ash|hil|sin)1"),
    "Google Cloud": (
        r"google cloud|\bgcp\b|\bgce\b",
        r"(?:us|europe|asia|australia|me|africa|northamerica|southamerica)-[a-z]+\d",
    ),
    "Azure": (
        r"azure",
        r"(?:north|south|east|west|central)(?:us|europe|india|asia)\d?|(?:us|eu)?(?:east|west)us\d?|germanywestcentral",
    ),
    "Oracle Cloud": (r"\boci\b|oracle cloud", r"[a-z]{2}-[a-z]+-\d"),
    "DigitalOcean": (r"digital ?ocean", r"(?:nyc|sfo|ams|fra|lon|sgp|tor|blr|syd)\d"),
    "OVH": (r"\bovh(?:cloud)?\b", r"(?:gra|rbx|sbg|bhs|waw|lim)\d*"),
    "Scaleway": (r"scaleway", r"(?:fr-par|nl-ams|pl-waw)(?:-\d)?"),
    "Linode": (r"linode|akamai", r"(?:us|eu|ap|ca|br|gb|de|fr|in|jp|id|it|es|nl|se|sg|au)-[a-z]+"),
    "Vultr": (r"vultr", ""),
    "Equinix Metal": (r"equinix|packet\.net", r"(?:da|ny|sv|am|fr|ld|sg|ty)\d*"),
    "IBM Cloud": (r"ibm cloud", r"(?:us|eu|jp|au|ca|br)-[a-z]+"),
    "Alibaba Cloud": (r"alibaba|aliyun", r"(?:cn|ap|us|eu|me)-[a-z]+(?:-\d)?"),
    "Civo": (r"\bcivo\b", r"(?:lon|nyc|fra|phx|mum)1"),
    "Contabo": (r"contabo", ""),
    "UpCloud": (r"upcloud", r"[a-z]{2}-[a-z]{3}\d"),
    "Exoscale": (r"exoscale", r"[a-z]{2}-[a-z]{3}-\d"),
    "OpenStack": (r"openstack", r"region\w+"),
}
"""Patterns for each provider's name and regions. The latter is empty if regions have no recognisable format."""
_CLOUD = re.compile(r"\b(?:public |private )?cloud\b|\bvpc\b|\bvps\b", re.IGNORECASE)
_DATACENTRE = re.compile(
    r"bare[- ]?metal|data[ -]?cent(?:re|er)s?|\bdc\b|\bdc-?\d+\b|on[- ]?prem\w*|\bcolo\w*|\bracks?\b|"
    r"home ?lab|\bhome\b|"
    r"\boffice\b|\bgarage\b|\bbasement\b|\bedge site\b|\blan\b|\bproxmox\b|\besxi\b|\bvsphere\b",
    re.IGNORECASE,
)
_GENERIC_WORDS = re.compile(
    r"\([^)]*\)|\[[^\]]*\]|\d+(?:\.\d+){3}\S*|\b(?:the|in|at|and|of|our|own|site|location|region|cluster|network|nodes?|machines?|"
    r"servers?|"
    r"talos|ve|pve|vms?|kubernetes|k[38]s|rke2?|workers?|masters?|control[- ]?planes?|pool|group|physical|hybrid|local|"
    r"private|public|cloud|\d+)\b",
    re.IGNORECASE,
)
_ZONE = re.compile(r"\b(?:az|(?:availability[- ]?)?zone)[-_ ]?([a-f]|\d)\b", re.IGNORECASE)


@dataclass(frozen=True)
class LocationHint:
    """The location details in a text. Unknown fields are empty. `zone` is a letter, number or full name."""

    place: Literal["aws-region", "cloud", "datacentre", ""] = ""
    region: str = ""
    provider: str = ""
    name: str = ""
    zone: str = ""

    @property
    def is_specific(self) -> bool:
        """Whether the hint identifies a specific site."""
        return bool(self.region or self.name)


def parse_location(text: str) -> LocationHint:
    """Parse the location mentioned in a title, label or sentence."""
    letter = _ZONE.search(text)
    zone = letter[1].lower() if letter else ""
    for provider, (name_pattern, regions) in _PROVIDERS.items():
        if re.search(name_pattern, text, re.IGNORECASE):
            region = re.search(rf"(?<![\w-])(?:{regions})(?![\w])", text) if regions else None
            return LocationHint("cloud", region[0] if region else "", provider, "", zone)
    if region := _AWS_REGION.search(text):
        letters = {letter for mentioned, letter in aws_places(text) if mentioned == region[1] and letter}
        return LocationHint(
            "aws-region", region[1], "", "", letters.pop() if len(letters) == 1 else as_letter(zone)
        )
    if _AWS.search(text):
        return LocationHint("aws-region", zone=as_letter(zone))
    if _DATACENTRE.search(text):
        return LocationHint("datacentre", name=_parse_datacentre_name(text), zone=zone)
    if _CLOUD.search(text):
        return LocationHint("cloud", zone=zone)
    return LocationHint(zone=zone)


def aws_places(text: str) -> set[tuple[str, str]]:
    """Return each AWS region in a text, paired with its zone letter or an empty string."""
    return {(match[1], match[2] or "") for match in _AWS_REGION.finditer(text)}


def _parse_datacentre_name(text: str) -> str:
    """Return a name such as "dc-2", or "lyon" for "Data centre Lyon". Empty if there is none."""
    line = text.split("\n", 1)[0]
    if numbered := re.search(r"\bdc-?\d+\b|\b[a-z][a-z0-9.]*-\d+\b", line):
        return numbered[0].lower()
    rest = re.sub(r"[^A-Za-z0-9]+", "-", _GENERIC_WORDS.sub(" ", _DATACENTRE.sub(" ", line)))
    rest = rest.strip("-").lower()
    return rest if re.fullmatch(r"[a-z][a-z0-9-]{1,30}", rest) else ""


def as_letter(zone: str) -> str:
    """Convert a zone number to an AWS zone letter."""
    if not zone.isdigit():
        return zone
    return "abcdef"[int(zone) - 1] if 1 <= int(zone) <= 6 else ""
