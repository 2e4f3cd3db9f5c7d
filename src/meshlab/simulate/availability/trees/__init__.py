"""Representations of failure logic.

Start at `formula`, which describes cluster services. `circuit` is the form that the solver takes.
"""
