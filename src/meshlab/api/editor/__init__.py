"""The design editor that `Cluster.widget` returns. Start with `panel`."""
