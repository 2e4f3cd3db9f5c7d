"""Run real geth and Vault from the export alone, with only the commands that it prints."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext

import pytest
from typer.testing import CliRunner

import meshlab
from meshlab.commands.cli import app
from meshlab.live import yaml_text
from meshlab.live.target import Target
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.systems.kubernetes.objects import list_manifests
from support.clock import until
from support.real_cluster import programs, service_client
from support.real_cluster.cluster import is_ready
from support.real_cluster.flux import run_flux
from support.real_cluster.private_chain import PrivateChain, build_geth_image, build_lighthouse_image
from support.real_workloads import apply, removing_workloads, write_spec, write_vault_spec
from support.releases import unpack_release
from support.two_operators import install_wheel

OLD, NEW, BAD = (f"example/client-go:{tag}" for tag in ("old", "new", "bad"))
LIGHTHOUSE = "example/lighthouse:test"
VOLUMES = "/var/mnt"
"""Where Talos mounts user volumes. An export can use no other folder."""
DISKS = [{"name": "sda", "size": "100GB", "system": True}, {"name": "sdb", "size": "100GB"}]
"""A volume on a data disk fills it, so the planner lets its capacity grow."""
ROUTINE = "Deploy the workloads"
CONTROLLERS = ["kubectl", pytest.param("flux", marks=pytest.mark.nightly)]


class Team:
    """Exports a spec, and follows the README."""

    def __init__(self, cluster, project, publish):
        self.cluster, self.project, self.publish = cluster, project, publish
        self.spec = project / "cluster.yaml"
        self.folder = project / "export"
        self.workload = {}

    def edit(self, **changes):
        self.workload |= changes
        workload = self.workload | {"replicas": len(self.workload["machines"])}
        spec = yaml_text.load(write_spec(self.cluster, self.spec, workloads=[workload]).read_text())
        for machine in spec["machines"]:
            machine["disks"] = DISKS
        self.spec.write_text(yaml_text.dump(spec))

    def export(self, *options):
        result = CliRunner().invoke(app, ["export", str(self.spec), "-o", str(self.folder), *options])
        assert result.exit_code == 0, (result.output, result.exception)

    def export_with(self, python, *options, source=""):
        """Export with another installation, and return the finished process."""
        command = [python, "-m", "meshlab", "export", self.spec, "-o", self.folder, *options]
        environment = os.environ | {"PYTHONPATH": str(source)}
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    def read_commands(self, heading):
        section = (self.folder / "README.md").read_text().split(f"## {heading}")[1].split("\n## ")[0]
        return re.findall(r"^    ([^#].*)", section, re.MULTILINE)

    def run(self, command, *, succeeds=True, **variables):
        environment = programs.ENVIRONMENT | {"KUBECONFIG": str(self.cluster.kubeconfig), "SETTLE_S": "2"}
        result = subprocess.run(
            ["sh", "-c", command],
            cwd=self.folder,
            env=environment | {"HOME": str(self.project)} | variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=300,
            check=False,
        )
        assert (result.returncode == 0) == succeeds, result.stdout + result.stderr
        return result.stdout if succeeds else result.stderr

    def commit(self):
        """Do the routine up to the restart, and return that command. No pod may have stopped by then."""
        prepare, kubectl_apply, restart = self.read_commands(ROUTINE)
        running = self.list_uids()
        self.run(prepare)
        if self.publish:
            self.publish(self.folder)
        else:
            self.run(kubectl_apply)
        assert running <= self.list_uids()
        return restart

    def change(self, *options, succeeds=True, **changes):
        self.edit(**changes)
        self.export(*options)
        return self.run(self.commit(), succeeds=succeeds)

    def list_pods(self):
        return self.cluster.get("pods", "--all-namespaces", "--selector=statefulset.kubernetes.io/pod-name")

    def list_uids(self):
        return {pod["metadata"]["uid"] for pod in self.list_pods() if is_ready(pod)}

    def list_images(self):
        return {
            pod["spec"].get("nodeName"): pod["spec"]["containers"][0]["image"] for pod in self.list_pods()
        }

    def list_drift(self):
        words = [
            "drift",
            str(self.spec),
            "--kubeconfig",
            str(self.cluster.kubeconfig),
            "--from-cluster",
            "--json",
        ]
        entries = json.loads(CliRunner().invoke(app, words).stdout)["drift"]
        print(*entries, sep="\n")
        return [entry["title"] for entry in entries if entry["step"].startswith("kubernetes/")]

    def wait_for_replicas(self):
        self.cluster.wait_until_ready(len(self.workload["machines"]), "pods", "--namespace=chains")


@pytest.fixture(params=CONTROLLERS)
def team(request, real_cluster, tmp_path, monkeypatch):
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path / "state"))
    controller = run_flux(real_cluster, tmp_path / "flux") if request.param == "flux" else nullcontext()
    with removing_workloads(real_cluster), controller as publish:
        yield Team(real_cluster, tmp_path, publish)
    real_cluster.kubectl("delete", "--ignore-not-found", "pod/client")
    real_cluster.kubectl("delete", "persistentvolumes", "--all")
    for node in real_cluster.nodes.values():
        node.run("sh", "-c", f"rm -rf {VOLUMES}/*")


@pytest.fixture
def chain(team, real_cluster, geth, tmp_path):
    real_cluster.load_image(build_geth_image(geth), OLD, NEW)
    real_cluster.load_image(build_lighthouse_image(tmp_path), LIGHTHOUSE)
    chain = PrivateChain(geth, real_cluster, tmp_path)
    chain.settings["storage-path"] = VOLUMES
    with chain.run():
        team.workload = {"name": "ethereum", "role": "ethereum", "image": OLD, "consensus-image": LIGHTHOUSE}
        team.workload |= {"cores": 1, "memory": "2GiB", "storage": "1GiB", **chain.settings}
        del team.workload["storage-path"]
        team.workload["replica-names"] = {"w-1": "ethereum-0", "w-2": "ethereum-1"}
        yield chain


def read_node_key(chain, node):
    """Return a file that geth generates with its database."""
    return (chain.get_volume(node) / "geth/geth/nodekey").read_text()


def read_first_balance(cluster, pod):
    """Return the balance of an unused account at block 1, from the pod's own geth. It is missing if that is pruned."""
    call = {"jsonrpc": "2.0", "id": 1, "method": "eth_getBalance", "params": ["0x" + "ab" * 20, "0x1"]}
    post = ["wget", "-qO-", "--header=Content-Type: application/json", f"--post-data={json.dumps(call)}"]
    answer = cluster.kubectl("exec", "--namespace=chains", pod, "--", *post, "http://127.0.0.1:8545")
    return json.loads(answer).get("result")


def check_no_outage(cluster, chain):
    service_client.wait_for_current_block(cluster, chain)
    service_client.check_no_outage(service_client.list_requests(cluster, chain))


def check_client_sees_an_outage(cluster, chain):
    """Show that `check_no_outage` can fail: stop every replica."""

    def has_outage():
        requests = service_client.list_requests(cluster, chain)
        return service_client.count_missed_in_a_row(requests) > service_client.MAX_MISSED_REQUESTS

    cluster.kubectl("delete", "--namespace=chains", "statefulsets", "--all")
    until(has_outage, "the client to see the outage", pause_s=1)


def test_an_upgrade_a_larger_volume_a_move_and_a_rollback_stop_no_service(team, chain, real_cluster, geth):
    team.edit(machines=["w-1", "w-2"], mode="archive")
    released = team.export_with(sys.executable, source=unpack_release("2e8c3655c", team.project / "0.7.0"))
    assert released.returncode == 0 and not (team.folder / ".meshlab-base").exists()
    team.run(team.commit())
    team.wait_for_replicas()
    service_client.start_client(real_cluster, chain)
    keys = {node: read_node_key(chain, node) for node in ("w-1", "w-2")}

    python = install_wheel(team.project / "venv")
    base = team.spec.copy(team.project / "base.yaml")
    team.edit(image=NEW)
    assert team.export_with(python, "--against", base).returncode == 0
    restart = team.commit()
    assert team.list_drift() == ["StatefulSet chains/ethereum-0", "StatefulSet chains/ethereum-1"]
    team.run(restart)
    assert team.list_images() == {"w-1": NEW, "w-2": NEW}

    uids, arguments = team.list_uids(), team.workload["args"]
    team.edit(args=arguments | {"--history.state": 1})
    refused = team.export_with(python)
    assert refused.returncode == 2 and "last copy" in refused.stderr
    team.run(team.commit())
    # An empty folder has no base, so the cluster's check stops that export.
    folder, team.folder = team.folder, team.project / "empty"
    team.export()
    assert "--against" in team.run("sh operate.sh prepare", succeeds=False)
    team.folder = folder
    assert team.list_uids() == uids
    assert {read_first_balance(real_cluster, pod) for pod in ("ethereum-0-0", "ethereum-1-0")} == {"0x0"}

    team.change(storage="2GiB", args=arguments)
    assert [volume["spec"]["capacity"] for volume in real_cluster.get("pv")] == [{"storage": "2Gi"}] * 2
    assert team.list_uids() == uids and team.list_drift() == []

    # The folder keeps the replica on w-2 from taking the name and the claim of the one on w-1.
    move = {"machines": ["w-2", "cp-1"], "replica-names": {"w-2": "ethereum-0"}}
    output = team.change("--approve", "wipe chains/data-ethereum-0-0", **move)
    assert uids <= team.list_uids()
    [retire] = re.findall(r"sh operate.sh retire \S+", output)
    team.run(retire)
    assert team.list_images() == {"w-2": NEW, "cp-1": NEW} and len(team.list_uids()) == 2

    real_cluster.load_image(build_geth_image(geth, "GETH_DB_ENGINE=invalid"), BAD)
    team.change(image=BAD, succeeds=False)
    assert sorted(team.list_images().values()) == [BAD, NEW]
    team.change(image=OLD)
    team.wait_for_replicas()
    assert team.list_images() == {"w-2": OLD, "cp-1": OLD}
    assert {node: read_node_key(chain, node) for node in keys} == keys
    check_no_outage(real_cluster, chain)
    if not team.publish:
        check_client_sees_an_outage(real_cluster, chain)


@pytest.mark.nightly
def test_an_export_takes_over_from_an_earlier_release_and_hands_over_to_apply(team, chain, real_cluster):
    team.edit(machines=["w-1", "w-2"])
    team.export()
    team.run("sh operate.sh prepare")
    base = team.spec.copy(team.project / "base.yaml")
    # Release 0.6 exported the manifests of the plan.
    plan = plan_bringup(meshlab.load(team.spec).topology, Target.live(), compare_live=False)
    (team.folder / "kubernetes.yaml").write_text(yaml_text.dump_all(list_manifests(plan.steps)))
    team.commit()
    team.wait_for_replicas()
    service_client.start_client(real_cluster, chain)

    team.edit(image=NEW, storage="2GiB")
    shutil.rmtree(team.folder / ".meshlab-base")
    for name in (".meshlab-export.json", "operate.sh"):
        (team.folder / name).unlink()
    team.export("--against", str(base))
    team.run(team.commit())
    assert team.list_images() == {"w-1": NEW, "w-2": NEW}

    if not team.publish:
        uids = team.list_uids()
        team.folder = team.project / "new"
        team.export()
        recreate, *_ = team.read_commands("If Kubernetes refuses")
        team.run(recreate.replace("NAMESPACE", "chains").replace("NAME", "ethereum-0 ethereum-1"))
        team.run(team.commit())
        assert team.list_uids() == uids

        team.edit(image=OLD)
        live = meshlab.load(team.spec).bind(kubernetes=real_cluster.kubeconfig)
        apply(live, adopt=True)
        apply(live)
        assert team.list_images() == {"w-1": OLD, "w-2": OLD}
    check_no_outage(real_cluster, chain)


@pytest.fixture
def control_plane_labels(real_cluster):
    """An export runs Vault on the control-plane nodes, and this cluster has only one."""
    real_cluster.kubectl("label", "nodes", "w-1", "w-2", "node-role.kubernetes.io/control-plane=")
    yield
    real_cluster.kubectl("label", "nodes", "w-1", "w-2", "node-role.kubernetes.io/control-plane-")


@pytest.mark.usefixtures("control_plane_labels")
@pytest.mark.parametrize("team", ["kubectl"], indirect=True)
@pytest.mark.parametrize("program", [pytest.param("vault", marks=pytest.mark.nightly), "bao"])
def test_vault_starts_and_restarts_with_a_quorum(team, real_cluster, program):
    def unseal(pod):
        until(lambda: '"initialized": true' in get_status(pod), f"{pod} to join", 120, pause_s=1)
        for share in keys["unseal_keys_hex"][:3]:
            team.run(f"sh operate.sh vault {pod} operator unseal {share}")

    def get_status(pod):
        return team.run(f"sh operate.sh vault {pod} status -format=json || true")

    spec = yaml_text.load(write_vault_spec(real_cluster, team.spec, program).read_text())
    [workload] = spec["workloads"]
    del workload["storage-path"]
    workload |= {"audit-storage": "1GiB", "snapshot-storage": "1GiB", "snapshot-every": "1h"}
    team.spec.write_text(yaml_text.dump(spec))
    for node in real_cluster.nodes.values():
        node.run(
            "mkdir", "-p", *(f"{VOLUMES}/{name}" for name in ("vault", "vault-audit", "vault-snapshots"))
        )
    team.export()
    team.commit()
    initialize, *_, configure = team.read_commands("Start Vault")
    until(lambda: "initialized" in get_status("vault-0"), "the first server", pause_s=1)
    keys = json.loads(team.run(f"{initialize} -format=json"))
    for pod in ("vault-0", "vault-1", "vault-2"):
        unseal(pod)
    real_cluster.wait_until_ready(3, "pods", "--namespace=vault")
    for _ in range(2):
        team.run(configure, VAULT_TOKEN=keys["root_token"])
    assert team.list_drift() == []

    first_uids = team.list_uids()
    workload |= {"memory": "600MiB"}
    team.spec.write_text(yaml_text.dump(spec))
    team.export()
    with ThreadPoolExecutor(1) as pool:
        restart = pool.submit(team.run, team.commit(), SETTLE_S="10")
        while not restart.done():
            pods = team.list_pods()
            assert sum(map(is_ready, pods)) >= 2
            for pod in pods:
                if pod["metadata"]["uid"] not in first_uids and not is_ready(pod):
                    unseal(pod["metadata"]["name"])
            time.sleep(1)
        restart.result()
    assert len(team.list_uids() - first_uids) == 3
    write = f"{configure} > /dev/null && echo written || true"
    until(lambda: team.run(write, VAULT_TOKEN=keys["root_token"]), "the next leader", 120, pause_s=1)
