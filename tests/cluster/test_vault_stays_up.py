"""HashiCorp Vault and OpenBao under real kubelets: a rollout, an application, a network fault and a lost node."""

from __future__ import annotations

import os
import re
import subprocess
import time
from datetime import datetime
from types import SimpleNamespace

import pytest

import meshlab
from meshlab.emulate.processes import binaries
from meshlab.provision.manifests import vault as manifests
from meshlab.provision.systems.session import open_context
from meshlab.provision.systems.vault import keys
from support.clock import until
from support.doc_snippets import find_block, read_example, run_script
from support.real_cluster import programs
from support.real_cluster.cluster import is_ready
from support.real_workloads import IMAGES, apply, call_active, removing_workloads, write_vault_spec

RELEASED_PROBE = "standbyok=true&perfstandbyok=true&sealedcode=204&uninitcode=204"
"""The liveness probe of 0.2.0."""
SECRET = {"password": "written first"}
PODS = ("pods", "--namespace=vault")
OUTAGE_S = 70


def get_pods(cluster):
    return {pod["metadata"]["name"]: pod for pod in cluster.get(*PODS)}


def get_containers(cluster):
    return {name: pod["status"]["containerStatuses"][0] for name, pod in get_pods(cluster).items()}


def get_container_ids(cluster):
    return {name: container["containerID"] for name, container in get_containers(cluster).items()}


def count_unsealed(cluster):
    labels = [
        pod["metadata"]["labels"] for pod in cluster.get(*PODS) if "deletionTimestamp" not in pod["metadata"]
    ]
    return sum("false" in (pod.get("vault-sealed"), pod.get("openbao-sealed")) for pod in labels)


def get_active_label(vault):
    return "vault-active=true" if vault.program == "vault" else "openbao-active=true"


def get_liveness_probe(pod):
    return pod["spec"]["containers"][0]["livenessProbe"]


def assert_quorum_and_secret(live, without=""):
    call_active(live, lambda client: client.write("kv/data/later", {"data": {"needs": "quorum"}}), without)
    assert call_active(live, lambda client: client.read("kv/data/first"), without)["data"] == SECRET


def update_pods(cluster, live):
    """Apply the current pod template, and return how many servers were unsealed at each moment."""
    plan = live.plan(only="workloads")
    run = plan.apply(plan.approval, wait=False)
    unsealed_counts = []
    while run.state == "running":  # each step has its own deadline
        unsealed_counts.append(count_unsealed(cluster))
        time.sleep(2)
    assert run.wait().state == "done"
    return unsealed_counts


@pytest.fixture(scope="class")
def vault(request, real_cluster, tmp_path_factory):
    """A Vault with a secret. If the class asks for it, its pods are updated from the template of 0.2.0."""
    folder = tmp_path_factory.mktemp(request.cls.program)
    spec = write_vault_spec(real_cluster, folder / "cluster.yaml", request.cls.program)
    live = meshlab.load(spec).bind(kubernetes=real_cluster.kubeconfig, state_dir=folder / "state")
    with removing_workloads(real_cluster):
        with pytest.MonkeyPatch.context() as patch:
            if request.cls.is_updated:
                patch.setattr(manifests, "LIVENESS_QUERY", RELEASED_PROBE)
                patch.setattr(manifests, "_build_pod_metadata", lambda _: {"labels": manifests.LABELS})
            apply(live)
        call_active(live, lambda client: client.write("kv/data/first", {"data": SECRET}))
        real_cluster.wait_until_ready(3, *PODS)
        unsealed_counts = update_pods(real_cluster, live) if request.cls.is_updated else []
        yield SimpleNamespace(live=live, program=request.cls.program, unsealed_counts=unsealed_counts)


class StaysUp:
    """These tests mostly wait. With one subclass per program, each runs on a worker of its own."""

    def test_the_manuals_application_reads_its_secret(self, real_cluster, vault, tmp_path, monkeypatch):
        monkeypatch.chdir(tmp_path)
        client = binaries.find("bao") if vault.program == "bao" else programs.find("vault")
        for name, program in (("bao", client), ("kubectl", programs.find("kubectl"))):
            (tmp_path / name).symlink_to(program)
        with open_context(vault.live.binding.target, vault.live.name) as context:
            monkeypatch.setenv("VAULT_TOKEN", keys.get_current_keys(context.secret_store).root_token.reveal())
        monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
        monkeypatch.setenv("KUBECONFIG", str(real_cluster.kubeconfig))
        monkeypatch.setenv("VAULT_CACERT", "ca.crt")
        (tmp_path / "password.txt").write_text("from the manual")
        pod = re.sub(r"openbao/openbao:\S+", IMAGES[vault.program], find_block("yaml", "read-secret").text)
        (tmp_path / "shop.yaml").write_text(pod.replace("bao ", f"{vault.program} "))

        # The Service has no endpoint for a moment after the rollout.
        until(lambda: real_cluster.get(*PODS, f"--selector={get_active_label(vault)}"), "a leader", pause_s=1)
        [forward] = read_example("port-forward service/vault-active")
        with subprocess.Popen([*forward[:-1], ":8200"], stdout=subprocess.PIPE, text=True) as forwarder:
            try:
                port = re.search(r":(\d+)", forwarder.stdout.readline())[1]
                monkeypatch.setenv("VAULT_ADDR", f"https://localhost:{port}")
                run_script("kv put kv/shop/database")
                assert run_script("--filename shop.yaml").endswith("\nfrom the manual")
            finally:
                forwarder.terminate()
                real_cluster.kubectl("delete", "--ignore-not-found", "namespace", "shop")

    def test_no_server_is_killed_while_the_cluster_port_is_cut(self, real_cluster, vault):
        real_cluster.wait_until_ready(3, *PODS)
        before = get_container_ids(real_cluster)
        # The outage must last until the kubelet could have killed a standby. One of the two oldest servers is one.
        starts = sorted(
            item["state"]["running"]["startedAt"] for item in get_containers(real_cluster).values()
        )
        probe = get_liveness_probe(real_cluster.get(*PODS)[0])
        kill_delay_s = probe["initialDelaySeconds"] + (probe["failureThreshold"] + 1) * probe["periodSeconds"]
        with real_cluster.drop_port(manifests.CLUSTER_PORT):
            end = max(time.time() + OUTAGE_S, datetime.fromisoformat(starts[1]).timestamp() + kill_delay_s)
            active = f"--selector={get_active_label(vault)}"
            until(lambda: not real_cluster.get(*PODS, active), "the loss of the leader", pause_s=2)
            time.sleep(max(0, end - time.time()))
            assert get_container_ids(real_cluster) == before
        assert_quorum_and_secret(vault.live)
        real_cluster.wait_until_ready(3, *PODS)
        assert get_container_ids(real_cluster) == before

    def test_the_others_take_over_when_the_active_node_is_lost(self, real_cluster, vault):
        nodes = {name: pod["spec"]["nodeName"] for name, pod in get_pods(real_cluster).items()}
        leaders = []

        def leave_control_plane(client):
            """Vault is reached through the only API server, so that node must stay."""
            if nodes[client.name] == "cp-1":
                client.step_down()
            else:
                leaders.append(client.name)
            return leaders

        until(lambda: call_active(vault.live, leave_control_plane), "a leader on a worker", pause_s=5)
        active = leaders[-1]
        before = get_container_ids(real_cluster)
        with real_cluster.stop_node(nodes[active]):
            assert_quorum_and_secret(vault.live, without=active)

        def has_restarted():
            container = get_containers(real_cluster)[active]
            return "running" in container["state"] and container["containerID"] != before[active]

        until(has_restarted, "the restart of the lost server", pause_s=1)
        assert not is_ready(get_pods(real_cluster)[active])
        apply(vault.live)
        real_cluster.wait_until_ready(3, *PODS)
        assert [name for name, id in get_container_ids(real_cluster).items() if id != before[name]] == [
            active
        ]


class TestHashiCorpVault(StaysUp):
    program = "vault"
    is_updated = True

    def test_pods_get_the_new_probe_one_at_a_time(self, real_cluster, vault):
        assert min(vault.unsealed_counts) == 2
        paths = [get_liveness_probe(pod)["httpGet"]["path"] for pod in real_cluster.get(*PODS)]
        assert paths == [f"/v1/sys/health?{manifests.LIVENESS_QUERY}"] * 3
        assert_quorum_and_secret(vault.live)
        assert vault.live.plan(only="workloads").empty


@pytest.mark.nightly
class TestOpenBao(StaysUp):
    program = "bao"
    is_updated = False  # tests/compat/test_released_state.py updates OpenBao's pods.
