"""Run Python programs in forks of an interpreter that has already imported meshlab, which saves seconds each time.

The command that `start_warm_python` returns takes a script or ``-m MODULE``, and arguments. The program gets that
command's environment, folder and standard streams. It has a process and a session of its own, so a test can kill it by
the pid that it reports, but signals to the command do not reach it. Whatever Python reads at start-up, such as
PYTHONPATH, keeps the server's value. Tests of imports and of start-up therefore need a new interpreter.

This file is also both programs, and so imports only the standard library.
"""

from __future__ import annotations

import atexit
import gc
import json
import os
import runpy
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import traceback
from collections.abc import Sequence
from contextlib import ExitStack
from functools import cache
from importlib import import_module
from pathlib import Path
from select import select

PRELOADED = (
    "boto3",
    "meshlab.api.cluster",
    "meshlab.commands.cli",
    "meshlab.incident.pipeline",
    "meshlab.provision.run.runner",
    "numba",
    "pandas",
)
STREAMS = (0, 1, 2)
KILLED_EXIT_CODE = 128 + signal.SIGKILL
_ENVIRONMENT = dict(os.environ)
"""From before any test has changed it."""


@cache
def start_warm_python() -> tuple[str, ...]:
    """Start this process's server once, and return the command that takes the place of ``python``."""
    cleanup = ExitStack()
    atexit.register(cleanup.close)
    address = f"{cleanup.enter_context(tempfile.TemporaryDirectory())}/python"
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(address)
        listener.listen()
        command = [sys.executable, "-P", __file__, "serve", str(listener.fileno())]
        cleanup.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=[listener.fileno()], env=_ENVIRONMENT)
        )
    return (sys.executable, "-IS", __file__, "request", address)


def _request(address: str, arguments: Sequence[str]) -> int:
    """Have the server run a program, and return its exit code."""
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(address)
        socket.send_fds(connection, [b"\0"], STREAMS)
        connection.sendall(json.dumps([arguments, str(Path.cwd()), dict(os.environ)]).encode() + b"\n")
        with connection.makefile("rb") as replies:
            reply = replies.read()
    return reply[0] if reply else KILLED_EXIT_CODE


def _fork_for_each_request(listener: socket.socket) -> socket.socket:
    """Return a request's connection in its new process. The server exits when its standard input closes."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # This leaves no zombies.
    while sys.stdin not in select([sys.stdin, listener], [], [])[0]:
        connection, _ = listener.accept()
        if os.fork() == 0:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            listener.close()
            return connection
        connection.close()
    sys.exit()


def _take_over_from_command(connection: socket.socket) -> list[str]:
    """Give this process the command's streams, folder and environment. Return the command's arguments."""
    os.setsid()
    _, descriptors, _, _ = socket.recv_fds(connection, 1, len(STREAMS))
    for descriptor, stream in zip(descriptors, STREAMS, strict=True):
        os.dup2(descriptor, stream)
        os.close(descriptor)
    with connection.makefile() as request:
        arguments, folder, environment = json.loads(request.readline())
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environment)
    tempfile.tempdir = None
    return arguments


def _run_program(arguments: list[str]) -> int:
    """Run a script or a module as the interpreter does, and return the exit code."""
    try:
        if arguments[0] == "-m":
            sys.argv = arguments[1:]
            runpy.run_module(arguments[1], run_name="__main__", alter_sys=True)
        else:
            sys.argv = arguments
            script = Path(arguments[0]).resolve()
            sys.path.insert(0, str(script.parent))
            runpy.run_path(str(script), run_name="__main__")
    except SystemExit as error:
        if isinstance(error.code, int | None):
            return error.code or 0
        print(error.code, file=sys.stderr)
        return 1
    except BaseException:
        traceback.print_exc()
        return 1
    return 0


def _serve(listener: socket.socket) -> None:
    gc.disable()
    for module in PRELOADED:
        import_module(module)
    assert threading.active_count() == 1, "a fork would lack the threads that these imports have started"
    gc.freeze()
    gc.enable()
    connection = _fork_for_each_request(listener)
    code = _run_program(_take_over_from_command(connection))
    connection.sendall(bytes([code]))
    connection.detach()  # It closes when this process has exited, and only then does the command return.


if __name__ == "__main__":
    role, endpoint, *words = sys.argv[1:]
    if role == "request":
        sys.exit(_request(endpoint, words))
    _serve(socket.socket(fileno=int(endpoint)))
