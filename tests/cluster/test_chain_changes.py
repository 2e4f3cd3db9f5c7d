"""Run real Ethereum clients on a private network from a spec alone, and change them while their Service is in use."""

from __future__ import annotations

import json
import os
import re
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from meshlab.live import yaml_text
from meshlab.provision.manifests import chains
from support import needs
from support.clock import until
from support.notebook_edits import bind_notebook, replace_code, require_installation
from support.real_cluster import service_client
from support.real_cluster.private_chain import (
    CHAIN_ID,
    PrivateChain,
    build_geth_image,
    build_lighthouse_image,
)
from support.real_workloads import removing_workloads, write_spec
from support.two_operators import ROOT, install_wheel

OLD, NEW, BAD = (f"example/client-go:{tag}" for tag in ("old", "new", "bad"))
LIGHTHOUSE = "example/lighthouse:test"
ADMIN_CONFIG = '[Node]\nHTTPModules = ["admin"]\nWSModules = []\nHTTPPort = 80\nIPCPath = ""\n'
"""If it took effect, geth would serve its admin API, and fail both probes."""
FROZEN_BLOCKS = 30
"""Enough for a resumed run to reach its guard, and too few for the readiness probe to fail."""
CATCH_UP_S = 5
"""The time that the frozen replica gets to import the blocks that it missed."""


class Operator:
    """Edits a spec in a project folder, and applies it with the installed command."""

    def __init__(self, cluster, chain, project):
        self.cluster, self.chain, self.project = cluster, chain, project
        self.workload = {"name": "ethereum", "role": "ethereum", "image": OLD, "consensus-image": LIGHTHOUSE}
        self.workload |= {"cores": 1, "memory": "2GiB", "storage": "1GiB", **chain.settings}
        self.canary = {}

    def edit(self, **changes):
        self.workload |= changes
        workload = self.workload | {"replicas": len(self.workload["machines"])}
        canary = [workload | {"name": "canary"} | self.canary] if self.canary else []
        write_spec(self.cluster, self.project / "cluster.yaml", workloads=[workload, *canary])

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
        assert result.returncode in (0, 1), result.stderr  # With 1, it shows the plan of a failed run.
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
        return {pod["spec"].get("nodeName"): pod for pod in self.cluster.get("pods", "--namespace=chains")}

    def list_images(self):
        return {node: pod["spec"]["containers"][0]["image"] for node, pod in self.list_pods().items()}

    def read_log(self, node, container="ethereum"):
        pod = self.list_pods()[node]["metadata"]["name"]
        return self.cluster.kubectl("logs", "--namespace=chains", pod, "--container", container)

    def get_url(self, port_name, scheme="http"):
        [service] = self.cluster.get("service/ethereum", "--namespace=chains")
        [port] = (port["port"] for port in service["spec"]["ports"] if port["name"] == port_name)
        return f"{scheme}://{service['spec']['clusterIP']}:{port}"

    def get_node_key(self, node):
        """Return a file that geth generates with its database; None if the volume is empty."""
        volume = self.chain.get_volume(node)
        return (volume / "geth/geth/nodekey").read_text() if any(volume.iterdir()) else None


@pytest.fixture(scope="module")
def installed_python(tmp_path_factory):
    return install_wheel(tmp_path_factory.mktemp("venv"))


@pytest.fixture
def project(real_cluster, geth, installed_python, tmp_path, monkeypatch):
    monkeypatch.delenv("PYTHONPATH", raising=False)
    monkeypatch.setenv("PATH", str(installed_python.parent), prepend=os.pathsep)
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path / "state"))
    (project := tmp_path / "project").mkdir()
    subprocess.run(["meshlab", "init"], cwd=project, check=True)
    real_cluster.load_image(build_geth_image(geth), OLD, NEW)
    with removing_workloads(real_cluster):
        yield project
    real_cluster.kubectl("delete", "--ignore-not-found", "pod/client")
    real_cluster.kubectl(
        "delete", "--ignore-not-found", *(f"pv/ethereum-{name}" for name in real_cluster.nodes)
    )


@pytest.fixture
def operator(real_cluster, geth, project, tmp_path):
    real_cluster.load_image(build_lighthouse_image(tmp_path), LIGHTHOUSE)
    with PrivateChain(geth, real_cluster, tmp_path).run() as chain:
        yield Operator(real_cluster, chain, project)


def call_service(operator, geth, url, *requests):
    """Return the replies to JSON-RPC requests from another node, with geth's console as the client."""
    batch = [{"id": 1, "method": method, "params": parameters} for method, *parameters in requests]
    replies = f"{json.dumps(batch)}.map(function (request) {{ return web3.currentProvider.send(request) }})"
    script = f"console.log(JSON.stringify({replies}))"
    output = operator.cluster.nodes["cp-1"].run(geth, "attach", "--datadir=/var/tmp", "--exec", script, url)
    return json.loads(output.splitlines()[0])


def check_ordinary_apis(operator, geth):
    first_block = ("eth_getBlockByNumber", "0x1", False)
    for url in (operator.get_url("rpc"), operator.get_url("websocket", "ws")):
        requests = (["eth_chainId"], first_block, ["net_peerCount"], ["rpc_modules"], ["admin_nodeInfo"])
        chain_id, block, peers, modules, admin = call_service(operator, geth, url, *requests)
        assert int(chain_id["result"], 16) == CHAIN_ID and int(peers["result"], 16) >= 1
        assert block["result"]["hash"] == operator.chain.call(*first_block)["hash"]
        assert set(modules["result"]) == {"eth", "net", "web3", "rpc"} and admin["error"]["code"] == -32601


def fetch_beacon_api(operator, path):
    return operator.cluster.nodes["cp-1"].run("busybox", "wget", "-qO-", operator.get_url("beacon") + path)


def check_replica_runs_unprivileged(operator, node):
    data = operator.chain.get_volume(node) / "geth"
    assert (data / "geth/nodekey").stat().st_uid == 0 != (data / "geth.ipc").stat().st_uid
    assert f"@{operator.cluster.nodes[node].address}:30303" in operator.read_log(node)


def check_geth_resumed(operator, node):
    log = operator.read_log(node)
    assert re.search(r"Loaded most recent local block +number=[1-9]", log) and "Unclean shutdown" not in log


def check_no_outage(cluster, chain, frozen):
    """While a replica is `frozen` but Ready, it gives about half of the replies. The other must give the rest."""
    frozen_at, thawed_at = frozen
    service_client.wait_for_current_block(cluster, chain)
    requests = service_client.list_requests(cluster, chain)
    late = [request for request in requests if thawed_at - FROZEN_BLOCKS / 2 < request.ended_at < thawed_at]
    assert any(request.is_current for request in late)

    def is_from_frozen_replica(request):
        is_stale = request.lag_blocks is not None and not request.is_current
        return is_stale and frozen_at < request.ended_at < thawed_at + CATCH_UP_S

    service_client.check_no_outage([request for request in requests if not is_from_frozen_replica(request)])


def upgrade_with_the_notebook(operator, python, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "tests/notebooks")
    import notebook_lab as lab
    from plan_panel import PlanPanel

    if not lab.find_chromium():
        needs.skip("Chromium")
    notebook = operator.project / "notebooks/07-change-it.ipynb"
    bind_notebook(notebook, kubeconfig=operator.cluster.kubeconfig)
    replace_code(notebook, {"UPGRADES = {": f"UPGRADES = {{{OLD!r}: {NEW!r}, "})
    # As the notebook says, a real cluster gets no drill.
    replace_code(notebook, {"drill = live.drill(": "# ", "drill.require_no_fault()": ""})
    require_installation(notebook, python.parents[1])
    server = lab.JupyterLabServer(notebook.parent, tmp_path / "jupyter", python=str(python))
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


def try_a_bad_image_and_roll_back(operator, geth):
    operator.cluster.load_image(build_geth_image(geth, "GETH_GCMODE=invalid"), BAD)
    operator.edit(image=BAD)
    output = operator.apply(succeeds=False)
    assert NEW in output and "meshlab destroy" not in output
    assert sorted(operator.list_images().values()) == [BAD, NEW]
    operator.edit(image=NEW)
    operator.apply()


def change_the_canary_while_the_other_replica_is_frozen(operator, machine):
    """Split the replicas into two workloads of one Service. Return when the freeze began and ended."""

    def get_uid():
        return operator.list_pods().get(machine, {}).get("metadata", {}).get("uid")

    def is_ready(node):
        pod = operator.list_pods()[node]
        conditions = {item["type"]: item["status"] for item in pod["status"]["conditions"]}
        return conditions["Ready"] == "True" and "deletionTimestamp" not in pod["metadata"]

    operator.canary = {"machines": [machine], "image": OLD}
    operator.edit(machines=["w-1"])
    uid, plan = get_uid(), operator.plan()
    assert not [row for row in plan["interruptions"] if row["seconds"]]
    # The run pauses after it has seen the other replica follow, so only the guard of the restart can notice.
    operator.run("apply", "--approve", plan["approve"], "--until", "chains/head-ethereum")
    assert get_uid() == uid
    with ThreadPoolExecutor(1) as pool:
        with operator.chain.cut_off("w-1"):
            frozen_at = time.time()
            run = pool.submit(operator.run, "apply", "--approve", plan["approve"])
            height = len(operator.chain.blocks)
            until(lambda: len(operator.chain.blocks) > height + FROZEN_BLOCKS, "further blocks", pause_s=1)
            assert is_ready("w-1") and is_ready(machine) and get_uid() == uid and not run.done()
        thawed_at = time.time()
        result = run.result()
    assert result.returncode == 0, result.stdout + result.stderr
    assert operator.list_images() == {"w-1": NEW, machine: OLD}
    [service] = operator.cluster.get("endpointslices", "--namespace=chains")
    assert {endpoint["nodeName"] for endpoint in service["endpoints"]} == {"w-1", machine}
    return frozen_at, thawed_at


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
def test_the_service_always_has_a_current_block(
    operator, real_cluster, geth, installed_python, tmp_path, monkeypatch, is_full
):
    operator.chain.fill_volume_as_root("w-1")
    key = operator.get_node_key("w-1")
    (operator.project / "geth.toml").write_text(ADMIN_CONFIG)
    operator.edit(
        machines=["w-1"],
        files=[*operator.workload["files"], "geth.toml"],
        args=operator.workload["args"] | {"--config": "/config/geth.toml"},
    )
    operator.apply()
    [first] = operator.list_pods().values()
    service_client.start_client(real_cluster, operator.chain)
    check_replica_runs_unprivileged(operator, "w-1")
    check_ordinary_apis(operator, geth)
    assert fetch_beacon_api(operator, "/eth/v1/node/version") == "stub\n"

    operator.edit(machines=["w-1", "w-2"])
    operator.apply()
    assert operator.list_pods()["w-1"]["metadata"]["uid"] == first["metadata"]["uid"]
    real_cluster.wait_until_ready(2, "pods", "--namespace=chains")

    upgrade_with_the_notebook(operator, installed_python, tmp_path, monkeypatch)
    assert operator.list_images() == {"w-1": NEW, "w-2": NEW} and operator.get_node_key("w-1") == key
    check_geth_resumed(operator, "w-1")
    if is_full:
        try_a_bad_image_and_roll_back(operator, geth)
        move_and_resync(operator)

    [remaining] = set(operator.workload["machines"]) - {"w-1"}
    frozen = change_the_canary_while_the_other_replica_is_frozen(operator, remaining)
    operator.canary = {}
    operator.edit(name="canary", machines=[remaining], image=OLD)
    operator.apply(erases=["chains/data-ethereum-0"])
    assert operator.list_images() == {remaining: OLD} and operator.get_node_key("w-1") is None
    assert real_cluster.get("poddisruptionbudgets", "--namespace=chains") == []
    assert set(operator.plan()["actions"].values()) == {"unchanged", "check"}
    check_no_outage(real_cluster, operator.chain, frozen)


def upgrade_the_survivor(operator, absent):
    def is_down():
        [node] = operator.cluster.get(f"node/{absent}")
        return {item["type"]: item["status"] for item in node["status"]["conditions"]}["Ready"] == "Unknown"

    until(is_down, "the Node's loss", pause_s=1)
    operator.edit(image=NEW)
    plan = operator.plan()
    assert [row["application"] for row in plan["interruptions"] if row["seconds"]] == ["ethereum"]
    assert not plan["last_copies"]
    result = operator.run("apply", "--approve", plan["approve"])
    assert result.returncode == 0, result.stdout + result.stderr


@contextmanager
def rejecting_image(cluster, image):
    """Let an admission policy reject pods with this image. It accepts their StatefulSet."""
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
    expression = f"object.spec.containers.all(container, container.image != '{image}')"
    specs = {
        "ValidatingAdmissionPolicy": {
            "matchConstraints": {"resourceRules": [rule]},
            "validations": [{"expression": expression}],
        },
        "ValidatingAdmissionPolicyBinding": {"policyName": "images", "validationActions": ["Deny"]},
    }
    common = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": "images"}}
    probe = ("run", "probe", f"--image={image}", "--dry-run=server", "--output=name")
    cluster.apply(*(common | {"kind": kind, "spec": spec} for kind, spec in specs.items()))
    try:
        until(lambda: "pod/probe" not in cluster.kubectl(*probe, check=False), "the policy", pause_s=0.5)
        yield
    finally:
        cluster.kubectl("delete", *(f"{kind}/images" for kind in specs))


def test_neither_a_dead_node_nor_an_admission_policy_costs_data(operator, real_cluster):
    operator.edit(machines=["w-1", "w-2"])
    operator.apply()
    real_cluster.wait_until_ready(2, "pods", "--namespace=chains")
    keys = {node: operator.get_node_key(node) for node in ("w-1", "w-2")}

    with real_cluster.partition("cp-1", "w-2"), operator.chain.cut_off("w-2"):
        upgrade_the_survivor(operator, "w-2")
        assert operator.list_images() == {"w-1": NEW, "w-2": OLD}
    until(lambda: operator.list_images().get("w-2") == NEW, "the returned replica's new pod", pause_s=1)
    real_cluster.wait_until_ready(2, "pods", "--namespace=chains")
    check_geth_resumed(operator, "w-2")
    assert set(operator.plan()["actions"].values()) == {"unchanged", "check"}

    uids = {pod["metadata"]["uid"] for pod in operator.list_pods().values()}
    resync, volume = ("--resync", "ethereum@w-1"), "chains/data-ethereum-0-0"
    with rejecting_image(real_cluster, OLD):
        operator.edit(image=OLD)
        assert "ValidatingAdmissionPolicy" in operator.apply(*resync, erases=[volume], succeeds=False)
        assert {pod["metadata"]["uid"] for pod in operator.list_pods().values()} == uids
        assert {node: operator.get_node_key(node) for node in keys} == keys
        # The error advises correcting the spec, and repeating the command.
        operator.edit(image=NEW)
        operator.apply(*resync, erases=[volume])
    assert operator.get_node_key("w-1") not in (keys["w-1"], None)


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
