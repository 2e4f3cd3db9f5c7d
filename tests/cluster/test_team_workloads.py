"""Two operators deploy and run Vault on real kubelets, with their state in a real S3 server."""

from __future__ import annotations

import shutil
from contextlib import suppress

import pytest

from support.clock import until
from support.real_workloads import removing_workloads, write_vault_spec
from support.s3_server import run_s3_server
from support.two_operators import Laptop, install_wheel

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(2400)]
WORKLOADS = ("--only", "workloads")


def reboot_control_plane(cluster):
    """Cut the node's power, and return the name of its Vault pod once that runs again."""
    selector = ("--namespace=vault", "pods", "--field-selector=spec.nodeName=cp-1")
    (pod,) = cluster.get(*selector)

    def has_restarted():
        with suppress(Exception):  # The API server is starting too.
            containers = cluster.get(*selector)[0]["status"]["containerStatuses"]
            return all(each["restartCount"] and "running" in each["state"] for each in containers)

    cluster.nodes["cp-1"].stop()
    cluster.nodes["cp-1"].start()
    until(has_restarted, "the restart of the Vault pod", pause_s=2)
    return pod["metadata"]["name"]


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

        pod = reboot_control_plane(real_cluster)
        assert bob.apply(*WORKLOADS)["steps"][f"vault/unseal-{pod}"] == "done"
        assert bob.run("status")["components"]["vault"]["state"] == "up"

        bob.apply("--snapshot", "vault")
        (snapshot,) = bob.home.glob("clusters/trial/copies/*")
        bob.apply("--recover", "vault", "--snapshot", snapshot.name)
