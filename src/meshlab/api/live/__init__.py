"""A cluster bound to live systems: status, drift and the observed state."""
