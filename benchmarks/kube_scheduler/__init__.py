"""Comparison of pod placement with a real kube-scheduler."""
