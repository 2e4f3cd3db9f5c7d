"""Run code as the unprivileged user `nobody` (uid 65534), to test isolation between local users."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from support.needs import format_skip_reason

NOBODY = 65534
needs_root = pytest.mark.skipif(
    os.geteuid() != 0, reason=format_skip_reason("root", "only root can start a program as another user")
)


DROP_PRIVILEGES_CODE = f"""
import os, socket, sys, time
import encodings.idna
os.setgroups([]), os.setgid({NOBODY}), os.setuid({NOBODY})
assert os.getuid() == os.geteuid() == {NOBODY}
"""


def run_as_nobody(code: str, *arguments: str) -> str:
    """Run Python code as `nobody` and return its output. Python loads first, since `nobody` may lack access to it."""
    argv = [sys.executable, "-I", "-S", "-c", DROP_PRIVILEGES_CODE + code, *arguments]
    result = subprocess.run(argv, cwd="/", env={}, capture_output=True, text=True, timeout=60, check=False)
    return result.stdout + result.stderr


CONNECT_CODE = """
host, port, first = sys.argv[1], int(sys.argv[2]), sys.argv[3].encode()
try:
    with socket.create_connection((host, port), timeout=20) as caller:
        caller.sendall(first)
        print("answered" if caller.recv(100) else "hung up")
except OSError as error:
    print(type(error).__name__)
"""


def connect_as_nobody(host: str, port: int, request: str = "GET / HTTP/1.0\\r\\n\\r\\n") -> str:
    """Send a request as `nobody`. Return "answered", "hung up" or the name of the error."""
    return run_as_nobody(CONNECT_CODE, host, str(port), request.replace("\\r\\n", "\r\n")).strip()
