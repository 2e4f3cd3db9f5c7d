"""Test collection when every port accepts connections but never responds, as with paused processes."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from fakes.fake_operations import make_kubeconfig
from fakes.talos_site import shared_bundle
from meshlab.live.aws.credentials import AwsCredentials
from meshlab.live.omni.accounts import KEY_FILE
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import DialRule, Target
from meshlab.model import Topology
from meshlab.provision.state.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.state.secret_store import SecretStore
from meshlab.provision.state.workspace import Workspace
from support.addresses import network, to_loopback_prefix
from support.clock import WAIT_TIMEOUT_S

LOOPBACK_SUBNET = f"{to_loopback_prefix(network(9))}.7.0"


@pytest.fixture
def hung_target(cluster: Topology, tmp_path: Path) -> Iterator[Target]:
    """A target whose sockets listen but are never read."""
    with ExitStack() as cleanup:

        def listen(host: str, port: int) -> int:
            server = cleanup.enter_context(socket.create_server((host, port), backlog=512))
            return int(server.getsockname()[1])

        for number in range(1, 60):
            for port in (50000, 6443, 2379):
                listen(LOOPBACK_SUBNET.removesuffix("0") + str(number), port)
        url = f"http://127.0.0.1:{listen('127.0.0.1', 0)}"
        networks = {machine.address.rpartition(".")[0] for machine in cluster.machines}
        rules = tuple(DialRule(f"{prefix}.0/24", f"{LOOPBACK_SUBNET}/24") for prefix in sorted(networks))
        target = Target.for_loopback(tmp_path, dial_rules=rules, aws_endpoint=url, omni_endpoint=url)
        (tmp_path / KEY_FILE).write_text(ServiceAccount.generate("meshlab").environment_value().reveal())
        AwsCredentials("AKIANOBODYNOBODYNOBO", Secret("none", name="AWS secret key")).save(tmp_path)
        secret_store = SecretStore.for_workspace(Workspace.ensure(target, cluster.name))
        secret_store.put(TALOS_SECRETS, shared_bundle().to_yaml())
        secret_store.put(TALOSCONFIG, Talosconfig.issue(shared_bundle(), cluster.name).to_yaml())
        secret_store.put(KUBECONFIG, make_kubeconfig(pki.create_ca("ecdsa")))
        target.save(tmp_path / "target.json")
        yield target


@pytest.mark.long
def test_collect_command_exits_when_cluster_hangs(
    hung_target: Target, cluster: Topology, tmp_path: Path
) -> None:
    """Abandoned threads must not keep the process alive."""
    command = [sys.executable, "-m", "meshlab", "incident", "collect", cluster.origin]
    options = [
        "-o",
        str(tmp_path / "bundle"),
        "--target",
        str(tmp_path / "target.json"),
        "--prometheus",
        hung_target.aws_endpoint,
    ]
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path), "NO_PROXY": "127.0.0.1"}
    process = subprocess.run(
        [*command, *options], capture_output=True, text=True, timeout=WAIT_TIMEOUT_S, env=env, check=False
    )
    assert process.returncode == 3, process.stderr
    assert "nothing could be collected" in process.stderr
    artifacts = json.loads((tmp_path / "bundle/manifest.json").read_text())["pieces"]
    assert {artifact["outcome"] for artifact in artifacts} <= {"silent", "cut short"}
    assert {artifact["holder"] for artifact in artifacts} >= {
        "master-1",
        "worker-3",
        "Kubernetes",
        "vault-0",
        "AWS",
        "Omni",
        "Prometheus",
    }
