"""Detectors for Kubernetes `nodes`, `pods` and API servers (`api`). The modules are independent."""
