"""Convert Kubernetes objects, from manifests, kubectl or the API, to machines and workloads."""
