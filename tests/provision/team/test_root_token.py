"""After the procedures for a departing colleague and a lost laptop, Vault can be restored without its root token.

The servers are real. There is no Kubernetes, so the test restarts the servers, and the runner has no cluster Lease.
"""

from __future__ import annotations

import shutil
import threading
from dataclasses import replace
from pathlib import Path

import pytest

from fakes.fake_operations import make_fast_target
from meshlab.live.secret import Secret
from meshlab.live.target import TargetTimeouts
from meshlab.model.spec import dump, reference
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.request import PlanRequest
from meshlab.provision.run import runner
from meshlab.provision.run.attach import RunHandle, start_or_attach
from meshlab.provision.state.approval import approve, format_approval_phrase
from meshlab.provision.state.connections import Connections
from meshlab.provision.state.records import Outcome
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.results import SnapshotResult
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault import keys
from meshlab.provision.systems.vault.operations import connect_to_active
from meshlab.provision.systems.vault.tokens import is_accepted
from support.doc_snippets import read_example, run, run_script
from support.provision.vault_data import (
    PODS,
    perform_operation,
    read_administrator_policy,
    read_secret,
    use_administrator,
    write_secret,
)
from support.vault_servers import SERVERS, require_server_binary, start_vault_site, until

pytestmark = [pytest.mark.long, pytest.mark.nightly]
CLUSTER = reference()
TOKEN_FILE = Path("admin.token")


class Laptop:
    """Runs the manual's commands in the current folder."""

    def __init__(self, site, monkeypatch):
        self.site = site
        self.monkeypatch = monkeypatch
        self.program = str(require_server_binary(site.server))
        self.target = replace(make_fast_target(Path.cwd() / "state"), timeouts=TargetTimeouts.short())

    def use_token(self, token):
        self.monkeypatch.setenv("VAULT_TOKEN", token)
        self.monkeypatch.setenv("VAULT_ADDR", f"https://127.0.0.1:{self.site.ports[self.site.find_active()]}")

    def log_in(self):
        self.use_token("none")
        run_script("auth/userpass/login/alice", {"bao ": f"{self.program} "})
        self.use_token(TOKEN_FILE.read_text())

    def run(self, words, *options):
        if words[0] == "bao":
            return run([self.program, *words[1:]])
        if words[1] == "apply":
            return self.apply(PlanRequest(**{words[-2].removeprefix("--"): words[-1]}))
        self.target.save(words[words.index("--target") + 1])
        return run(words, *options)

    def apply(self, request):
        """Plan, and return the result of the last step."""
        return self.perform(request.plan(CLUSTER, self.target, "direct").steps)

    def perform(self, steps):
        with self.connect() as context:
            for step in steps:
                if step.operation == "vault.restart":
                    self.site.restart(PODS.index(*step.settings["pods"]))
                else:
                    result = perform_operation(context, step.operation, **step.settings)
        return result

    def connect(self):
        return open_context(self.target, CLUSTER.name)

    def accepts(self, token):
        with self.connect() as context:
            return is_accepted(context, PODS, Secret(token))


@pytest.fixture(params=SERVERS)
def laptop(request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("cluster.yaml").write_text(dump(CLUSTER))
    Path("admin.hcl").write_text(read_administrator_policy() + 'path "kv/data/*" { capabilities = ["read"] }')
    Path("login.txt").write_text("a password for tests")
    with start_vault_site(tmp_path, request.param) as site:
        monkeypatch.setenv("VAULT_CACERT", str(tmp_path / "ca.crt"))
        monkeypatch.setattr(Connections, "vault", staticmethod(site.connections.vault))
        monkeypatch.setattr(Connections, "kubernetes", site.connections.kubernetes)
        monkeypatch.setattr("meshlab.provision.planner.check_plan", lambda *_: None)
        monkeypatch.setattr("meshlab.provision.run.handover.catch_up", lambda *_: True)
        yield Laptop(site, monkeypatch)


def test_procedures_end_in_a_cluster_that_can_be_restored(laptop: Laptop):
    with laptop.connect() as context:
        initial = laptop.site.initialize(lambda reply: context.secret_store.put(keys.INIT_REPLY, reply))
        write_secret(context, "kept")
    root = initial.root_token.reveal()

    # Replace the root token.
    laptop.use_token(root)
    run_script("bao auth enable userpass", {"bao ": f"{laptop.program} "})
    laptop.log_in()
    revoke, snapshot = read_example("bao token revoke -self")
    laptop.use_token(root)
    laptop.run(revoke)
    with pytest.raises(CannotPlan, match="vault_token_file"):
        laptop.run(snapshot)
    laptop.target = replace(laptop.target, vault_token_file=str(TOKEN_FILE.absolute()))
    laptop.run(snapshot)

    # A colleague leaves. The other commands that replace keys do not concern Vault.
    laptop.log_in()
    laptop.run(["bao", "write", "auth/userpass/users/bob", "password=his", "token_policies=meshlab-admin"])
    colleague = laptop.run(["bao", "write", "-field=token", "auth/userpass/login/bob", "password=his"])
    [rekey] = [command for command in read_example("--new-key") if "--rekey" in command]
    laptop.run(rekey)
    run_script("auth/userpass/users/bob", {"bao ": f"{laptop.program} "})
    snapshot, backup = read_example("new-keys.backup")
    laptop.run(snapshot)
    laptop.run(backup, "--passphrase-file=login.txt")
    workspace = Workspace.locate(laptop.target, CLUSTER.name)
    shutil.copytree(workspace.directory / "copies", "elsewhere")

    # The laptop is lost.
    stolen = TOKEN_FILE.read_text()
    TOKEN_FILE.unlink()
    shutil.rmtree(workspace.directory)
    workspace.secret_store_key.unlink(missing_ok=True)
    restore = "meshlab restore cluster.yaml new-keys.backup --target team.json"
    laptop.run(restore.split(), "--passphrase-file=login.txt")
    shutil.copytree("elsewhere", workspace.directory / "copies")
    laptop.log_in()
    laptop.run(["bao", "token", "revoke", "-mode=path", "auth/userpass/login/alice"])
    laptop.log_in()
    until(lambda: not laptop.accepts(stolen))
    name = laptop.run(snapshot).name
    export, own_restore = read_example("exported.snap")
    laptop.run([name if word.startswith("vault-2026") else word for word in export])

    # Every volume is lost, and the token is newer than the snapshot.
    laptop.log_in()
    laptop.site.wipe()
    until(lambda: all(laptop.site.client(number).health().code == 501 for number in range(3)))
    request = PlanRequest(recover="vault", snapshot=Path(name))
    steps = request.plan(CLUSTER, laptop.target, "direct").steps
    with pytest.raises(keys.TokenRejected, match=r"admin\.token"):
        laptop.perform(steps)
    laptop.log_in()
    assert laptop.perform(steps[-2:]).passed

    # The running Vault is restored too, by meshlab and by its own tool.
    name = laptop.run(snapshot).name
    assert laptop.apply(replace(request, snapshot=Path(name))).passed
    assert not any(map(laptop.accepts, (root, colleague, stolen)))
    with laptop.connect() as context:
        assert read_secret(context) == "kept"
    laptop.log_in()
    laptop.run(own_restore)


class FakePods:
    """The calls with which a step restarts a Vault pod."""

    def __init__(self, site):
        self.site = site

    def list(self, *_):
        return []

    def find(self, api, kind, name, namespace):
        return {"metadata": {"uid": str(self.site.processes[PODS.index(name)].pid)}}

    def delete(self, api, kind, name, namespace):
        self.site.restart(PODS.index(name))


def run_with_runner(request, target):
    """Plan, approve and execute a request as `meshlab apply` does, but in this process. Return the results."""
    plan = request.plan(CLUSTER, target, "direct")
    workspace = Workspace.locate(target, CLUSTER.name)
    with workspace.open_journal() as journal:
        approval = approve(plan, format_approval_phrase(plan), journal)
    handle = start_or_attach(plan, CLUSTER, target, approval)
    assert runner.execute_run(workspace.run(plan.run), threading.Event()) is Outcome.DONE, handle.text
    with workspace.open_journal() as journal:
        return journal.read_results(plan.run)


def test_the_runner_restores_a_secret_with_only_an_administrators_token(laptop: Laptop, monkeypatch):
    monkeypatch.setattr(Connections, "kubernetes", FakePods(laptop.site))
    monkeypatch.setattr(RunHandle, "_ensure_runner", lambda _: None)
    monkeypatch.setattr(runner, "_select_lease_backends", lambda *_: [])
    policy = read_administrator_policy() + 'path "kv/data/*" { capabilities = ["read", "update"] }'
    with laptop.connect() as context:
        initial = laptop.site.initialize(lambda reply: context.secret_store.put(keys.INIT_REPLY, reply))
        write_secret(context, "in the snapshot")
        laptop.target = use_administrator(context, TOKEN_FILE.absolute(), policy).target
        with connect_to_active(context, PODS, initial.root_token) as client:
            client.revoke_self()
    name = (
        run_with_runner(PlanRequest(save="vault"), laptop.target)["vault/save"].read_as(SnapshotResult).name
    )

    def restore_and_read():
        results = run_with_runner(PlanRequest(recover="vault", snapshot=Path(name)), laptop.target)
        assert results["vault/known"].passed and not laptop.accepts(initial.root_token.reveal())
        with laptop.connect() as context:
            return read_secret(context)

    with laptop.connect() as context:
        write_secret(context, "written later")
    assert restore_and_read() == "in the snapshot"

    laptop.site.wipe()
    until(lambda: all(laptop.site.client(number).health().code == 501 for number in range(3)))
    assert restore_and_read() == "in the snapshot"
