"""Parsers for blockchain nodes: `ethereum`, `solana` and `tron`. They share `pairs` and `limits`."""
