"""Kubernetes object handling: schemas, defaults, validation, patches and wire formats. Start with ``resources``."""
