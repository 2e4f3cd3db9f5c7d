"""The hardened design survives restarts, a lost node, and then the loss of two nodes and of the first laptop.

etcd, HashiCorp Vault and the S3 server are real. The commands come from the manual. The tests depend on their order.
"""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from contextlib import contextmanager, suppress
from dataclasses import dataclass

import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.control import SupervisorClient
from meshlab.live.aws.credentials import KEY_FILE
from meshlab.live.state_location import PASSPHRASE_VARIABLE
from meshlab.live.target import Target
from meshlab.model import LiveError, Topology
from meshlab.model.spec import load
from meshlab.provision.state.lease import is_lock_held
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault.operations import connect_to_active, fetch_health
from support import needs
from support.clock import until
from support.doc_snippets import read_example
from support.e2e_cluster import terminate_instance, write_isolated_hardened
from support.s3_server import S3Server, run_s3_server
from support.two_operators import Laptop, install_wheel

pytestmark = [pytest.mark.long, pytest.mark.embedded, pytest.mark.nightly, pytest.mark.timeout(2400)]

PODS = ["vault-0", "vault-1", "vault-2"]
DATA = {"canary": "written before the bad night"}
SECRET = "night/canary"
CONFIG_MAP = ("v1", "ConfigMap", "canary", "default")


@dataclass
class Night:
    spec: Topology
    emulator: Target
    server: S3Server
    alice: Laptop
    bob: Laptop


@pytest.fixture(scope="module")
def night(tmp_path_factory):
    folder = tmp_path_factory.mktemp("night")
    spec = write_isolated_hardened(folder / "cluster.yaml")
    with pytest.MonkeyPatch.context() as patch, run_s3_server() as server:
        patch.setenv("MESHLAB_VAULT", needs.require_program("vault"))
        python = install_wheel(folder / "venv")
        try:
            emulator = lifecycle.up(spec, state=folder / "emulator", mode="direct")
            target = json.loads((emulator.directory / "target.json").read_text())
            target |= {"directory": "", "state": server.get_state("prod")}
            laptops = [Laptop(folder / name, python, spec, target) for name in ("alice", "bob")]
            for laptop in laptops:
                shutil.copy(emulator.directory / KEY_FILE, laptop.home)
                shutil.copy(laptop.home / "team.json", laptop.home / "prod.json")
            yield Night(load(spec), emulator, server, *laptops)
        finally:
            lifecycle.down(folder / "emulator")


def run(laptop, words, exit_code=0):
    """Run a command of the manual, approve its plan, and return what it prints."""
    approval = ["--yes"] if words[1] == "apply" else []
    result = subprocess.run(
        [*words, *approval], cwd=laptop.home, env=laptop.environment, capture_output=True, text=True
    )
    output = result.stderr + result.stdout
    print("$", *words, f"\n{output}")
    assert result.returncode == exit_code
    return output


def load_target(laptop):
    return Target.load(laptop.home / "prod.json")


@contextmanager
def connect(laptop):
    with open_context(load_target(laptop), "hardened") as context, connect_to_active(context, PODS) as vault:
        yield context.connections.kubernetes, vault


def assert_data_is_there(laptop):
    with connect(laptop) as (kubernetes, vault):
        assert vault.find(SECRET) == DATA
        assert kubernetes.get(*CONFIG_MAP)["data"] == DATA


def test_bring_up(night):
    night.alice.apply()
    with connect(night.alice) as (kubernetes, vault):
        vault.write("sys/mounts/night", {"type": "kv"})
        vault.write(SECRET, DATA)
        metadata = {"name": "canary", "namespace": "default"}
        kubernetes.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": DATA})
    assert night.alice.run("status")["backups"]["failing"]


def test_backups(night):
    for system in ("etcd", "vault"):
        night.alice.apply("--snapshot", system)
    backups = night.alice.run("status")["backups"]
    assert backups["etcd"]["location"] == backups["vault"]["location"] == "bucket" and not backups["failing"]
    objects = night.server.read_all_versions("prod/hardened/snapshots/")
    assert len(objects) == 2 and DATA["canary"].encode() not in b"".join(objects)


@pytest.mark.parametrize("node", ["master-1", "master-2", "master-3"])
def test_vault_returns_by_itself_after_a_restart(night, node):
    target = load_target(night.alice)
    until(lambda: not is_lock_held(Workspace.locate(target, "hardened")), "the last runner to exit")

    def read_boot_id_if_healthy():
        with suppress(LiveError), open_context(target, "hardened") as context:
            boot_id = context.connections.kubernetes.get("v1", "Node", node)["status"]["nodeInfo"]["bootID"]
            with connect_to_active(context, PODS) as vault:
                has_spare_voter = vault.find("sys/storage/raft/autopilot/state").get("failure_tolerance") == 1
            if has_spare_voter and not any(fetch_health(context, pod).sealed for pod in PODS):
                return boot_id
        return None

    until(read_boot_id_if_healthy, "a healthy Vault", pause_s=2)
    before = read_boot_id_if_healthy()
    assert before
    SupervisorClient.load(night.emulator.directory).call("/fault", {"fault": "restart", "component": node})
    until(lambda: read_boot_id_if_healthy() not in (None, before), "three unsealed voters", pause_s=2)
    assert_data_is_there(night.alice)


def test_lost_node_is_replaced(night):
    terminate_instance(night.spec, load_target(night.alice), "master-1")
    [replace_node] = read_example("# launches and configures a replacement")
    run(night.alice, replace_node)
    assert_data_is_there(night.alice)


def test_two_disks_and_the_laptop_are_lost(night):
    """The data is deleted first, so that only the backups can bring it back."""
    with connect(night.alice) as (kubernetes, vault):
        kubernetes.delete(*CONFIG_MAP)
        vault.request_secret("DELETE", SECRET)
    for node in ("master-2", "master-3"):
        terminate_instance(night.spec, load_target(night.alice), node)
    shutil.rmtree(night.alice.home)
    diagnose, *_ = read_example("# names the unreachable members")
    assert "--lost master-2 --lost master-3" in run(night.bob, diagnose, exit_code=2)


def restore(laptop, system):
    """Restore the snapshot that `status` names."""
    status, *commands = read_example("# names the last snapshots")
    [command] = [words for words in commands if system in words]
    pattern = re.compile(rf"{system}-\d{{8}}T[\w-]+")
    name = pattern.search(run(laptop, status))[0]
    run(laptop, [pattern.sub(name, word) for word in command])


def test_second_operator_restores_etcd(night):
    restore(night.bob, "etcd")


def test_second_operator_replaces_the_nodes(night):
    *_, replace_nodes = read_example("# names the unreachable members")
    assert "--recover vault" in run(night.bob, replace_nodes, exit_code=3)


def test_second_operator_restores_vault(night):
    recover, finish = read_example("# finishes the replacement")
    run(night.bob, recover)
    run(night.bob, finish)
    restore(night.bob, "vault")


def test_cluster_is_whole(night):
    assert_data_is_there(night.bob)
    assert night.bob.run("drift")["drift"] == []
    until(lambda: night.bob.run("status")["components"]["mesh"]["state"] == "up", "a healthy mesh", pause_s=5)


def test_backups_alone_restore_the_whole_control_plane(night):
    bob = night.bob
    for system in ("etcd", "vault"):
        bob.apply("--snapshot", system)
    backups = bob.run("status")["backups"]
    for node in night.spec.control_plane:
        terminate_instance(night.spec, load_target(bob), node.name)
    bob.run("apply", "--yes", "--until", "talos/ready")
    bob.run("pause", "--stop")
    bob.apply("--recover", "etcd", "--snapshot", backups["etcd"]["name"])
    restore_vault = ("--recover", "vault", "--snapshot", backups["vault"]["name"])
    until(lambda: bob.call("plan", *restore_vault).returncode == 0, "Vault's empty pods", pause_s=5)
    bob.apply(*restore_vault)
    bob.apply()
    assert_data_is_there(bob)


def test_colleague_leaves(night):
    """Her kubeconfig, talosconfig and passphrase no longer work. The root token needs its own step."""
    bob = night.bob
    bob.run("credentials", "--shares", "-o", "hers")
    shutil.copytree(bob.home / "clusters", bob.home / "hers/clusters")
    shutil.copy(bob.home / "team.json", bob.home / "hers")
    her_target = Target.load(bob.home / "hers/team.json")
    her_passphrase = bob.environment[PASSPHRASE_VARIABLE]

    def list_working_credentials():
        working = set()
        with open_context(her_target, night.spec.name) as context:
            with suppress(LiveError):
                context.connections.kubernetes.list("v1", "Node")
                working.add("kubeconfig")
            with suppress(LiveError), context.connections.talos(night.spec.control_plane[0].address) as talos:
                talos.machine_configuration()
                working.add("talosconfig")
        return working

    assert list_working_credentials() == {"kubeconfig", "talosconfig"}
    bob.environment[PASSPHRASE_VARIABLE] = "a passphrase that she never had"
    for command in read_example("# invalidates their kubeconfig"):
        run(bob, command)
    assert list_working_credentials() == set()
    hers, ours = (
        json.loads((bob.home / name / "vault-shares.json").read_text()) for name in ("hers", "credentials")
    )
    assert hers != ours and hers["root_token"] == ours["root_token"]
    bob.environment[PASSPHRASE_VARIABLE] = her_passphrase
    assert bob.call("share", "--from", "hers").returncode == 2
