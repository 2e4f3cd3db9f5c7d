"""Compiled sampling kernels that pack 64 samples into a word.

Start at `bits`. The tests contain plain Python reference implementations.
"""
