"""Validate the simulator: inject the same fault into real processes and the model, and compare the results."""
