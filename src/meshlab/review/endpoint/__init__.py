"""Review of the Kubernetes API endpoint. Start with `rules`."""
