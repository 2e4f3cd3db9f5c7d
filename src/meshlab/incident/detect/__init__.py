"""Detect findings and the state at capture in stored log records.

Start with `interface` for the data types and `table` for the list of detectors.
"""
