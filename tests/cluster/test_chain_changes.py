"""Change real geth replicas from an installed wheel, while a client in the cluster queries their Service."""

from __future__ import annotations

import json
import os
import re
import subprocess
import time
from datetime import datetime
from itertools import pairwise
from pathlib import Path

import pytest

from meshlab.live import yaml_text
from meshlab.provision.manifests import chains
from support import needs
from support.clock import until
from support.real_cluster.cluster import BUSYBOX
from support.real_cluster.private_chain import PrivateChain, build_lighthouse_image
from support.real_workloads import removing_workloads, write_spec
from support.two_operators import ROOT, install_wheel

OLD, NEW, BAD = (f"example/client-go:{tag}" for tag in ("old", "new", "bad"))
LIGHTHOUSE = "example/lighthouse:stub"
MAX_GAP_S = 5.0
"""Both the longest time without a current block, and the age up to which a block is current."""
REQUEST = json.dumps(
    {"jsonrpc": "2.0", "id": 1, "method": "eth_getBlockByNumber", "params": ["latest", False]}
)
CLIENT = f"""
trap 'exit 0' TERM
while true; do
  timeout 2 wget -qO- --header 'Content-Type: application/json' --post-data '{REQUEST}' \\
    http://ethereum.chains.svc.cluster.local.:8545 | grep -o '"timestamp":"[^"]*"'
  sleep 0.5
done
"""
"""One request at a time, each with a new DNS lookup and a new connection."""


class Operator:
    """Edits a spec in a project folder, and applies it with the installed command."""

    def __init__(self, cluster, chain, project):
        self.cluster, self.chain, self.project = cluster, chain, project
        self.workload = {"name": "ethereum", "role": "ethereum", "image": OLD, "consensus-image": LIGHTHOUSE}
        self.workload |= {"cores": 1, "memory": "2GiB", "storage": "1GiB", "storage-path": chain.storage_path}

    def edit(self, **changes):
        self.workload |= changes
        workload = self.workload | {"replicas": len(self.workload["machines"])}
        write_spec(self.cluster, self.project / "cluster.yaml", workloads=[workload])

    def run(self, command, *options):
        options = (
            options if "--resync" in options or command == "drift" else ("--only", "workloads", *options)
        )
        words = [
            "meshlab",
            command,
            "cluster.yaml",
            "--kubeconfig",
            self.cluster.kubeconfig,
            "--json",
            *options,
        ]
        return subprocess.run(
            words, cwd=self.project, capture_output=True, text=True, timeout=900, check=False
        )

    def plan(self, *options):
        result = self.run("plan", *options)
        assert result.returncode == 0, result.stderr
        return json.loads(result.stdout)

    def apply(self, *options, erases=(), succeeds=True):
        plan = self.plan(*options)
        assert plan["last_copies"] == list(erases)
        assert not [row for row in plan.get("interruptions", ()) if row["seconds"]]
        phrase = " ".join([plan["approve"], *(f"wipe {name}" for name in erases)])
        result = self.run("apply", *options, "--approve", phrase)
        assert (result.returncode == 0) == succeeds, result.stdout + result.stderr
        return result.stdout + result.stderr

    def list_pods(self):
        return {pod["spec"]["nodeName"]: pod for pod in self.cluster.get("pods", "--namespace=chains")}

    def list_images(self):
        return {node: pod["spec"]["containers"][0]["image"] for node, pod in self.list_pods().items()}

    def get_node_key(self, node):
        """Return a file that geth generates with its database; None if the volume is empty."""
        volume = self.chain.get_volume(node)
        return (volume / "geth/geth/nodekey").read_text() if any(volume.iterdir()) else None


@pytest.fixture
def operator(real_cluster, tmp_path, monkeypatch):
    geth = Path(needs.find_program("geth") or needs.skip("geth"))
    python = install_wheel(tmp_path / "venv")
    monkeypatch.delenv("PYTHONPATH", raising=False)
    monkeypatch.setenv("PATH", str(python.parent), prepend=os.pathsep)
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path / "state"))
    (project := tmp_path / "project").mkdir()
    subprocess.run(["meshlab", "init"], cwd=project, check=True)
    with PrivateChain(geth, real_cluster, tmp_path).run() as chain, removing_workloads(real_cluster):
        real_cluster.load_image(chain.build_image(), OLD, NEW)
        real_cluster.load_image(build_lighthouse_image(tmp_path), LIGHTHOUSE)
        yield Operator(real_cluster, chain, project)
    real_cluster.kubectl("delete", "--ignore-not-found", "pod/client")
    real_cluster.kubectl(
        "delete", "--ignore-not-found", *(f"pv/ethereum-{name}" for name in real_cluster.nodes)
    )


def start_client(cluster):
    overrides = json.dumps({"spec": {"nodeName": "cp-1"}})
    cluster.kubectl(
        "run",
        "client",
        f"--image={BUSYBOX}",
        f"--overrides={overrides}",
        "--command",
        "--",
        "sh",
        "-c",
        CLIENT,
    )
    until(lambda: list_current_replies(cluster), "the client's first block", pause_s=1)


def list_current_replies(cluster):
    """Return when the client got a block that was no older than `MAX_GAP_S`."""
    log = cluster.kubectl("logs", "client", "--timestamps", check=False)
    replies = [
        (datetime.fromisoformat(at).timestamp(), int(block_time, 16))
        for at, block_time in re.findall(r'^(\S+) "timestamp":"(\w+)"', log, re.MULTILINE)
    ]
    return [at for at, block_time in replies if at - block_time <= MAX_GAP_S]


def check_no_gap(cluster):
    now = time.time()
    times = list_current_replies(cluster)
    longest_s = max(later - earlier for earlier, later in pairwise([*times, max(now, times[-1])]))
    print(f"{len(times)} current blocks in {times[-1] - times[0]:.0f} s; longest gap {longest_s:.1f} s")
    assert longest_s < MAX_GAP_S


def upgrade_with_the_notebook(operator, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "tests/notebooks")
    import notebook_lab as lab
    from plan_panel import PlanPanel

    if not lab.find_chromium():
        needs.skip("Chromium")
    [notebook] = (operator.project / "notebooks").glob("05-*.ipynb")
    text = notebook.read_text()
    for default, parameter in {
        "KUBECONFIG = None": f"KUBECONFIG = '{operator.cluster.kubeconfig}'",
        'OPERATION = \\"reboot\\"': "OPERATION = 'chain-image'",
        "IMAGE = None": f"IMAGE = '{NEW}'; import meshlab; assert '{tmp_path}' in meshlab.__file__",
    }.items():
        assert default in text
        text = text.replace(default, parameter)
    notebook.write_text(text)
    server = lab.JupyterLabServer(
        notebook.parent, tmp_path / "jupyter", python=str(tmp_path / "venv/bin/python")
    )
    try:
        with lab.open_notebook(server, notebook.name) as tab:
            lab.run_all(tab)
            assert "Next step" in "".join(lab.get_tracebacks(tab))
            panel = PlanPanel(tab)
            panel.approve_and_step()
            panel.run_to("chains/head-ethereum")
            assert sorted(operator.list_images().values()) == [NEW, OLD]
            lab.take_screenshot(tab, ".meshlab-bringup-panel", tmp_path / "rollout.png")
            assert panel.press("Run all") == ""
    finally:
        server.stop()
    operator.edit(image=NEW)


def try_a_bad_image_and_roll_back(operator):
    operator.cluster.load_image(operator.chain.build_image("GETH_GCMODE=invalid"), BAD)
    operator.edit(image=BAD)
    output = operator.apply(succeeds=False)
    assert NEW in output and "meshlab destroy" not in output
    assert sorted(operator.list_images().values()) == [BAD, NEW]
    operator.edit(image=NEW)
    operator.apply()


def move_and_resync(operator):
    key = operator.get_node_key("w-1")
    operator.edit(machines=["cp-1", "w-1"])
    drift = json.loads(operator.run("drift").stdout)["drift"]
    assert "StatefulSet chains/ethereum-1" in [entry["title"] for entry in drift]
    operator.apply(erases=["chains/data-ethereum-1-0"])
    assert operator.get_node_key("w-2") is None and operator.get_node_key("w-1") == key
    operator.apply("--resync", "ethereum@w-1", erases=["chains/data-ethereum-0"])
    assert operator.get_node_key("w-1") not in (key, None)


@pytest.mark.parametrize(
    "is_full", [False, pytest.param(True, marks=pytest.mark.nightly)], ids=["short", "full"]
)
def test_the_service_always_has_a_current_block(operator, real_cluster, tmp_path, monkeypatch, is_full):
    operator.edit(machines=["w-1"])
    operator.apply()
    [first] = operator.list_pods().values()
    key = operator.get_node_key("w-1")
    start_client(real_cluster)

    operator.edit(machines=["w-1", "w-2"])
    operator.apply()
    assert operator.list_pods()["w-1"]["metadata"]["uid"] == first["metadata"]["uid"]
    real_cluster.wait_until_ready(2, "pods", "--namespace=chains")

    upgrade_with_the_notebook(operator, tmp_path, monkeypatch)
    assert operator.list_images() == {"w-1": NEW, "w-2": NEW} and operator.get_node_key("w-1") == key
    if is_full:
        try_a_bad_image_and_roll_back(operator)
        move_and_resync(operator)

    [remaining] = set(operator.workload["machines"]) - {"w-1"}
    operator.edit(machines=[remaining])
    operator.apply(erases=["chains/data-ethereum-0"])
    assert operator.list_images() == {remaining: NEW} and operator.get_node_key("w-1") is None
    assert real_cluster.get("poddisruptionbudgets", "--namespace=chains") == []
    assert set(operator.plan()["actions"].values()) == {"unchanged", "check"}
    check_no_gap(real_cluster)


def test_a_headless_service_of_an_earlier_release_stays_valid(real_cluster):
    service = chains.build_service("ethereum")
    with removing_workloads(real_cluster):
        for options in ((), ("--server-side",)):
            real_cluster.apply(chains.build_namespace())
            for manifest in (service | {"spec": service["spec"] | {"clusterIP": "None"}}, service):
                real_cluster.kubectl("apply", *options, "-f", "-", stdin=yaml_text.dump(manifest))
            assert (
                real_cluster.get("service/ethereum", "--namespace=chains")[0]["spec"]["clusterIP"] == "None"
            )
            real_cluster.kubectl("delete", "service/ethereum", "--namespace=chains")
