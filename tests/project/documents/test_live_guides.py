"""Run the guides' live commands on one emulated cluster. The tests depend on their order."""

from __future__ import annotations

import base64
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.emulate import lifecycle
from meshlab.emulate.network.ports import free_port
from meshlab.incident.catalogue.table import FAULTS
from meshlab.live.aws.credentials import AwsCredentials
from meshlab.live.target import Target
from meshlab.model.spec import dump, load
from meshlab.provision.doctor import first_bring_up
from meshlab.provision.state.workspace import Workspace
from support import needs
from support.clock import retry_timeouts, until
from support.doc_snippets import find_block, read_example, run, run_example, run_script
from support.e2e_cluster import load_isolated_reference, terminate_instance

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


def run_json(command, *options):
    return json.loads(run(command, *options, "--json"))


def succeeds(command):
    return subprocess.run(command, capture_output=True).returncode == 0


def read_nodes(field):
    run(["meshlab", "emulate", "kubeconfig", "-o", "kubeconfig"])
    nodes = json.loads(run(["kubectl", "--kubeconfig=kubeconfig", "get", "nodes", "-ojson"]))["items"]
    return {node["metadata"]["name"]: node["status"]["nodeInfo"][field] for node in nodes}


@pytest.fixture
def admin(monkeypatch):
    """Give kubectl, talosctl and Python the admin credentials, in a home folder of their own."""
    run(["meshlab", "credentials", "cluster.yaml", "--shares"])
    monkeypatch.setenv("HOME", str(Path.cwd()))
    for name in ("kube", "talos"):
        Path(f".{name}").mkdir(exist_ok=True)
        shutil.copy(f"credentials/{name}config", f".{name}/config")
        monkeypatch.setenv(f"{name.upper()}CONFIG", str(Path(f".{name}/config").absolute()))


@pytest.fixture
def vault_url(admin, monkeypatch):
    """Forward a port to Vault, and give bao and hvac its CA and root token."""
    secret = json.loads(run(["kubectl", "-n", "vault", "get", "secret/vault-tls", "-ojson"]))
    Path("vault-ca.crt").write_bytes(base64.b64decode(secret["data"]["ca.crt"]))
    keys = json.loads(Path("credentials/vault-shares.json").read_text())
    port = free_port()
    monkeypatch.setenv("VAULT_ADDR", f"https://127.0.0.1:{port}")
    monkeypatch.setenv("VAULT_CACERT", "vault-ca.crt")
    monkeypatch.setenv("VAULT_TOKEN", keys["root_token"])
    with subprocess.Popen(["kubectl", "-n", "vault", "port-forward", "vault-0", f"{port}:8200"]) as forward:
        try:
            until(lambda: succeeds(["bao", "status"]), "the forwarded port", pause_s=0.5)
            yield os.environ["VAULT_ADDR"]
        finally:
            forward.terminate()


def test_bring_up():
    run_example("meshlab doctor cluster.yaml")
    _, plan, until_vpc, one_step, _ = read_example("--until aws/vpc")
    assert "aws/vpc" in run(plan)
    assert [run_json(command)["outcome"] for command in (until_vpc, one_step)] == ["held"] * 2
    commands = {step.id: step.command for step in first_bring_up.STEPS}
    for step in ("apply", "credentials"):
        run(commands[step].split())
    assert set(read_nodes("bootID")) == MACHINES


def test_status_and_drift():
    status, drift = read_example("# differences from the spec")
    run(status)
    # Exit code 3 means that something could not be read. A difference, code 1, fails at once.
    result = retry_timeouts(
        lambda: subprocess.run(drift, capture_output=True, text=True), lambda result: result.returncode == 3
    )
    assert result.returncode == 0, result.stdout + result.stderr


def test_evidence():
    collect, watch, _ = read_example("meshlab incident collect")
    run(collect)
    run(watch, "--for", "5s")
    assert any(Path("bundle").iterdir()) and Path("night/samples.jsonl").stat().st_size


def test_triage(admin):
    _, without_talos, with_talos = read_example("--talosconfig talosconfig")
    shutil.copy("credentials/talosconfig", "talosconfig")
    assert "6/6 nodes" in run(without_talos)
    assert "6/6 Talos machines" in " ".join(run(with_talos).split())


def test_project_from_a_kubeconfig(admin):
    run_example("init prod --from-cluster")
    assert {machine.name for machine in load("prod/cluster.yaml").machines} == MACHINES


@pytest.mark.parametrize(("command", "expected"), [("services", "kubelet"), ("mounts", "/var")])
def test_talos_commands_that_triage_prints(admin, command, expected):
    check = f"talosctl -n {{address}} {command}"
    assert any(check in fault.check for fault in FAULTS.values())
    _, *arguments = check.format(address=load(SPEC).machine("worker-2").address).split()
    assert expected in run([needs.require_program("talosctl"), *arguments])


def test_own_clients(vault_url, monkeypatch):
    target = Target.load("prod.json")
    keys = AwsCredentials.load(target)
    Path("aws-config").write_text(
        f"[profile prod]\nendpoint_url = {target.aws_endpoint}\n"
        f"aws_access_key_id = {keys.access_key}\naws_secret_access_key = {keys.secret_key.reveal()}\n"
    )
    monkeypatch.setenv("AWS_CONFIG_FILE", "aws-config")
    example = find_block("python", "def production").text.replace("https://vault.example.com:8200", vault_url)
    script = f"{example}\nprint(production().status(timeout=60).to_frame().state.to_json())"
    states = json.loads(run([sys.executable, "-c", script]))
    assert {states[name] for name in (*MACHINES, "etcd", "vault")} == {"up"}


def test_import_of_a_running_cluster(admin, tmp_path, monkeypatch):
    replace(Target.load("prod.json"), directory=tmp_path / "state").save(tmp_path / "prod.json")
    monkeypatch.chdir(tmp_path)
    run_script("meshlab import --live")
    assert {machine.name for machine in load(SPEC).machines} == MACHINES


def test_adoption(admin):
    run(["kubectl", "-n", "vault", "delete", "poddisruptionbudget/vault"])
    run(["kubectl", "-n", "vault", "create", "pdb", "vault", "--selector=app=other", "--max-unavailable=1"])
    adopt, plan = read_example("prod.json --adopt")
    assert not succeeds(plan)
    run(adopt)
    assert succeeds(plan)


def test_approval_in_a_script(admin):
    """The plan makes the adopted budget match the spec."""
    run_script("phrase=$(")
    assert json.loads(Path("run.json").read_text())["outcome"] == "done"
    assert "app.kubernetes.io/name" in run(
        ["kubectl", "-n", "vault", "get", "pdb/vault", "-ojsonpath={.spec}"]
    )


def test_restricted_credentials(vault_url):
    run(["meshlab", "plan", "cluster.yaml", "--policy", "-o", "policies"])
    run_script("narrow.kubeconfig")
    kubectl = ["kubectl", "--kubeconfig=narrow.kubeconfig"]
    assert succeeds([*kubectl, "get", "nodes"]) and not succeeds([*kubectl, "get", "secrets", "-A"])
    files = {"kubeconfig": "narrow.kubeconfig", "vault_token_file": "narrow.token"}
    Path("narrow.json").write_text(json.dumps(json.loads(Path("prod.json").read_text()) | files))
    assert run_json(["meshlab", "drift", "cluster.yaml", "--target=narrow.json"])["drift"] == []


def test_prometheus_role(admin):
    run(["kubectl", "create", "namespace", "monitoring"])
    run_example("create role meshlab-prometheus")
    role = json.loads(run(["kubectl", "-n", "monitoring", "get", "role/meshlab-prometheus", "-ojson"]))
    assert role["rules"][0]["resources"] == ["services/proxy"]


def test_copy_of_a_scheduled_snapshot(admin):
    names = {
        "talosctl": needs.require_program("talosctl"),
        "10.20.1.11": load(SPEC).machine("master-1").address,
    }
    read_newest = [names.get(word, word) for word in read_example("vault-snapshots/newest")[0]]
    until(lambda: succeeds(read_newest), "the first scheduled snapshot", pause_s=2)
    run_script("vault-snapshots/newest", names | {"vault-20261226T060000Z.snap": run(read_newest).split()[1]})
    with tarfile.open("vault.snap") as archive:
        assert "state.bin" in archive.getnames()


def test_debugging_the_emulator():
    log = Path("state/embedded/supervisor.log")
    size = log.stat().st_size
    run_script("kill -USR1")
    until(lambda: b"task" in log.read_bytes()[size:].lower(), "the list of tasks")


def test_reboot(admin):
    before = read_nodes("bootID")
    run_script("meshlab/allow-disruption", {"3f9c21aa": before["worker-2"][:8]})
    [reboot] = read_example("--reboot worker-1")
    progress = subprocess.run(
        [*reboot, "--yes", "--verbose"], capture_output=True, text=True, check=True
    ).stderr
    assert "applications not checked: worker-2" in progress
    assert {name for name, _ in read_nodes("bootID").items() - before.items()} == {"worker-1", "worker-2"}


def test_retirement():
    run_example("--retire worker-4")
    SPEC.write_text(dump(load(SPEC).without("worker-4")))
    assert set(read_nodes("bootID")) == MACHINES - {"worker-4"}


def test_snapshots():
    [snapshot] = read_example("--snapshot etcd    # or vault")
    for system in ("etcd", "vault"):
        run([*snapshot[:-1], system])
    status, _, restore = read_example("# names the last snapshots")
    name = re.search(r"vault-\d{8}T\w+-\w+", run(status))[0]
    assert name in json.dumps(run_json(["meshlab", "plan", *restore[2:-1], name])["steps"])


@pytest.mark.parametrize(
    ("rotate", "export"),
    [read_example("prod.json --rotate-ca talos"), read_example("prod.json --rekey 3/5")],
    ids=["CA", "shares"],
)
def test_rotation_changes_the_credentials(rotate, export):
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
    show_survivors, recover, _ = read_example("# names the unreachable members")
    for name in ("master-2", "master-3"):
        terminate_instance(load(SPEC), Target.load("prod.json"), name)
    plan = ["meshlab", "plan", *recover[2:]]
    until(lambda: succeeds(plan), "the loss of quorum", pause_s=5)
    survivors = subprocess.run(show_survivors, capture_output=True, text=True)
    assert survivors.returncode == 2 and " ".join(recover[-4:]) in " ".join(survivors.stderr.split())
    preview = run_json(plan)
    phrase = " wipe ".join([preview["approve"], *preview["last_copies"]])
    assert run_json(recover, "--approve", phrase)["outcome"] == "done"


def test_vault_recovery():
    *_, replace_nodes = read_example("# names the unreachable members")
    stopped = subprocess.run([*replace_nodes, "--yes"], capture_output=True, text=True)
    assert stopped.returncode and "--recover vault" in stopped.stderr
    run_example("# finishes the replacement")
    assert set(read_nodes("bootID")) == MACHINES - {"worker-4"}


def test_destroy():
    [destroy] = read_example("meshlab destroy cluster.yaml --target prod.json")
    assert run_json(destroy)["outcome"] == "done"
