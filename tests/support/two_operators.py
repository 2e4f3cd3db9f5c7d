"""Operators with their own home folders and credentials, who run an installed meshlab."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import venv
from contextlib import contextmanager
from pathlib import Path

import pytest

from support import needs
from support.notebook_edits import bind_notebook
from support.s3_server import make_environment

ROOT = Path(__file__).parents[2]
NOTEBOOK = "06-bring-it-up.ipynb"


def install_wheel(folder):
    """Install this checkout's wheel into a new environment that shares the dependencies. Return its Python."""
    subprocess.run(
        [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", folder], cwd=ROOT, check=True
    )
    venv.create(folder, symlinks=True)
    python = folder / "bin/python"
    install = ["install", "--quiet", "--no-index", "--no-deps", "--no-compile", *folder.glob("*.whl")]
    subprocess.run([sys.executable, "-m", "pip", "--python", python, *install], check=True)
    # The .pth files of a folder added this way are ignored, including the one that points to the checkout.
    (packages,) = folder.glob("lib/*/site-packages")
    (packages / "dependencies.pth").write_text(str(Path(pytest.__file__).parents[1]))
    for name in ("share", "etc"):
        (folder / name).symlink_to(Path(sys.prefix, name))
    return python


class Laptop:
    """A home folder with the spec and the target file. `options` are added to each command."""

    def __init__(self, home, python, spec, target, *options):
        self.home = home
        self.python = python
        self.options = ("--target", "team.json", *options)
        self.environment = os.environ | make_environment(home.name, home) | {"PYTHONPATH": ""}
        self.environment["PATH"] = f"{Path(python).parent}{os.pathsep}{os.environ['PATH']}"
        home.mkdir()
        subprocess.run(["meshlab", "init"], cwd=home, env=self.environment, check=True)
        shutil.copy(spec, home / "cluster.yaml")
        (home / "team.json").write_text(json.dumps(target))

    def call(self, command, *options):
        words = ["meshlab", *command.split(), "cluster.yaml", *self.options, "--json", *options]
        return subprocess.run(
            words, cwd=self.home, env=self.environment, capture_output=True, text=True, check=False
        )

    def run(self, command, *options):
        result = self.call(command, *options)
        assert result.returncode == 0, result.stderr
        return json.loads(result.stdout)

    def apply(self, *options):
        plan = self.call("plan", *options)
        assert plan.returncode in (0, 1), plan.stderr  # 1 is the plan of a failed run, which `apply` resumes
        result = self.run("apply", *options, "--approve", json.loads(plan.stdout)["approve"])
        assert result["outcome"] == "done"
        return result

    @contextmanager
    def open_panel(self, kubeconfig=None, browser=None):
        """Run notebook 06 and yield its panel. Afterwards, kill the kernel and the runner."""
        with pytest.MonkeyPatch.context() as patch:
            patch.syspath_prepend(ROOT / "tests/notebooks")
            import notebook_lab as lab
            from plan_panel import PlanPanel

        if not lab.find_chromium():
            needs.skip("Chromium")
        notebook = self.home / "notebooks" / NOTEBOOK
        bind_notebook(notebook, "../team.json", kubeconfig)
        server = lab.JupyterLabServer(
            notebook.parent, self.home / "jupyter", self.environment, str(self.python)
        )
        try:
            with lab.open_notebook(server, NOTEBOOK, browser=browser) as tab:
                lab.run_all(tab)
                yield PlanPanel(tab)
            runners = [int(path.read_text()) for path in self.home.glob("clusters/*/runs/*/runner.pid")]
            for pid in (*runners, *server.kernel_pids()):
                os.kill(pid, signal.SIGKILL)
        finally:
            server.stop()
