"""Extract clock constraints from log records. `interface` defines extractors and `table` registers them."""
