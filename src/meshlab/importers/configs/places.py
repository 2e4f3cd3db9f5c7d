"""Determine a machine's site and zone from cloud and Kubernetes topology names.

Labels: kubernetes.io, "Well-Known Labels, Annotations and Taints" (topology.kubernetes.io/region and /zone).
Providers: the scheme of a node's providerID, which each cloud's controller manager writes.
"""

import re
from collections.abc import Mapping

from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.defaults.places import DATACENTRE
from meshlab.importers.partial_spec import PartialComponent
from meshlab.model.components import Site, Zone

REGION = "topology.kubernetes.io/region"
ZONE = "topology.kubernetes.io/zone"
_AWS_REGION = re.compile(
    r"(?:us|eu|ap|sa|ca|me|af|il|mx|cn)(?:-gov)?-(?:north|south|east|west|central)(?:east|west)?-\d"
)
PROVIDERS = {
    "aws": "aws",
    "gce": "gcp",
    "azure": "azure",
    "hcloud": "hetzner",
    "digitalocean": "digitalocean",
    "openstack": "openstack",
    "oci": "oci",
    "scaleway": "scaleway",
    "vultr": "vultr",
    "linode": "linode",
    "equinixmetal": "equinix",
    "yandex": "yandex",
}

PLATFORMS = {
    "gcp": "gce",
    "digital-ocean": "digitalocean",
    "oracle": "oci",
    "akamai": "linode",
}
"""Talos cloud platform names that differ from the providerID scheme."""


def place_by_labels(
    labels: Mapping[str, str], where: str, provider: str = ""
) -> tuple[dict[str, str], tuple[PartialComponent, ...]]:
    """Resolve a machine's site and zone from its topology labels; see `resolve_placement`."""
    return resolve_placement(labels.get(REGION, ""), labels.get(ZONE, ""), where, provider)


def resolve_placement(
    region: str, zone: str, where: str, provider: str = ""
) -> tuple[dict[str, str], tuple[PartialComponent, ...]]:
    """Return a machine's `site` and `zone` fields and the matching components. Both are empty if unknown.

    `provider` is the scheme of the node's providerID. Without it, an AWS-style region name implies AWS.
    """
    if not region and _AWS_REGION.match(zone):
        region = zone.rstrip("abcdefgh")
    name = normalize_name(region)
    if not name and provider not in PROVIDERS and not normalize_name(zone):
        return {}, ()
    gaps: tuple[str, ...] = ()
    if not name and provider in PROVIDERS:
        name = PROVIDERS[provider]
        fields = {"place": "cloud", "provider": name}
        gaps = (f"region: the files specify only the provider, {name}",)
    elif provider == "aws" or (not provider and _AWS_REGION.fullmatch(region)):
        fields = {"place": "aws-region", "region": region}
        if not provider:
            gaps = (f"place: the file specifies region {region}; assuming AWS",)
    elif provider in PROVIDERS:
        fields = {"place": "cloud", "provider": PROVIDERS[provider], "region": region}
        name = f"{fields['provider']}-{name}"
    else:
        name = name or DATACENTRE
        fields = {"place": "datacentre"}
    site = PartialComponent(Site, name, fields, where, gaps)
    if not zone:
        return {"site": name}, (site,)
    zone = normalize_name(zone if fields["place"] == "aws-region" else f"{name}-{zone}")
    return {"site": name, "zone": zone}, (site, PartialComponent(Zone, zone, {"site": name}, where))
