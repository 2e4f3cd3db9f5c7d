"""A small running cluster, from the generators and servers that the benchmarks use."""

from importlib import import_module
from pathlib import Path

import pytest

with pytest.MonkeyPatch.context() as patch:
    patch.syspath_prepend(Path(__file__).parents[2] / "benchmarks")
    running = import_module("kube_scheduler.running")
    servers = import_module("kube_scheduler.servers")


def make_shop_objects():
    """Return six Nodes, and the Deployments coredns, web and web-2 with their pods."""
    return [
        *running.nodes(6),
        *running.deployment("kube-system", "coredns", ["node-3", "node-4"]),
        *running.deployment("shop", "web", ["node-3", "node-4", "node-5"]),
        *running.deployment("shop", "web-2", ["node-5"]),
    ]
