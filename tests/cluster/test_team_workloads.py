"""Two operators deploy and run Vault on real kubelets, with their state in a real S3 server."""

from __future__ import annotations

import shutil

import pytest

from support.real_workloads import removing_workloads, write_vault_spec
from support.s3_server import run_s3_server
from support.two_operators import Laptop, install_wheel

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(2400)]
WORKLOADS = ("--only", "workloads")


def test_second_operator_finishes_the_deployment_of_a_lost_laptop(real_cluster, tmp_path):
    python = install_wheel(tmp_path / "venv")
    spec = write_vault_spec(real_cluster, tmp_path / "cluster.yaml", "bao")
    kubeconfig = str(real_cluster.kubeconfig)
    with run_s3_server() as server, removing_workloads(real_cluster):
        target = {"name": "team", "state": server.get_state("prod"), "patience": {"poll": 1}}
        alice, bob = (
            Laptop(tmp_path / name, python, spec, target, "--kubeconfig", kubeconfig)
            for name in ("alice", "bob")
        )
        with alice.open_panel(kubeconfig) as panel:
            panel.approve_and_step()
            assert panel.press("Run all") == "vault/init"
            panel.press("Next step")
            run = bob.run("status")["run"]
            assert run["remote_runner"].startswith("alice@")
        shutil.rmtree(alice.home)
        assert bob.apply(*WORKLOADS)["run"] == run["run"]

        real_cluster.kubectl("delete", "--namespace=vault", "pod/vault-0")
        assert bob.apply(*WORKLOADS)["steps"]["vault/unseal-vault-0"] == "done"
        assert bob.run("status")["components"]["vault"]["state"] == "up"

        bob.apply("--snapshot", "vault")
        (snapshot,) = bob.home.glob("clusters/trial/copies/*")
        bob.apply("--recover", "vault", "--snapshot", snapshot.name)
