"""Where a machine is, by what clouds and Kubernetes call the place.

Labels: kubernetes.io, "Well-Known Labels, Annotations and Taints" (topology.kubernetes.io/region and /zone).
Providers: the scheme of a node's providerID, which each cloud's controller manager writes.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from meshlab.importers.configs.normalize import name_of
from meshlab.importers.defaults.places import DATACENTRE
from meshlab.importers.partial_spec import Part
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
"""What Talos calls a platform where that is not the providerID's scheme; ``metal`` and the like are no cloud."""


def place_by_labels(
    labels: Mapping[str, str], where: str, provider: str = ""
) -> tuple[dict[str, str], tuple[Part, ...]]:
    """Gives `site` and `zone` of a machine, and the parts that these are; nothing where no label tells.

    `provider` is the scheme of the node's providerID; without one a region is AWS's where it is called like one.
    """
    region = labels.get(REGION, "")
    zone = labels.get(ZONE, "")
    return place(region, zone, where, provider)


def place(region: str, zone: str, where: str, provider: str = "") -> tuple[dict[str, str], tuple[Part, ...]]:
    """Gives the same for a region and a zone."""
    if not region and _AWS_REGION.match(zone):
        region = zone.rstrip("abcdefgh")
    name = name_of(region)
    said: dict[str, Any]
    if not name and provider in PROVIDERS:
        name = PROVIDERS[provider]
        doubt = f"region: the files specify only the provider, {name}"
        cloud = Part(Site, name, {"place": "cloud", "provider": name}, where, (doubt,))
        if not zone:
            return {"site": name}, (cloud,)
        zone = name_of(f"{name}-{zone}")
        return {"site": name, "zone": zone}, (cloud, Part(Zone, zone, {"site": name}, where))
    if not name and not name_of(zone):
        return {}, ()
    name = name or DATACENTRE
    doubts: tuple[str, ...] = ()
    if provider == "aws" or (not provider and _AWS_REGION.fullmatch(region)):
        said = {"place": "aws-region", "region": region}
        if not provider:
            doubts = (f"place: the file specifies region {region}; assuming AWS",)
    elif provider in PROVIDERS:
        said = {"place": "cloud", "provider": PROVIDERS[provider], "region": region}
        name = f"{said['provider']}-{name}"
    else:
        said = {"place": "datacentre"}
    site = Part(Site, name, said, where, doubts)
    if not zone:
        return {"site": name}, (site,)
    zone = name_of(zone if said["place"] == "aws-region" else f"{name}-{zone}")
    return {"site": name, "zone": zone}, (site, Part(Zone, zone, {"site": name}, where))
