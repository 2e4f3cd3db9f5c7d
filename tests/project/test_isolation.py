"""Tests run in a private home, and a run that writes outside it fails."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from meshlab.base.environment.user_cache import get_user_cache_dir
from meshlab.live.target import Target
from meshlab.provision.state.workspace import get_keys_root
from support import isolation

CONFTEST = """
from pathlib import Path
from support.isolation import Isolation

def pytest_configure(config):
    config.pluginmanager.register(Isolation(Path(__file__).parent, shared_files=["../../probe"]))
"""
POINTER = ".local/state/meshlab/live/clusters/hybrid/strongbox.key-at"


@pytest.fixture
def home(tmp_path: Path) -> Path:
    """The home of a user who has a live cluster and an emulator."""
    folder = tmp_path / "user"
    (folder / POINTER).parent.mkdir(parents=True)
    (folder / POINTER).write_text("original")
    (folder / ".local/state/meshlab/embedded").mkdir()
    return folder


def run_test(home: Path, body: str, *options: str) -> subprocess.CompletedProcess[str]:
    """Run one test as that user, from a checkout in their home."""
    checkout = home / "checkout"
    checkout.mkdir(exist_ok=True)
    (checkout / "conftest.py").write_text(CONFTEST)
    header = f"import json, os, subprocess\nfrom pathlib import Path\nUSER = Path({str(home)!r})\n"
    (checkout / "test_it.py").write_text(f"{header}def test_it():\n    {body}\n")
    environment = {
        "HOME": str(home),
        "KUBECONFIG": str(home / "production"),
        "PATH": os.environ["PATH"],
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "PYTHONPATH": str(Path(isolation.__file__).parents[1]),
        "TMPDIR": str(home.parent),
    }
    command = [sys.executable, "-m", "pytest", "-qs", *options]
    return subprocess.run(command, cwd=checkout, env=environment, capture_output=True, text=True, check=False)


def test_this_run_is_isolated(pytestconfig: pytest.Config) -> None:
    private = pytestconfig.pluginmanager.get_plugin("isolation").home
    assert Path.home() == private
    assert private.stat().st_mode & 0o777 == 0o700
    assert Target.live().directory.is_relative_to(private)
    assert get_keys_root().is_relative_to(private)
    assert not get_user_cache_dir().is_relative_to(private)


def test_each_run_has_a_new_home_and_the_same_cache(home: Path) -> None:
    runs = [run_test(home, "print(json.dumps(dict(os.environ)))") for _ in range(2)]
    first, second = (json.loads(run.stdout.splitlines()[0]) for run in runs)
    assert all(first[name] != second[name] for name in isolation.PRIVATE)
    assert first["XDG_CACHE_HOME"] == second["XDG_CACHE_HOME"] == str(home / ".cache")
    assert "KUBECONFIG" not in first
    assert not Path(first["HOME"]).exists()


@pytest.mark.parametrize(
    "body",
    [
        "subprocess.run('mkdir -p $MESHLAB_KEYS ~/.local/state/meshlab/new', shell=True, check=True)",
        "(USER / '.cache').mkdir()",
        "subprocess.run(['touch', USER / '.local/state/meshlab/embedded/log'], check=True)",
    ],
    ids=["private home", "cache", "running emulator"],
)
def test_permitted_writes_pass(home: Path, body: str) -> None:
    run = run_test(home, body)
    assert run.returncode == pytest.ExitCode.OK, run.stdout


@pytest.mark.parametrize(
    ("body", "path", "workers"),
    [
        ("(USER / {!r}).write_text('changed')", POINTER, 0),
        ("(USER / {!r}).mkdir()", "checkout/stray", 0),
        ("(USER / {!r}).touch()", "checkout/stray", 1),
        ("(USER / {!r}).touch()", "notes", 0),
        ("subprocess.run(['rm', USER / {!r}])", POINTER, 1),
        ("subprocess.run(['mkdir', '-p', USER / {!r}])", ".config/meshlab/keys", 0),
        ("subprocess.run(['mkdir', USER / {!r}])", "../meshlab-test-keys", 0),
        ("subprocess.run(['touch', USER / {!r}])", "../probe", 0),
    ],
)
def test_a_write_outside_fails_the_run(home: Path, body: str, path: str, workers: int) -> None:
    run = run_test(home, body.format(path), "-p", "xdist", f"-n{workers}")
    assert run.returncode == pytest.ExitCode.TESTS_FAILED, run.stdout + run.stderr
    assert "1 passed" in run.stdout
    assert str((home / path).resolve()) in run.stdout
