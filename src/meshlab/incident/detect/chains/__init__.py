"""Chain nodes: what killed them, how far they went back, and why they stand."""
