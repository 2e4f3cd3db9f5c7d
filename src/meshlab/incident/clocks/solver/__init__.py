"""Estimate clock offsets from pairwise constraints.

Read in this order: `agreements` merges constraints, `steps` finds clock steps, and `offsets` computes intervals.
"""
