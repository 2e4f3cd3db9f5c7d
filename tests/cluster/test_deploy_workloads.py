"""Deploying to a running cluster as a user does: from the installed notebook, and from the command line."""

from __future__ import annotations

import json
import os
import subprocess

import pytest
from typer.testing import CliRunner

import meshlab
from meshlab.commands.cli import app
from meshlab.model import LiveError
from meshlab.provision.manifests.storage import build_local_volume, build_storage_class
from meshlab.provision.ownership import NotOwned
from meshlab.provision.plan.builder import CannotPlan
from meshlab.provision.systems import workloads
from meshlab.provision.systems.kubernetes import probe_pods
from support import needs
from support.doc_snippets import read_example
from support.notebook_edits import bind_notebook, require_installation
from support.real_cluster.images import Image
from support.real_workloads import apply, removing_workloads, write_spec, write_vault_spec
from support.two_operators import NOTEBOOK, ROOT, install_wheel

FAKE_TRON = "example/java-tron:1"
"""BusyBox, which answers the startup probe of a Tron node."""


@pytest.fixture(autouse=True)
def own_state(real_cluster, tmp_path, monkeypatch):
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path / "state"))
    with removing_workloads(real_cluster):
        yield


def list_objects(cluster):
    return cluster.kubectl("get", "namespaces,pv,storageclasses,clusterrolebindings", "--output=name").split()


def test_installed_notebook_deploys_vault_across_a_kernel_restart(real_cluster, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "tests/notebooks")
    import notebook_lab as lab
    from plan_panel import PlanPanel

    if not lab.find_chromium():
        needs.skip("Chromium")
    before = list_objects(real_cluster)
    python = install_wheel(tmp_path / "venv")
    monkeypatch.delenv("PYTHONPATH", raising=False)
    monkeypatch.setenv("PATH", str(python.parent), prepend=os.pathsep)
    (project := tmp_path / "project").mkdir()
    subprocess.run(["meshlab", "init"], cwd=project, check=True)
    spec = write_vault_spec(real_cluster, project / "cluster.yaml", "bao")
    notebook = project / "notebooks" / NOTEBOOK
    bind_notebook(notebook, kubeconfig=real_cluster.kubeconfig)
    require_installation(notebook, tmp_path)

    server = lab.JupyterLabServer(notebook.parent, tmp_path / "jupyter", python=str(python))
    try:
        with lab.open_notebook(server, NOTEBOOK) as tab:
            lab.run_all(tab)
            assert "Next step" in "".join(lab.get_tracebacks(tab))
            panel = PlanPanel(tab)
            assert panel.approve_and_step() == "kubernetes/vault-namespace"
            assert panel.run_to("kubernetes/vault-statefulset") == "kubernetes/vault-pods"
            completed = panel.count_completed()

            kernels = server.kernel_pids()
            tab.evaluate("() => window.jupyterapp.shell.currentWidget.sessionContext.restartKernel()")
            lab.wait_for_kernel(tab)
            assert server.kernel_pids() != kernels
            lab.run_all(tab)
            assert panel.count_completed() == completed
            assert panel.press("Run all") == "vault/init"
            lab.take_screenshot(tab, ".meshlab-bringup-panel", tmp_path / "paused.png")
            assert panel.press("Run all") == ""
            lab.run_all(tab)
            assert lab.get_tracebacks(tab) == []
    finally:
        server.stop()

    live = meshlab.load(spec).bind(kubernetes=real_cluster.kubeconfig)
    second = live.plan(only="workloads")
    assert second.empty
    passed = second.run.checks().to_frame()["passed"]
    assert passed.all() and probe_pods.CONNECTIVITY_CHECK in passed
    assert not live.drift().differences
    apply(live, destroy=True)
    assert list_objects(real_cluster) == before


@pytest.fixture
def chain_spec(real_cluster, tmp_path):
    """A spec with a chain node, for a StorageClass and a volume that the user provides."""
    server = "mkdir -p /data/wallet; echo {} >/data/wallet/getnowblock; exec httpd -f -p 8090 -h /data"
    (program := tmp_path / "FullNode").write_text(f"#!/bin/sh\n{server}\n")
    program.chmod(0o755)
    real_cluster.load_image(Image({"/java-tron/bin/FullNode": program}), FAKE_TRON)
    real_cluster.nodes["w-1"].run("mkdir", "-p", "/var/local/theirs")
    volume = build_local_volume(
        "theirs", machine="w-1", path="/var/local/theirs", storage_mib=1024, class_name="theirs"
    )
    real_cluster.apply(build_storage_class("theirs"), volume)
    workload = {
        "name": "tron",
        "role": "tron",
        "machines": ["w-1"],
        "image": FAKE_TRON,
        "cores": 0.2,
        "memory": "64MiB",
        "storage": "1GiB",
        "storage-class": "theirs",
        "grace-period": "1s",
    }
    yield write_spec(real_cluster, tmp_path / "cluster.yaml", workloads=[workload])
    real_cluster.kubectl("delete", "--wait=false", "sc/theirs", "pv/theirs")


def test_drift_and_destroy_cover_exactly_what_was_deployed(real_cluster, chain_spec):
    examples = {words[1]: words[1:] for words in read_example("--kubeconfig admin.yaml")}
    files = {"cluster.yaml": str(chain_spec), "admin.yaml": str(real_cluster.kubeconfig)}

    def command(name, *options, exit_code=0):
        words = [*(files.get(word, word) for word in examples[name]), "--json", *options]
        result = CliRunner().invoke(app, words, catch_exceptions=False)
        assert result.exit_code == exit_code, result.output
        return json.loads(result.stdout)

    def list_drift(field):
        return {entry[field] for entry in command("drift", exit_code=1)["drift"]}

    before = list_objects(real_cluster)
    phrase = command("plan")["approve"]
    assert command("apply", "--approve", phrase)["outcome"] == "done"
    real_cluster.kubectl("create", "configmap", "theirs", "--namespace=chains")
    assert command("drift")["drift"] == []
    real_cluster.kubectl("label", "--overwrite", "--namespace=chains", "service/tron", "meshlab/kind=other")
    assert list_drift("step") == {"kubernetes/tron-service"}
    chain_spec.write_text(chain_spec.read_text().replace("name: tron", "name: renamed"))
    assert list_drift("step") == {"kubernetes/renamed-service", "kubernetes/tron-statefulset"}

    assert command("destroy", "--approve", command("plan", "--destroy")["approve"])["outcome"] == "done"
    assert real_cluster.get("--namespace=chains", "statefulsets,services,pods,pvc") == []
    assert real_cluster.get("--namespace=chains", "configmap/theirs")
    assert set(list_objects(real_cluster)) == {*before, "namespace/chains"}
    with pytest.raises(CannotPlan):
        command("destroy")


def test_nothing_of_others_is_used_without_adoption(real_cluster, chain_spec, monkeypatch):
    live = meshlab.load(chain_spec).bind(kubernetes=real_cluster.kubeconfig)
    with pytest.raises(LiveError, match="StorageClass missing"):
        live.update("tron", storage_class="missing").plan(only="workloads")
    with pytest.raises(LiveError, match="Node w-9"):
        live.add_machine("w-9", like="w-1").update("tron", machines=["w-9"]).plan(only="workloads")
    real_cluster.apply(build_storage_class())
    with pytest.raises(NotOwned, match="storage-class: local"):
        live.update("tron", storage_class="").plan(only="workloads")
    assert not live.update("tron", storage_class="local").plan(only="workloads").empty
    real_cluster.kubectl("create", "namespace", "chains")
    with pytest.raises(NotOwned):
        live.plan(only="workloads")
    assert len(apply(live, adopt=True).to_frame()) == 1

    plan = live.plan(only="workloads")
    run = plan.apply(plan.approval, until="kubernetes/chains-namespace")
    monkeypatch.setattr(workloads, "read_cluster_uid", lambda _: "another cluster")
    with pytest.raises(LiveError, match="another cluster"):
        run.step()
    with pytest.raises(LiveError, match="another cluster"):
        live.plan(destroy=True)
    assert real_cluster.get("--namespace=chains", "services") == []
