"""Validate the simulator: inject the same fault into real processes and the model, and compare the results.

Start with `experiment`, which defines a comparison, and `runner`, which performs it. Each subpackage covers one
system, with real runs in `trials` and simulated ones in `model`.
"""
