"""Convert Kubernetes objects to machines and workloads. Start at `nodes` and `workloads`."""
