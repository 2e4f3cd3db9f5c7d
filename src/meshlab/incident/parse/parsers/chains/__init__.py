"""Parsers for blockchain nodes. A module named after a chain defines its `PARSER`; all share `pairs` and `limits`."""
