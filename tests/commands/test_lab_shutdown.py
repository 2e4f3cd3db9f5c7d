"""Stopping `meshlab lab` stops JupyterLab and its kernels, and leaves no temporary files."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import subprocess
import sys
import urllib.request
from pathlib import Path
from typing import Any

import psutil
import pytest

from support.clock import WAIT_TIMEOUT_S, until

pytestmark = pytest.mark.long


def read_servers(runtime: Path) -> list[dict[str, Any]]:
    """Return the connection details of the servers, or nothing while a file is still being written."""
    try:
        return [json.loads(path.read_text()) for path in runtime.glob("jpserver-*.json")]
    except json.JSONDecodeError:
        return []


def is_listening(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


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
    environment = os.environ | {name: str(folder) for name, folder in folders.items()}
    environment["NODE_DISABLE_COMPILE_CACHE"] = "1"  # JupyterLab runs npm, which keeps this cache in TMPDIR
    lab = subprocess.Popen(
        [sys.executable, "-m", "meshlab", "lab", *options],
        cwd=tmp_path,
        env=environment,
        stdin=subprocess.DEVNULL,
    )
    children = []
    try:
        until(lambda: read_servers(runtime), "JupyterLab to start")
        [server] = read_servers(runtime)
        until(lambda: is_listening(server["port"]), "JupyterLab to listen")
        headers = {"Authorization": f"token {server['token']}"}
        request = urllib.request.Request(f"{server['url']}api/kernels", b"{}", headers)
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).close()
        until(lambda: list(temporary.glob("held*")), "the kernel to create its temporary folder")
        children = psutil.Process(lab.pid).children(recursive=True)
        lab.send_signal(signal.SIGTERM)
        assert lab.wait(WAIT_TIMEOUT_S) == 0
        assert children
        until(lambda: not any(map(is_running, children)), "the server and its kernel to exit")
        assert not list(temporary.iterdir())
    finally:
        for process in filter(is_running, children):
            process.kill()
        lab.kill()
        lab.wait()
