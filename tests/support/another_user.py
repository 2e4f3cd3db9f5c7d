"""Run code as the unprivileged user `nobody` (uid 65534), to test isolation between local users."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from support.needs import lacking

NOBODY = 65534
needs_root = pytest.mark.skipif(
    os.geteuid() != 0, reason=lacking("root", "only root can start a program as another user")
)


BECOME = f"""
import os, socket, sys, time
import encodings.idna
os.setgroups([]), os.setgid({NOBODY}), os.setuid({NOBODY})
assert os.getuid() == os.geteuid() == {NOBODY}
"""


def as_nobody(code: str, *arguments: str) -> str:
    """Run Python code as `nobody` and return its output. Python loads first, since `nobody` may lack access to it."""
    argv = [sys.executable, "-I", "-S", "-c", BECOME + code, *arguments]
    result = subprocess.run(argv, cwd="/", env={}, capture_output=True, text=True, timeout=60, check=False)
    return result.stdout + result.stderr


ASK = """
host, port, first = sys.argv[1], int(sys.argv[2]), sys.argv[3].encode()
try:
    with socket.create_connection((host, port), timeout=20) as caller:
        caller.sendall(first)
        print("answered" if caller.recv(100) else "hung up")
except OSError as error:
    print(type(error).__name__)
"""


def answer_to_nobody(host: str, port: int, first: str = "GET / HTTP/1.0\\r\\n\\r\\n") -> str:
    """Send a request as `nobody`. Return "answered", "hung up" or the name of the error."""
    return as_nobody(ASK, host, str(port), first.replace("\\r\\n", "\r\n")).strip()
