"""Drains and rolling operations. Start with `operations`, which uses `evictions` and produces `records`."""
