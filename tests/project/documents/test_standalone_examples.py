"""Run the examples that install meshlab or start their own servers."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
import requests

from meshlab.emulate.network.ports import free_port
from support import needs
from support.clock import until
from support.doc_snippets import MAKE_OPTIONS, ROOT, read_example, run, run_script

pytestmark = [pytest.mark.long, pytest.mark.nightly]


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHLAB_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)


@contextmanager
def running(*command):
    with subprocess.Popen(command) as process:
        try:
            yield
        finally:
            process.terminate()


def responds(url):
    try:
        return requests.get(url, timeout=60).ok
    except requests.ConnectionError:
        return False


def test_installation_and_first_project(tmp_path):
    """This needs a package index."""
    run_script("python3.14 -m venv", {"/path/to/meshlab": str(ROOT)})
    install, init, (_, project), lab = read_example("meshlab init my-cluster")
    programs = tmp_path / ".venv/bin"
    subprocess.run([programs / install[0], *install[1:]], cwd=ROOT, check=True)
    subprocess.run([programs / init[0], *init[1:]], check=True)
    os.chdir(project)
    port = free_port()
    options = ["--no-browser", "--allow-root", f"--port={port}", "--IdentityProvider.token=example"]
    notebook = f"http://127.0.0.1:{port}/api/contents/notebooks/01-describe-your-cluster.ipynb?token=example"
    with running(programs / lab[0], *lab[1:], *options):
        until(lambda: responds(notebook), "JupyterLab to serve the first notebook", pause_s=0.5)


@pytest.mark.embedded
def test_demo():
    demo, _ = read_example("make demo")  # the other command runs this test suite
    run(demo, *MAKE_OPTIONS)
    summary = json.loads(Path("out/summary.json").read_text())
    assert summary["holds"] and summary["services"]["tron"]["failed_requests"] > 0
    assert {"verified", "not_run", "findings", "services", "seconds"} <= summary.keys()
    assert all(Path(file).stat().st_size for file in [*summary["files"], "out/report.md"])


def test_simulation_on_dask():
    needs.package("distributed", "distributed")
    shutil.copy(ROOT / "data/reference.yaml", "cluster.yaml")
    port = free_port()
    values = {"tcp://10.0.0.5:8786": f"tcp://127.0.0.1:{port}", "10000": "20"}
    scheduler, worker, simulate = (
        [values.get(word, word) for word in command] for command in read_example("dask scheduler")
    )
    on_loopback = ["--host=127.0.0.1", "--no-dashboard", "--dashboard-address=127.0.0.1:0"]
    with running(*scheduler, *on_loopback, f"--port={port}"), running(*worker, *on_loopback):
        wait = f"import distributed; distributed.Client({worker[-1]!r}, timeout=300).wait_for_workers(1)"
        run([sys.executable, "-c", wait])
        remote = json.loads(run(simulate, "--json"))
    assert remote["services"] == json.loads(run(simulate[:-2], "--json"))["services"]


@pytest.mark.parametrize("command", read_example("meshlab validate etcd"), ids=" ".join)
def test_validation(command):
    if "mesh" in command and not shutil.which("go"):
        needs.skip("Go")
    if "api" in command:
        needs.require_program("kube-apiserver")
    repeats = 100 if "commit" in command else 3
    with needs.on_path("kube-apiserver"):
        result = json.loads(run(command, f"--repeats={repeats}", "--simulations=100", "--json"))
    assert result["real"] and result["simulated"]
