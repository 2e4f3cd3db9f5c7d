"""The schema of the groups of users that call the chains from outside the cluster."""

from pydantic import Field

from meshlab.model.spec.schemas.base import Name, SpecModel
from meshlab.model.spec.schemas.values import Duration, DurationDistribution, Share


class UserGroupSpec(SpecModel):
    name: Name = Field(description="Unique name, such as europe.")
    share: Share = Field(1.0, description="Its part of each chain's requests, such as 70%.")
    latency: dict[Name, DurationDistribution] = Field(
        {}, description="One-way latency to each site, such as {fra: 8ms, ams: 12ms}."
    )
    failover: Duration | None = Field(
        None,
        description="Time until these users leave a site that has failed; default: 60s to 150s, as with DNS.",
    )
