"""The configuration, request load, states and recovery of chain replicas. Start with `replicas`."""
