"""Compare Kubernetes API outages on real API servers (`trials`) and in the simulator (`model`)."""
