"""Stopping `meshlab lab` stops JupyterLab and its kernels, and leaves no temporary files."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

import psutil
import pytest

from support.clock import WAIT_TIMEOUT_S

pytestmark = pytest.mark.long


def wait_for(condition: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + WAIT_TIMEOUT_S
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError, ValueError):
            if result := condition():
                return result
        time.sleep(0.1)
    pytest.fail("timed out")


def is_running(process: psutil.Process) -> bool:
    with contextlib.suppress(psutil.NoSuchProcess):
        return process.status() != psutil.STATUS_ZOMBIE
    return False


def test_sigterm_stops_the_server_and_lets_its_kernels_clean_up(tmp_path: Path) -> None:
    temporary, runtime, startup = (tmp_path / name for name in ("tmp", "runtime", "profile_default/startup"))
    for folder in (temporary, runtime, startup, tmp_path / "notebooks"):
        folder.mkdir(parents=True)
    (startup / "hold.py").write_text("import tempfile\nfolder = tempfile.TemporaryDirectory(prefix='held')\n")
    folders = {"TMPDIR": temporary, "JUPYTER_RUNTIME_DIR": runtime, "IPYTHONDIR": tmp_path}
    options = ["--no-browser", "--allow-root", "--ip=127.0.0.1"]
    lab = subprocess.Popen(
        [sys.executable, "-m", "meshlab", "lab", *options],
        cwd=tmp_path,
        env=os.environ | {name: str(folder) for name, folder in folders.items()},
        stdin=subprocess.DEVNULL,
    )
    children = []
    try:
        [server] = wait_for(lambda: [json.loads(f.read_text()) for f in runtime.glob("jpserver-*.json")])
        headers = {"Authorization": f"token {server['token']}"}
        request = urllib.request.Request(f"{server['url']}api/kernels", b"{}", headers)
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).close()
        wait_for(lambda: list(temporary.glob("held*")))
        children = psutil.Process(lab.pid).children(recursive=True)
        lab.send_signal(signal.SIGTERM)
        assert lab.wait(WAIT_TIMEOUT_S) == 0
        assert children and wait_for(lambda: not any(map(is_running, children)))
        assert not list(temporary.iterdir())
    finally:
        for process in filter(is_running, children):
            process.kill()
        lab.kill()
        lab.wait()
