"""Results of the `Cluster` methods that need no live system."""
