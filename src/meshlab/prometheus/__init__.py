"""The Prometheus HTTP API, for capacity planning and incident collection."""
