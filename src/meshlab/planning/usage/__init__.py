"""Measured usage: reading time series, matching them to the spec and fitting their growth."""
