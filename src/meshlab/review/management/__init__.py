"""Rules about who has to be there for the cluster to come back: Omni, the discovery service."""
