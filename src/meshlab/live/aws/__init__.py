"""Typed AWS operations on top of boto3.

Start with `session`, which sends every call and classifies errors. `network`, `compute` and `keys` wrap
individual operations, and `sweep` finds leftover resources. `meshlab.provision` decides what to create.

Sources: the service models of botocore 1.44.5, "Ensuring idempotency" in the EC2 developer guide, the Talos v1.13
and v1.14 documentation at docs.siderolabs.com, and ``examples/terraform/aws`` in siderolabs/contrib.
"""
