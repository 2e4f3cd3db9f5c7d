"""End-to-end runs with NetworkPolicies, and with a CNI plugin that the user installs."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.network.addresses import loopback
from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.model.spec import load
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.state.records import Outcome
from meshlab.provision.systems.kubernetes.calls import is_condition_true
from meshlab.provision.systems.session import open_context
from support.clock import until
from support.e2e_cluster import load_isolated_reference, start

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly]


@contextmanager
def emulate_cluster(folder: Path, cni: str, mode: str) -> Iterator[tuple[Topology, Target]]:
    path = Path(load_isolated_reference(folder).origin)
    path.write_text(path.read_text().replace("cni: flannel", cni))
    try:
        yield load(path), lifecycle.up(path, state=folder / "state", mode=mode)  # type: ignore[arg-type]
    finally:
        lifecycle.down(folder / "state")


def is_reachable(source: str, target: str, port: int) -> bool:
    """Return whether a TLS port reacts to plain text, even with a reset. A NetworkPolicy causes a timeout."""
    with socket.create_connection((loopback(target), port), 10.0, (loopback(source), 0)) as connection:
        connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
        try:
            connection.recv(1)
        except TimeoutError:
            return False
        except ConnectionResetError:
            pass
    return True


def assert_raft_port_isolated(spec: Topology, target: Target) -> None:
    with open_context(target, spec.name) as context:
        pod = context.connections.kubernetes.get("v1", "Pod", "vault-0", "vault")["status"]
    worker_address = spec.machine("worker-1").address
    until(lambda: is_reachable(worker_address, pod["podIP"], 8200), "Vault's word to anybody")
    until(lambda: is_reachable(pod["hostIP"], pod["podIP"], 8201), "raft's word to its own machine")
    assert not is_reachable(worker_address, pod["podIP"], 8201)


def test_bring_up_with_network_policies(tmp_path: Path) -> None:
    with emulate_cluster(tmp_path, "cni: flannel", "direct") as (spec, target):
        run = start(plan_bringup(spec, target), spec, target)

        assert run.wait() is Outcome.DONE, run.text
        assert_raft_port_isolated(spec, target)


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_run_waits_for_manual_cni_install(tmp_path: Path, mode: str) -> None:
    labels = {"k8s-app": "cilium"}
    pod = {
        "hostNetwork": True,
        "tolerations": [{"operator": "Exists"}],
        "containers": [{"name": "cilium-agent", "image": "quay.io/cilium/cilium:v1.19.0"}],
    }
    plugin = {
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"name": "cilium", "namespace": "kube-system"},
        "spec": {
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        },
    }
    with emulate_cluster(tmp_path, "cni: cilium", mode) as (spec, target):
        run = start(plan_bringup(spec, target), spec, target)
        assert any("install cilium now" in progress.text for progress in run.follow()), run.text
        with open_context(target, spec.name) as context:
            api = context.connections.kubernetes
            until(lambda: len(api.list("v1", "Node")) == len(spec.machines), "all nodes")
            assert not any(is_condition_true(node, "Ready") for node in api.list("v1", "Node"))

            api.apply(plugin)

        assert run.wait() is Outcome.DONE, run.text
        assert_raft_port_isolated(spec, target)
