"""The Kubernetes API client, informers and leader election. Start with ``client``."""
