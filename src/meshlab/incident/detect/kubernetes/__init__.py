"""What happened to nodes, pods and API servers of Kubernetes."""
