"""A Prometheus HTTP API client for capacity planning and incident collection. Start with `client`."""
