"""Where machines are: sites, their zones and their connections to the internet."""

from dataclasses import dataclass
from typing import ClassVar, Literal

from meshlab.model.components.base import Component


@dataclass(frozen=True, kw_only=True)
class Site(Component):
    """An AWS region, a region of another cloud `provider`, a data centre, or the hall of a hosting `provider`.

    A hosted site is a data centre whose servers are rented. Each includes `included_traffic`, in bytes per month.
    A `candidate` is no part of the cluster until it has a machine; see `Topology`.

    `internet_via` names the site through which its internet traffic leaves; see `meshlab.model.network.internet`.
    """

    kind: ClassVar[str] = "site"
    place: Literal["aws-region", "cloud", "datacentre", "hosted"] = "datacentre"
    provider: str = ""
    region: str = ""
    network: str = ""  # CIDR
    vpc_id: str = ""
    internet_via: str = ""
    monthly_cost: float | None = None  # rent in USD
    included_traffic: float | None = None
    candidate: bool = False
    provider_outages: float | None = None  # per second

    @property
    def is_cloud(self) -> bool:
        """Whether it is a cloud region. Any other site has physical servers and uplinks."""
        return self.place in ("aws-region", "cloud")


@dataclass(frozen=True, kw_only=True)
class Uplink(Component):
    """A site's connection to the internet. `bandwidth` is in bits per second; 0 is unknown."""

    kind: ClassVar[str] = "uplink"
    site: str
    bandwidth: float = 0.0


@dataclass(frozen=True, kw_only=True)
class Zone(Component):
    """An availability zone of a site: its own power, cooling and network."""

    kind: ClassVar[str] = "zone"
    site: str
    zone_id: str = ""
    subnet: str = ""
    subnet_id: str = ""
