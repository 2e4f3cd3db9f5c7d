"""Provisioning of Kubernetes: operations, plan steps and verification checks.

Start with `steps`, which builds this part of a plan. `system` registers the operations that the steps run.
"""
