"""Typed AWS operations on top of boto3.

Start with `session`, which sends every call and classifies errors. `network`, `compute` and `keys` wrap
individual operations, and `sweep` finds leftover resources. `meshlab.provision` decides what to create.
"""
