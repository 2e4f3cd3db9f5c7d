"""Rules about the way in to the Kubernetes API: the endpoint and what is before the masters."""
