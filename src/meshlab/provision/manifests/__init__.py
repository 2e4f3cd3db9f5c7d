"""Builders for the Kubernetes manifests that plans apply. Start with `vault` or `chains`.

Manifests, including the scripts in them, are part of the plan hash.
"""
