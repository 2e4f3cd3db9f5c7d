"""Probe a live cluster and turn the samples into a Timeline.

Start with `observer`, which records samples, and `timeline_builder`, which interprets them.
"""
