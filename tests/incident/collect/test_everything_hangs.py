"""Every port takes connections and never answers, as a machine does whose processes are stopped."""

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

from fakes.fake_world import kubeconfig
from fakes.talos_site import shared_bundle
from meshlab.live.aws.credentials import Credentials
from meshlab.live.omni.reach import KEY_FILE
from meshlab.live.omni.signature import ServiceAccount
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.talos.talosconfig import Talosconfig
from meshlab.live.target import DialRule, Target
from meshlab.model import Topology
from meshlab.provision.state.connections import KUBECONFIG, TALOS_SECRETS, TALOSCONFIG
from meshlab.provision.state.secret_store import Strongbox
from meshlab.provision.state.workspace import Workspace
from support.addresses import dialled, network
from support.clock import PATIENCE_S

PLACE = f"{dialled(network(9))}.7.0"


@pytest.fixture
def hung(cluster: Topology, tmp_path: Path) -> Iterator[Target]:
    """A target at which the kernel takes connections, and no program ever reads from one."""
    with ExitStack() as opened:

        def listening(host: str, port: int) -> int:
            server = opened.enter_context(socket.create_server((host, port), backlog=512))
            return int(server.getsockname()[1])

        for number in range(1, 60):
            for port in (50000, 6443, 2379):
                listening(PLACE.removesuffix("0") + str(number), port)
        url = f"http://127.0.0.1:{listening('127.0.0.1', 0)}"
        networks = {machine.address.rpartition(".")[0] for machine in cluster.machines}
        rules = tuple(DialRule(f"{one}.0/24", f"{PLACE}/24") for one in sorted(networks))
        target = Target.for_loopback(tmp_path, dial_rules=rules, aws_endpoint=url, omni_endpoint=url)
        (tmp_path / KEY_FILE).write_text(ServiceAccount.generate("meshlab").environment_value().reveal())
        Credentials("AKIANOBODYNOBODYNOBO", Secret("none", name="AWS secret key")).save(tmp_path)
        box = Strongbox.of(Workspace.of(target, cluster.name))
        box.put(TALOS_SECRETS, shared_bundle().to_yaml())
        box.put(TALOSCONFIG, Talosconfig.issue(shared_bundle(), cluster.name).to_yaml())
        box.put(KUBECONFIG, kubeconfig(pki.new_authority("ecdsa")))
        target.save(tmp_path / "target.json")
        yield target


@pytest.mark.long
def test_a_collection_from_a_cluster_that_hangs_ends_and_its_process_too(
    hung: Target, cluster: Topology, tmp_path: Path
) -> None:
    """Threads that are left behind must not keep the process: a person wants the prompt back."""
    command = [sys.executable, "-m", "meshlab", "incident", "collect", cluster.origin]
    told = [
        "-o",
        str(tmp_path / "bundle"),
        "--target",
        str(tmp_path / "target.json"),
        "--prometheus",
        hung.aws_endpoint,
    ]
    env = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path), "NO_PROXY": "127.0.0.1"}
    done = subprocess.run(
        [*command, *told], capture_output=True, text=True, timeout=PATIENCE_S, env=env, check=False
    )
    assert done.returncode == 3, done.stderr
    assert "nothing could be collected" in done.stderr
    pieces = json.loads((tmp_path / "bundle/manifest.json").read_text())["pieces"]
    assert {one["outcome"] for one in pieces} <= {"silent", "cut short"}
    assert {one["holder"] for one in pieces} >= {
        "master-1",
        "worker-3",
        "Kubernetes",
        "vault-0",
        "AWS",
        "Omni",
        "Prometheus",
    }
