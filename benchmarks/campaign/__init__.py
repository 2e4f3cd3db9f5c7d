"""Seeded faults on the real test cluster, to score `simulate` and `triage`."""
