"""Fault scenarios. Start with `scenario`; `file` parses them, `checks` validates them and `kinds` defines faults."""
