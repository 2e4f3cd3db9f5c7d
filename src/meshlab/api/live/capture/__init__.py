"""Take a snapshot of the bound systems. Start with `cluster.take_snapshot`. Nothing here writes."""
