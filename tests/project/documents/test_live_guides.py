"""Run the guides' live commands on one emulated cluster. The tests depend on their order."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from doc_snippets import find_block, run, split_commands

from meshlab.emulate import lifecycle
from meshlab.live.target import Target
from meshlab.model.spec import dump, load
from meshlab.provision.state.workspace import Workspace
from support.clock import until
from support.e2e_cluster import load_isolated_reference

pytestmark = [pytest.mark.embedded, pytest.mark.long, pytest.mark.nightly, pytest.mark.timeout(1200)]

SPEC = Path("cluster.yaml")
MACHINES = {"master-1", "master-2", "master-3", "worker-1", "worker-2", "worker-4"}


@pytest.fixture(scope="module", autouse=True)
def emulator(tmp_path_factory):
    """The reference cluster without chain nodes, one Talos release behind. `prod.json` is the emulator."""
    folder = tmp_path_factory.mktemp("guides")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("MESHLAB_STATE", str(folder / "state"))
        patch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
        text = dump(load_isolated_reference(folder).without("solana", "ethereum", "tron"))
        SPEC.write_text(text.replace("worker-3", "worker-4").replace("v1.13.9", "v1.13.8"))
        state = folder / "state" / "embedded"
        lifecycle.up(SPEC.absolute(), state=state).save("prod.json")
        yield
        lifecycle.down(state)


def read_example(words):
    return [command.words for command in split_commands(find_block("sh", words).text)]


def run_example(words):
    return [run(command) for command in read_example(words)]


def run_json(command, *options):
    return json.loads(run(command, *options, "--json"))


def succeeds(command):
    return subprocess.run(command, capture_output=True).returncode == 0


def read_nodes(field):
    run(["meshlab", "emulate", "kubeconfig", "-o", "kubeconfig"])
    nodes = json.loads(run(["kubectl", "--kubeconfig=kubeconfig", "get", "nodes", "-ojson"]))["items"]
    return {node["metadata"]["name"]: node["status"]["nodeInfo"][field] for node in nodes}


def test_bring_up():
    run_example("meshlab doctor cluster.yaml")
    _, plan, until_vpc, one_step, _ = read_example("--until aws/vpc")
    assert "aws/vpc" in run(plan)
    assert [run_json(command)["outcome"] for command in (until_vpc, one_step)] == ["held"] * 2
    run_example("# kubeconfig and talosconfig")
    assert set(read_nodes("bootID")) == MACHINES


def test_status_and_drift():
    status, drift = read_example("# differences from the spec")
    run(status)
    until(lambda: succeeds(drift), "a complete check that finds no drift", pause_s=5)


def test_evidence():
    collect, watch, _ = read_example("meshlab incident collect")
    run(collect)
    run(watch, "--for", "5s")
    assert any(Path("bundle").iterdir()) and Path("night/samples.jsonl").stat().st_size


def test_reboot():
    before = read_nodes("bootID")
    run_example("--reboot worker-1")
    assert {name for name, _ in read_nodes("bootID").items() - before.items()} == {"worker-1", "worker-2"}


def test_retirement():
    run_example("--retire worker-4")
    SPEC.write_text(dump(load(SPEC).without("worker-4")))
    assert set(read_nodes("bootID")) == MACHINES - {"worker-4"}


def test_snapshots():
    save, plan_restore = read_example("--snapshot etcd")
    run(save)
    progress = subprocess.run(
        [*save[:-1], "vault", "--yes"], capture_output=True, text=True, check=True
    ).stderr
    name = re.search(r"vault-\d{8}T\w+-\w+", progress)[0]
    assert name in json.dumps(run_json([*plan_restore[:-1], name])["steps"])


@pytest.mark.parametrize("example", ["--rotate-ca talos", "--rekey 3/5"])
def test_rotation_changes_the_credentials(example):
    rotate, export = read_example(example)

    def read_credentials():
        run(export)
        if "--shares" in export:
            return {path.read_text() for path in Path("credentials").glob("*vault*")}
        return re.findall(r"\bca: \S+", Path("credentials/talosconfig").read_text())

    before = read_credentials()
    run(rotate)
    assert read_credentials() != before


def test_backup_and_restore():
    backup, restore = read_example("meshlab restore cluster.yaml")
    Path("passphrase").write_text("a long passphrase for this test")
    run(backup, "--passphrase-file=passphrase")
    store = Workspace.ensure(Target.load("prod.json"), load(SPEC).name).secret_store
    store.rename("lost")
    run(restore, "--passphrase-file=passphrase")
    assert store.exists()


def test_upgrade():
    SPEC.write_text(SPEC.read_text().replace("v1.13.8", "v1.13.9"))
    run_example("--upgrade talos")
    assert set(read_nodes("osImage").values()) == {"Talos (v1.13.9)"}


def test_etcd_recovery():
    _, recover, _ = read_example("--lost master-2")
    for name in ("master-2", "master-3"):
        run(["meshlab", "emulate", "kill", name])
    plan = ["meshlab", "plan", *recover[2:]]
    until(lambda: succeeds(plan), "the loss of quorum", pause_s=5)
    preview = run_json(plan)
    phrase = " wipe ".join([preview["approve"], *preview["last_copies"]])
    assert run_json(recover, "--approve", phrase)["outcome"] == "done"


def test_destroy():
    [destroy] = read_example("meshlab destroy cluster.yaml --target prod.json")
    assert run_json(destroy)["outcome"] == "done"
