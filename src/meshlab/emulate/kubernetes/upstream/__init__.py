"""Run the real Kubernetes control-plane binaries instead of the emulators. Start with ``server``."""
