"""Validation that AWS performs and moto omits.

Each rule is a function that cites its source. Rule tables map operations to rules. Start with `context`, which
defines the rule signature.
"""
