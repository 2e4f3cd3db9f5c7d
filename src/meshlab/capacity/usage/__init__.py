"""Measured usage: reading time series, matching them to the spec and fitting their growth.

Start with `measure`, which combines `series`, `matching` and `trend`.
"""
