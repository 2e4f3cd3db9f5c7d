"""Predict, without a live system, what applying a spec does to a cluster that runs another spec.

Start at `preview.preview_transition`. The cluster is assumed to be healthy and to match the earlier spec.
"""
