"""Two operators hand an emulated cluster over, from an installed wheel: through a bucket, and with backups."""

from __future__ import annotations

import base64
import json
import shutil
import subprocess

import pytest

from meshlab.emulate import lifecycle
from meshlab.live.aws.credentials import KEY_FILE
from meshlab.live.target import Target
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault.keys import get_current_keys
from support.e2e_cluster import load_isolated_reference
from support.s3_server import PASSPHRASE, run_s3_server
from support.two_operators import Laptop, install_wheel

pytestmark = [pytest.mark.long, pytest.mark.embedded, pytest.mark.nightly, pytest.mark.timeout(2400)]


@pytest.fixture
def make_laptops(tmp_path):
    load_isolated_reference(tmp_path)
    spec = tmp_path / "moved.yaml"
    python = install_wheel(tmp_path / "venv")
    emulator = lifecycle.up(spec, state=tmp_path / "emulator")

    def make(**settings):
        target = json.loads((emulator.directory / "target.json").read_text()) | {"directory": ""} | settings
        laptops = [Laptop(tmp_path / name, python, spec, target) for name in ("alice", "bob")]
        for laptop in laptops:
            shutil.copy(emulator.directory / KEY_FILE, laptop.home)
        return laptops

    yield make
    lifecycle.down(tmp_path / "emulator")


@pytest.mark.browser
def test_second_operator_finishes_the_bring_up_of_a_lost_laptop(make_laptops, tmp_path):
    with run_s3_server() as server:
        alice, bob = make_laptops(state=server.get_state("prod"))
        with alice.open_panel() as panel:
            panel.approve_and_step()
            assert panel.press("Run all") == "talos/bootstrap"
            run = bob.run("status")["run"]
            assert run["state"] == "paused" and run["remote_runner"].startswith("alice@")
            assert bob.call("apply").returncode == 3
            with bob.open_panel(browser=panel.page.context.browser) as bobs_panel:
                assert run["remote_runner"] in bobs_panel.status()
                bobs_panel.node.screenshot(path=tmp_path / "second-operator.png")
            panel.button("Run all").click()
            panel.row("talos/bootstrap").locator(".waiting").wait_for(state="detached")
        shutil.rmtree(alice.home)

        assert bob.apply()["run"] == run["run"]
        steps = bob.apply("--reboot", "master-2")["steps"]
        assert [state for step, state in steps.items() if "unseal" in step].count("done") == 1
        approvers = [
            entry["approvals"][0]["by"].partition("@")[0] for entry in bob.run("journal show")["runs"]
        ]
        assert approvers == ["alice", "bob"]
        seal = ["meshlab", "emulate", "--name", tmp_path / "emulator", "seal", *bob.options]
        subprocess.run(seal, cwd=bob.home, env=bob.environment, check=True)

        content = b"".join(server.read_all_versions("prod/"))
    with open_context(Target.load(bob.home / "team.json"), "hybrid") as context:
        keys = get_current_keys(context.secret_store)
        secrets = [secret.reveal_bytes() for secret in (keys.root_token, *keys.unseal_keys)]
        secrets += [value[-60:] for value in context.secret_store.read_all().values()]
    assert not any(secret in content or base64.b64encode(secret) in content for secret in secrets)


def test_paused_copy_is_refused_after_its_backup_finished_the_bring_up(make_laptops, tmp_path):
    alice, bob = make_laptops()
    (tmp_path / "passphrase").write_text(PASSPHRASE)
    passphrase = ("--passphrase-file", tmp_path / "passphrase")

    def read_secrets():
        with open_context(Target.load(bob.home / "team.json"), "hybrid") as context:
            return context.connections.kubernetes.list("v1", "Secret")

    assert alice.run("apply", "--yes", "--until", "talos/bootstrap")["outdated_backup"]
    alice.run("backup", "-o", tmp_path / "first", *passphrase)
    alice.run("pause", "--stop")
    bob.run("restore", tmp_path / "first", *passphrase)
    assert bob.apply()["outdated_backup"]
    before = read_secrets()

    assert "bob@" in alice.run("status")["state_problem"]
    for refusal in (alice.call("plan"), alice.call("apply", "--yes")):
        assert refusal.returncode == 2 and "bob@" in refusal.stdout + refusal.stderr
    assert read_secrets() == before != []

    bob.run("backup", "-o", tmp_path / "second", *passphrase)
    assert bob.run("status")["outdated_backup"] is None
    alice.run("restore", tmp_path / "second", *passphrase)
    alice.apply()
    assert read_secrets() == before
