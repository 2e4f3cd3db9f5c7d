"""Fit model parameters to measurements, recording the uncertainty and evidence of each fit.

Start with `calibrate`. It combines `histories` (timelines), `etcd` (metrics) and `steps` (executed plans).
"""
