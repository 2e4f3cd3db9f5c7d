"""Fault kinds, grouped by subject. Start with the base class in `interface`; `table` registers them."""
