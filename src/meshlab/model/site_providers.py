"""The providers of sites as failure domains. The failure of a provider is that of all its sites."""

from meshlab.model.topology import Topology


def list_site_providers(topology: Topology) -> list[str]:
    """Return the providers that the sites name."""
    return list(dict.fromkeys(site.provider for site in topology.sites if site.provider))


def list_provider_sites(topology: Topology, name: str) -> list[str]:
    """Return the sites of a provider. A component of the same name takes precedence, so there are none then."""
    return (
        [] if name in topology else [site.name for site in topology.sites if name and site.provider == name]
    )
