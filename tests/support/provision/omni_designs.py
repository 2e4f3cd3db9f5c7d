"""A minimal Omni cluster template for tests."""

from __future__ import annotations

NO_MACHINES = """
kind: Cluster
name: hybrid
kubernetes: {version: v1.36.3}
talos: {version: v1.13.9}
---
kind: ControlPlane
---
kind: Workers
"""
